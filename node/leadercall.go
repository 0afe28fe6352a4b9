package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/dispatch"
)

// Time limits of leaderCaller.
const (
	// leaderCallTimeout limits one call, repetitions included.
	leaderCallTimeout = 5 * time.Second
	// leaderCallPause is the pause before a question to one node is repeated.
	leaderCallPause = 100 * time.Millisecond
	// leaderHintTimeout limits a search for leaders that no call waits for.
	leaderHintTimeout = 500 * time.Millisecond
)

// leaderCaller makes the node's own calls, such as STATUS, and decodes their replies. Package
// dispatch takes a call to the leader of its shard, as it does for the commands of clients.
type leaderCaller struct {
	backend call.Nodes
	calls   *dispatch.Dispatcher
}

// newLeaderCaller returns a leaderCaller, whose dispatcher has to be closed. Its calls stay with the
// shard that they name, and get the whole timeout also during an outage.
func newLeaderCaller(backend call.Nodes, leaders call.Leaders, informants func(shard uint32) []string) *leaderCaller {
	start := time.Now()
	return &leaderCaller{backend, dispatch.New(dispatch.Config{
		Backend: backend, Leaders: leaders, Informants: informants, Now: func() int64 { return int64(time.Since(start)) },
		RetryTimeout: leaderCallTimeout, OutageTimeout: leaderCallTimeout,
	})}
}

// do runs a command on the leader of a shard and returns its reply. An error reply is
// returned as an error. While the command is known to be not done, it is repeated until
// ctx ends or leaderCallTimeout has passed. A write in doubt is never repeated.
func (l *leaderCaller) do(ctx context.Context, shard uint32, kind call.Kind, argv ...[]byte) (resp.Value, error) {
	return l.doAll(ctx, shard, kind, [][][]byte{argv})
}

// doAll is do for one or several commands. Several are a transaction, with an array as its reply.
func (l *leaderCaller) doAll(ctx context.Context, shard uint32, kind call.Kind, cmds [][][]byte) (resp.Value, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	res := l.calls.Do(ctx, &dispatch.Job{Shard: shard, Kind: kind, Cmds: cmds, Multi: len(cmds) > 1, Proto: 3})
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

// newCall returns a call that lacks its time-out and Done; ask sets those.
func newCall(shard uint32, term uint64, kind call.Kind, cmds ...[][]byte) *call.Call {
	return &call.Call{Shard: shard, Term: term, Kind: kind, Cmds: cmds, Multi: len(cmds) > 1, Proto: 3}
}

// ask submits c to one node, leader or not, and waits for the answer. If none comes before
// ctx ends, the outcome is in doubt.
func (l *leaderCaller) ask(ctx context.Context, node string, c *call.Call) (resp.Value, error) {
	return decodeReply(l.askEncoded(ctx, node, c))
}

// askEncoded is ask that leaves the reply encoded.
func (l *leaderCaller) askEncoded(ctx context.Context, node string, c *call.Call) ([]byte, error) {
	timeout := leaderCallTimeout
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
