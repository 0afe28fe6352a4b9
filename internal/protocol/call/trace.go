package call

import "time"

// Trace names the span that a call belongs to, with the IDs of W3C Trace Context. It travels to other nodes, but
// never into the log.
type Trace struct {
	TraceID [16]byte
	SpanID  [8]byte
	// Stages is set by the shard before it answers a write. It stays on that node.
	Stages Stages
}

// Stages are the times that a write takes on its leader, one after the other.
type Stages struct {
	Queue  time.Duration // until its record was handed to Raft
	Commit time.Duration // until a majority had the record on disk
	Apply  time.Duration // until its effects were in the state
}

// Span is a client's command that is traced.
type Span struct {
	Trace
	// End is called with the encoded reply, unless the client has left. The reply has waited so long for its turn.
	End func(reply []byte, waited time.Duration)
}
