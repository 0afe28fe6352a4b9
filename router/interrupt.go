package router

import (
	"context"
	"sync/atomic"

	"millrace/router/fanout"
)

// A blocked call waits at the leader of its shard, which may be another node. Until that leader has dropped the call, a push
// over any connection can still serve it. So a command that ends the wait of another client answers only after the leader has:
//
//   - CLIENT UNBLOCK waits until the other client's command has ended, and learns how.
//   - CLIENT KILL, and a change of users, wait until the shards have answered the calls of the connections that they have closed.
//
// Only the connection that sent the command waits, for at most Limits.Patience.

// errWaitInDoubt answers a CLIENT KILL or CLIENT UNBLOCK that cannot tell whether the other client's command has ended.
const errWaitInDoubt = fanout.Refusal("INDOUBT The client was interrupted, but its shard did not answer. The client's command may be done yet.")

// unblockMode is the way in which CLIENT UNBLOCK ends a call.
type unblockMode uint8

const (
	unblockTimeout unblockMode = iota + 1
	unblockError
)

// unblockResult is the effect that CLIENT UNBLOCK has had on a blocking command.
type unblockResult uint8

const (
	unblockMissed  unblockResult = iota // the command has ended for another reason, such as a job
	unblockDone                         // it has ended the command
	unblockInDoubt                      // the shard has not confirmed that it has dropped the call
)

// An unblocker lets another connection end one blocking command.
type unblocker struct {
	mode   chan unblockMode // gets at most one value
	asked  atomic.Bool      // a CLIENT UNBLOCK has sent that value
	ended  chan struct{}    // closed when the command has ended
	result unblockResult    // belongs to the blocking command until ended is closed
}

// beginBlocking marks the connection as blocked, until endBlocking.
func (p *pipeline) beginBlocking() *unblocker {
	u := &unblocker{mode: make(chan unblockMode, 1), ended: make(chan struct{})}
	p.unblock.Store(u)
	return u
}

// endBlocking undoes beginBlocking, if that was called.
func (p *pipeline) endBlocking() {
	if u := p.unblock.Swap(nil); u != nil {
		close(u.ended)
	}
}

// unblockClient ends the blocking command of the client with an ID. It returns 1 if it has done so, and 0 if there was none or
// the command has ended for another reason first.
func (r *Router) unblockClient(id uint64, mode unblockMode) (int64, error) {
	r.mu.Lock()
	o := r.conns[id]
	r.mu.Unlock()
	if o == nil {
		return 0, nil
	}
	u := o.pipe.unblock.Load()
	if u == nil {
		return 0, nil
	}
	first := !u.asked.Swap(true)
	if first {
		u.mode <- mode
		o.pipe.wake()
	}
	ctx, cancel := context.WithTimeout(r.ctx, r.lim.Patience+settleTime)
	defer cancel()
	switch {
	case !awaitClose(ctx, u.ended), u.result == unblockInDoubt:
		return 0, errWaitInDoubt
	case first && u.result == unblockDone:
		return 1, nil
	}
	return 0, nil
}

// awaitKilled waits until the shards have answered all calls by which the dead connections among clients could still change or
// take anything. It returns false if ctx ends first.
func awaitKilled(ctx context.Context, clients []*conn) bool {
	for _, c := range clients {
		var settled <-chan struct{}
		c.pipe.locked(func() {
			if c.pipe.dead {
				settled = c.pipe.calls.Settled()
			}
		})
		if settled != nil && !awaitClose(ctx, settled) {
			return false
		}
	}
	return true
}

// awaitClose reports whether done is closed before ctx ends.
func awaitClose(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// inTurn answers q with fn, which may wait for other connections. fn runs after the earlier commands of this connection, or
// at once if q is part of an EXEC.
func (c *conn) inTurn(q *request, fn func() ([]byte, error)) {
	if !q.inExec {
		c.serially(q, fn)
		return
	}
	c.pipe.submit() // the commands before the transaction need not wait
	reply, err := fn()
	c.finish(q, reply, err)
}
