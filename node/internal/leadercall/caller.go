package leadercall

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/protocol/call"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router/dispatch"
)

// Time limits of Caller.
const (
	// Timeout limits one call, repetitions included.
	Timeout = 5 * time.Second
	// Pause is the pause before a question to one node is repeated.
	Pause = 100 * time.Millisecond
	// HintTimeout limits a search for leaders that no call waits for.
	HintTimeout = 500 * time.Millisecond
)

// Caller makes the node's own calls, such as STATUS, and decodes their replies. Package
// dispatch takes a call to the leader of its shard, as it does for the commands of clients.
type Caller struct {
	backend call.Nodes
	Calls   *dispatch.Dispatcher
}

// New returns a Caller, whose dispatcher has to be closed. Its calls stay with the
// shard that they name, and get the whole timeout also during an outage.
func New(backend call.Nodes, leaders call.Leaders, informants func(shard uint32) []string) *Caller {
	start := time.Now()
	return &Caller{backend, dispatch.New(dispatch.Config{
		Backend: backend, Leaders: leaders, Informants: informants, Now: func() int64 { return int64(time.Since(start)) },
		RetryTimeout: Timeout, OutageTimeout: Timeout,
	})}
}

// Do runs a command on the leader of a shard and returns its reply. An error reply is
// returned as an error. While the command is known to be not done, it is repeated until
// ctx ends or Timeout has passed. A write in doubt is never repeated.
func (l *Caller) Do(ctx context.Context, shard uint32, kind call.Kind, argv ...[]byte) (resp.Value, error) {
	return l.DoAll(ctx, shard, kind, [][][]byte{argv})
}

// DoAll is do for one or several commands. Several are a transaction, with an array as its reply.
func (l *Caller) DoAll(ctx context.Context, shard uint32, kind call.Kind, cmds [][][]byte) (resp.Value, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	res := l.Calls.Do(ctx, &dispatch.Job{Shard: shard, Kind: kind, Cmds: cmds, Multi: len(cmds) > 1, Proto: 3})
	v, err := decodeReply(res.Reply, res.Err)
	switch {
	case err != nil:
		return v, fmt.Errorf("shard %d: %w", shard, err)
	case v.IsErr():
		return v, errors.New(string(v.Str))
	}
	return v, nil
}

// decodeReply decodes the reply to a call, unless the call has failed with err.
func decodeReply(reply []byte, err error) (resp.Value, error) {
	if err != nil {
		return resp.Value{}, err
	}
	v, _, err := resp.ParseValue(reply)
	if err != nil { // the command was done, but its result cannot be read
		err = fmt.Errorf("%w: unreadable reply: %w", call.ErrInDoubt, err)
	}
	return v, err
}

// NewCall returns a call that lacks its time-out and Done; ask sets those.
func NewCall(shard uint32, term uint64, kind call.Kind, cmds ...[][]byte) *call.Call {
	return &call.Call{Shard: shard, Term: term, Kind: kind, Cmds: cmds, Multi: len(cmds) > 1, Proto: 3}
}

// Ask submits c to one node, leader or not, and waits for the answer. If none comes before
// ctx ends, the outcome is in doubt.
func (l *Caller) Ask(ctx context.Context, node string, c *call.Call) (resp.Value, error) {
	return decodeReply(l.AskEncoded(ctx, node, c))
}

// AskEncoded is ask that leaves the reply encoded.
func (l *Caller) AskEncoded(ctx context.Context, node string, c *call.Call) ([]byte, error) {
	timeout := Timeout
	if d, ok := ctx.Deadline(); ok {
		timeout = max(min(timeout, time.Until(d)), time.Millisecond)
	}
	done := make(chan call.Result, 1)
	c.TimeoutMS = uint32(timeout.Milliseconds()) + 1
	c.Done = func(r call.Result) { done <- r }
	l.backend.Submit(node, c)
	select {
	case r := <-done:
		return r.Reply, r.Err
	case <-ctx.Done():
		l.backend.Cancel(node, c) // Done is still called later; its channel has room
		return nil, fmt.Errorf("%w: no answer in time from node %.8s", call.ErrInDoubt, node)
	}
}

// ProbeTimeout limits the question to one replica how far it is.
const ProbeTimeout = time.Second

// Words returns argv as the words of a call.
func Words(argv []string) [][]byte {
	out := make([][]byte, len(argv))
	for i, w := range argv {
		out[i] = []byte(w)
	}
	return out
}

// Leaders implements call.Leaders with placement.Leaders.
type Leaders struct{ *placement.Leaders }

// Learn implements call.Leaders.
func (l Leaders) Learn(shard uint32, node string, term uint64) {
	l.Leaders.Learn(shard, node, term)
}

// Watch implements call.Leaders.
func (l Leaders) Watch(shard uint32) <-chan struct{} {
	_, _, changed := l.Leaders.Watch(shard)
	return changed
}

// mapPause is the time between two looks whether this node has a new map.
const mapPause = 2 * time.Millisecond

// Await waits until done reports true, and returns false if ctx ends before.
func Await(ctx context.Context, done func() bool) bool {
	for !done() {
		if !tick.Sleep(ctx, mapPause) {
			return false
		}
	}
	return true
}
