// Package merged answers the commands that need several partitions of a partitioned stream at once. Each is a
// function that works in rounds of calls, and knows nothing about connections.
package merged

import (
	"millrace/internal/format/partition"
	"millrace/router/fanout"
)

// Request is one command of a client for a partitioned stream.
type Request struct {
	Cluster fanout.Cluster
	Layout  *partition.Layout
	Argv    [][]byte // as the client has sent them, after Command.Check and Command.Resolved
	Proto   uint8
	// MaxReplyBytes is the client's output limit. It bounds the memory of the request too.
	MaxReplyBytes int
	// Concat returns a copy of head and pieces, which is the reply. If it is nil, the reply gets new memory.
	Concat func(head []byte, pieces [][]byte) []byte
}

// Func returns the encoded reply to a request. The errors are those of fanout.Failure. A *partition.Redirect
// and call.ErrMoved mean that nothing was done, so that the router repeats the request with a new layout. After
// a part of a write was done, a Func returns a proper reply or call.ErrInDoubt.
type Func func(*Request) ([]byte, error)

// Funcs holds the commands by their names in the command table.
var Funcs = map[string]Func{}
