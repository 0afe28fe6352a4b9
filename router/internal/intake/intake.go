package intake

import (
	"slices"
	"sync"
	"time"

	"millrace/internal/base/account"
)

// An Intake slows the clients that send large commands or transactions at the same time, so that none has to be closed.
// Their input may grow freely within a small part of the account. Beyond that part, only the connection that has the
// turn is read from, and it keeps the turn until its command is answered. So one of them can always finish.
// If its shard is slow to answer, the turn goes on to the next, as long as the account has room for the commands that wait.
//
// For example, of twenty clients that each send 16 MiB, one or two are served, and the others wait with 256 KiB each.
// Any goroutine may use an intake.
type Intake struct {
	account *account.Account
	stall   time.Duration

	mu      sync.Mutex
	holder  *Turn     // guarded by mu, as all below; nil: nobody has the turn
	since   time.Time // when the holder got it
	waiting []*Turn   // oldest first
}

// A Turn is one command's place at the intake.
type Turn struct {
	given chan struct{} // closed once it is the holder
	// slowAt is when its shard counts as slow. It is zero until the command waits for a shard, not for a client.
	slowAt time.Time // guarded by the intake's mutex
}

const (
	// freeShare is the part of the account, one in so many, within which input needs no turn. It is small, because
	// each replica copies a write several times.
	freeShare = 8
	// slowShardRate is the bytes a second below which a shard counts as slow to answer.
	slowShardRate = 16 << 20
	// intakeTick is the time between two looks for room.
	intakeTick = 20 * time.Millisecond
)

// New returns an intake for the input that a counts. stall is the time for which a client may take no reply.
func New(a *account.Account, stall time.Duration) *Intake { return &Intake{account: a, stall: stall} }

// Taken reports whether somebody has the turn.
func (in *Intake) Taken() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.holder != nil
}

// HasRoom reports whether the account can take so many more bytes without a turn.
func (in *Intake) HasRoom(more int) bool {
	return in.account.Used()+int64(more) <= in.account.Limit()/freeShare
}

// Holds reports whether t, which may be nil, has the turn.
func (in *Intake) Holds(t *Turn) bool {
	if t == nil {
		return false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.holder == t
}

// Await waits for the turn, for room for so many more bytes, or until ending is closed. The caller must release the result.
func (in *Intake) Await(more int, ending <-chan struct{}) *Turn {
	t := &Turn{given: make(chan struct{})}
	in.mu.Lock()
	in.waiting = append(in.waiting, t)
	in.mu.Unlock()
	tick := time.NewTicker(intakeTick)
	defer tick.Stop()
	for !in.HasRoom(more) {
		in.pass(time.Now())
		select {
		case <-t.given:
			return t
		case <-tick.C:
		case <-ending:
			in.Release(t)
			return nil
		}
	}
	in.Release(t)
	return nil
}

// Sent notes that the command of t is complete with so many bytes, and waits for its shard.
func (in *Intake) Sent(t *Turn, bytes int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	t.slowAt = time.Now().Add(time.Duration(bytes) * time.Second / slowShardRate)
}

// Release gives up the turn, or the place in the queue. t may be nil, or have lost the turn.
func (in *Intake) Release(t *Turn) {
	if t == nil {
		return
	}
	in.mu.Lock()
	if in.holder == t {
		in.holder = nil
	}
	in.waiting = slices.DeleteFunc(in.waiting, func(w *Turn) bool { return w == t })
	in.mu.Unlock()
	in.pass(time.Now())
}

// pass gives the turn to the oldest that waits, if it is free or overdue.
func (in *Intake) pass(now time.Time) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.waiting) == 0 || in.holder != nil && !in.overdue(now) {
		return
	}
	in.holder, in.since = in.waiting[0], now
	in.waiting = slices.Delete(in.waiting, 0, 1)
	close(in.holder.given)
}

// overdue reports whether the holder has had its time. Neither a client that stops within its command nor a slow shard
// must hold up the others. The holder gets more time if the next one might push the account over its limit.
func (in *Intake) overdue(now time.Time) bool {
	sent := !in.holder.slowAt.IsZero()
	if sent && in.account.Used() < in.account.Limit()/8*3 { // short of busy, which would hold up large reads
		return now.After(in.holder.slowAt)
	}
	if sent || in.account.Busy() {
		return now.Sub(in.since) >= in.stall/2
	}
	return now.Sub(in.since) >= in.stall/30
}
