// Package call holds a command on its way to a shard: the router makes a [Call],
// node/internal/peer carries it, and the shard's leader answers it. The three know each other only
// through this package.
package call

import (
	"errors"
	"fmt"
)

// Kind tells a shard how to handle a call.
type Kind uint8

const (
	// Read runs read-only commands on one view, after a read index: a single command, all
	// commands of an EXEC that changes nothing, or commands that a client has sent together.
	Read Kind = iota + 1
	// ReadStale is Read on the replica's state as it is, leader or not.
	ReadStale
	// Write proposes its commands as one unit: a single command, or all commands of an
	// EXEC.
	Write
	// Block runs one blocking command, and keeps it until there is something to answer or
	// BlockMS has passed. An XREAD has no $ IDs by then: the router has replaced them.
	Block
	// Wait is Block without running the command. It answers +OK as soon as the command
	// would answer something or fail, and the null array when BlockMS has passed.
	Wait
	// Admin is a request to the shard itself rather than to its state: membership,
	// leadership transfer, status. Cmds[0] holds the request and its arguments.
	Admin
	// Follow asks for the messages that were published after an index of the log, and waits
	// for some for at most BlockMS. It names no term. Package internal/format/feed has the format of its
	// words and of its reply. Only at feature level 3.
	Follow
)

// Call is one request to the leader of a shard. Its fields are set before it is submitted
// and not changed afterwards. Raft's log cache keeps the byte slices, so they must never
// be reused.
type Call struct {
	Shard uint32
	Kind  Kind
	// Term is the term in which the sender believes that the node it asks leads the
	// shard. A replica that does not lead the shard in exactly this term answers
	// NotLeader. So of two calls sent in order under one term, the second is never
	// accepted after the first was refused. Zero asks for the hint only. ReadStale
	// ignores Term.
	Term uint64
	// Cmds holds one command's words, or all commands of an EXEC; then Multi is true. A Read or
	// ReadStale without Multi may hold several commands, which are answered one by one.
	Cmds  [][][]byte
	Multi bool
	Proto uint8 // RESP version of the reply bytes: 2 or 3
	// TimeoutMS, above zero, bounds how long the call may wait before it is proposed or
	// read. After that it is answered ErrTimeout. Time in which the shard makes progress does not count.
	TimeoutMS uint32
	// Lane is the same for all calls whose order matters, such as the writes of one
	// connection, and almost always another one for other calls. A shard may serve calls of
	// different lanes in another order than they came. After ErrOverloaded for a Write it may refuse
	// all further ones of that lane, so the sender repeats them in a new lane.
	Lane uint32
	// UserStage says how far the disks are filled beyond the limit of the call's user, from 0 to 3; see router/room.
	// It is zero below feature level 5.
	UserStage uint8
	// BlockMS is how long Block and Wait may wait for data. Zero is for ever.
	BlockMS uint64
	// Trace is nil unless the command was chosen to be traced.
	Trace *Trace
	// RequestID is nil unless the call is a Write whose outcome may be asked for later, or the Read that asks.
	RequestID *RequestID
	// Done is called exactly once, from any goroutine. It must not block.
	Done func(Result)

	// Tag belongs to the maker of the call. Others only report to it how long the commands ran,
	// if it is a Recorder of internal/base/timing.
	Tag any
}

// Result is the answer to a Call. Reply holds it when Err is nil.
type Result struct {
	// Reply is the encoded reply in the call's protocol version. A refusal by the command
	// (WRONGTYPE, NOGROUP …) is a Reply, not an Err.
	Reply []byte
	// Ends tells the replies to several commands apart: the reply to command i ends before
	// Reply[Ends[i]], where the next one begins. If it is nil, Reply answers the first command. A
	// shard may leave out the last commands of a Read when the ones before them took long or
	// answered much. It leaves out a command that would change something, and all behind it; then
	// Ends may be empty. The sender sends these commands again.
	Ends []int
	Err  error
}

// Replies returns how many commands, or EXECs, res answers.
func (res *Result) Replies() int {
	if res.Ends == nil {
		return 1
	}
	return len(res.Ends)
}

// ReplyTo returns the reply to command i, and whether the shard has run it.
func (res *Result) ReplyTo(i int) (reply []byte, ok bool) {
	switch {
	case i >= res.Replies():
		return nil, false
	case res.Ends == nil:
		return res.Reply, true
	}
	from := 0
	if i > 0 {
		from = res.Ends[i-1]
	}
	return res.Reply[from:res.Ends[i]:res.Ends[i]], true
}

