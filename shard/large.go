package shard

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"millrace/internal/base/account"
	"millrace/internal/base/throttle"
	"millrace/internal/base/timing"
	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

const (
	// waitedReply is the memory after which the reply to a read that may block ends. Its caller
	// goes on after the last entry.
	waitedReply = 1 << 20
	// roomPatience is the longest that a large reply to a blocked call waits for the node's clients to take others.
	roomPatience = time.Second
	// ratePatience is the longest that it waits for the rate of large replies. All shards share the queue, so
	// without a limit one could not be closed while the calls of another wait.
	ratePatience = 3 * time.Second
	// maxLargeReply is the most that LargeReads allows one reply, whatever its account.
	maxLargeReply = 128 << 20
	// roomTick is the time between two looks for room in the account.
	roomTick = 10 * time.Millisecond
)

// LargeReads bounds the memory of the large replies of all shards of a node. It runs the reads that have found no room beside
// others (pages.go) one at a time, and only while its clients hold no more than half of what they may. For example, of a hundred
// clients that ask for 50 MiB each, one is being answered, and the others wait for their turn or are refused.
type LargeReads struct {
	clients, peers *account.Account
	most           int          // bytes of memory of one reply
	making         atomic.Int64 // bytes of the pages that are being made
	pool           *pool
	throttle       *throttle.Throttle // of the memory of replies
	pins           pinBudget
	lastRan        atomic.Pointer[time.Time] // when the last read began or ended; nil before the first
}

// NewLargeReads returns the LargeReads of a node. clients counts the memory that the node holds
// for its own clients, and peers that of replies on their way to other nodes. rate has the bytes of memory that the
// replies may take in a second; zero means no limit.
func NewLargeReads(clients, peers *account.Account, rate *atomic.Int64) *LargeReads {
	l := &LargeReads{clients: clients, peers: peers, most: int(min(clients.Limit()/2, maxLargeReply)), pool: newPool(1), throttle: throttle.New(rate)}
	l.pins.most = max(int64(l.most), minPinBytes) + cold.AheadBytes // a range meets the bound of its reply first
	return l
}

// busy reports whether there is no room for another large reply, or whether it is too early for one.
func (l *LargeReads) busy() bool { return l.clients.Busy() || l.peers.Busy() || l.early() }

// advances reports whether a read has begun or ended within the last d, so that the others only wait for their turns.
// A rate is the operator's limit, and waiting for it is no progress.
func (l *LargeReads) advances(d time.Duration) bool {
	last := l.lastRan.Load()
	return last != nil && time.Since(*last) < d && !l.throttle.On()
}

func (l *LargeReads) noteProgress() { l.lastRan.Store(new(time.Now())) }

// awaitTurns reports whether reads of this shard are among large reads that advance.
func (r *reads) awaitTurns() bool { return r.large.Load() > 0 && r.cfg.LargeReads.advances(longRecord) }

// early reports whether the replies so far have used up the rate.
func (l *LargeReads) early() bool { return l.throttle.Add(0) > 0 }

// pause waits for a moment, after which there may be room for a reply.
func (l *LargeReads) pause() {
	if left := l.throttle.Add(0); left > 0 {
		time.Sleep(min(left, roomTick))
		return
	}
	time.Sleep(roomTick)
}

// errReply returns the refusal of a read whose reply would take more than most bytes.
func (l *LargeReads) errReply(multi bool) resp.Value {
	code := "ERR"
	if multi {
		code = "EXECABORT"
	}
	remedy := "ask for less at a time"
	if l.most < maxLargeReply {
		remedy += ", or give the nodes more --memory"
	}
	return resp.Err(fmt.Sprintf("%s the reply would take more than %d MiB of memory; %s", code, l.most>>20, remedy))
}

// lateness returns why a read that waits for its turn is not run any more, or nil.
func (r *reads) lateness(p *pendingRead) error {
	switch {
	case r.ctx.Err() != nil:
		return call.ErrStopping
	case p.deadlineNS < r.watch.now() && !r.cfg.LargeReads.advances(timeoutOf(p.call)):
		return call.ErrTimeout
	}
	return nil
}

// runLarge runs the first command of p, or its EXEC, once its turn among the large reads of the node
// comes.
func (r *reads) runLarge(p pendingRead) {
	l := r.cfg.LargeReads
	r.views.large.Add(1)
	r.large.Add(1)
	l.pool.run(func() {
		defer r.views.large.Done()
		defer r.large.Add(-1)
		for l.busy() && r.lateness(&p) == nil {
			l.pause()
		}
		if err := r.lateness(&p); err != nil {
			if l.busy() {
				err = call.ErrOverloaded
			}
			r.finish(&p, call.Result{Err: err})
			return
		}
		l.noteProgress()
		defer l.noteProgress()
		r.views.view(func(v kv.Reader, nowMS int64) {
			c, laps := p.call, r.watch.laps()
			maker := l.newMaker(l.most, true)
			defer maker.close()
			val, taken, err := r.views.read(r.views.coldView(v, p.pins), nowMS, firstOf(c.Cmds, c.Multi), c.Multi, l.most, &maker.Builder)
			if m := missIn(err); m != nil {
				r.park(p, m, r.runLarge)
				return
			}
			l.throttle.Add(min(taken, l.most))
			if taken == math.MaxInt {
				val = l.errReply(c.Multi)
			}
			res := call.Result{Err: err}
			if err == nil {
				res.Reply = maker.Encode(c.Tag, val, int(c.Proto))
			}
			timing.Report(c.Tag, 0, laps.next())
			r.finish(&p, res)
		})
	})
}

// finish answers a read.
func (r *reads) finish(p *pendingRead, res call.Result) {
	c := p.call
	p.pins.release()
	r.waiting.Add(-1)
	r.counters.reads.Add(uint64(res.Replies()))
	if res.Err == nil {
		for i := range res.Replies() {
			r.meter.call(c.Cmds[i : i+1])
		}
		r.meter.bytes.Add(uint64(len(res.Reply)))
	}
	c.Done(res)
}