// NotLeader is the answer of a replica that does not lead the shard in the term that the
// call names. The call was not done.
type NotLeader struct {
	Leader string // node ID; empty when unknown
	Term   uint64 // the term Leader leads in; zero when unknown
}

func (e *NotLeader) Error() string {
	if e.Leader == "" {
		return "call: not the leader, and the leader is unknown"
	}
	return fmt.Sprintf("call: not the leader: %.8s leads in term %d", e.Leader, e.Term)
}

// MaxBytes is the size of a call that every cluster takes, 4 MiB. It is the limit below feature level 4.
// From that level on, a call may be larger; see docs/reference/limits.md.
const MaxBytes = 4 << 20

// The failures of a call. All but ErrInDoubt mean that the call was not done.
var (
	ErrOverloaded = errors.New("call: too many calls or bytes are waiting")
	ErrTimeout    = errors.New("call: the call waited too long")
	ErrStopping   = errors.New("call: stopping")
	ErrNoShard    = errors.New("call: no replica of it here")
	// ErrMoved says that the shard was split. Its slots belong to other shards.
	ErrMoved   = errors.New("call: the shard was split")
	ErrNotSent = errors.New("call: the other node is not connected")
	// ErrNoSpace says that the leader's disk is nearly full.
	ErrNoSpace = errors.New("call: the disk of the leader is nearly full")
	// ErrTooLarge says that the call has more bytes than its shard takes. It is not retried.
	ErrTooLarge = errors.New("call: the call is larger than a record may be")
	// ErrCold says that a Write needs cold entries that its shard had not loaded. The leader has loaded them
	// since, or is still at it, so the call may be sent again at once.
	ErrCold = errors.New("call: the cold entries of the call were not loaded")
	// ErrInDoubt says that the call may or may not have been done, now or later.
	ErrInDoubt = errors.New("call: the outcome is unknown")
	// ErrCanceled says that the caller canceled a Block or Wait that had not been served.
	ErrCanceled = errors.New("call: canceled by its caller")
)

// NotDone reports whether err proves that the call had no effect and never will have one.
func NotDone(err error) bool { return err != nil && !errors.Is(err, ErrInDoubt) }

// Backend takes calls. A shard takes those for its own replica, node/internal/peer those for other
// nodes.
type Backend interface {
	// Submit takes calls to one shard and returns at once. Each call's Done is called later,
	// or before Submit returns. Writes that are submitted together go into one record, as far
	// as there is room. The slice belongs to the caller again when Submit returns.
	Submit(calls ...*Call)
	// Cancel withdraws a Block or Wait call that was submitted. Done is still called:
	// with ErrCanceled, or with the answer if that came first.
	Cancel(c *Call)
}

// Nodes takes calls to nodes, this one included.
type Nodes interface {
	// Submit sends calls to one shard to a node and returns at once; each call's Done is
	// called later, or before Submit returns. Calls to one node arrive in the order of Submit
	// as long as the connection to it lives. The slice belongs to the caller again when Submit
	// returns.
	Submit(node string, calls ...*Call)
	// Cancel withdraws a Block or Wait call that was submitted to node. Its Done is called
	// either way.
	Cancel(node string, c *Call)
}

// Leaders knows the believed leader of each shard. A belief is a hint: a wrong one costs
// a call that is refused.
type Leaders interface {
	// Get returns the leader of shard and the term in which it leads. node is empty if no
	// leader is known.
	Get(shard uint32) (node string, term uint64)
	// Learn takes a hint. An older term than the known one is ignored.
	Learn(shard uint32, node string, term uint64)
	// Watch returns a channel that is closed when the answer of Get for shard may have
	// changed since the call of Watch.
	Watch(shard uint32) <-chan struct{}
}

// Probe is a replica's answer to read-index polls, catch-up checks and leadership
// transfers.
type Probe struct {
	Hosted    bool   // whether the node has a replica of the shard; else all is zero
	Draining  bool   // whether the node takes no leadership: it is unfit, and no better off than the leader
	Halted    bool   // whether the replica does nothing any more
	Working   bool   // whether it runs a record or a large read just now, or works off a queue of writes; other nodes hear it from feature level 4 on
	Term      uint64 // Raft's current term, read when the probe was answered; one more while the replica is about to stand
	LastIndex uint64 // of the log
	Applied   uint64 // of the state machine
	Leader    string // node ID of the leader it follows; empty when unknown
}
