package shard

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
)

const (
	// maxHeldWrites bounds the writes that wait for blocks. Above it the answer is call.ErrOverloaded.
	maxHeldWrites = 1024
	// maxLoads bounds the loads that have not ended. A write that needs more gets some at each repetition.
	maxLoads = 1024
	// maxWishedLoads is the number of loads from which on wishes are dropped, so that writes need not wait behind them.
	maxWishedLoads = 64
	// parallelLoads bounds the blocks that are being fetched or proposed, and with them their memory.
	parallelLoads = 8
	// reloadPause is the time between the loads of a block that the bucket does not give, for a blocked call.
	reloadPause = 500 * time.Millisecond
	// loadLane is the lane of the loads. In lane zero a large one would hold up the calls that belong to no lane.
	loadLane = math.MaxUint32
)

// loader puts cold blocks into the replicated state, because Apply may not wait for the bucket:
//
//  1. A write needs a block that is not loaded. All replicas refuse it.
//  2. The leader holds the answer back, fetches the block, and proposes it.
//  3. Once that record is applied, the write is answered call.ErrCold, and its sender repeats it.
//
// The sender repeats it because only the sender knows whether a later write was done meanwhile. If the block cannot
// be fetched, the write gets an error reply.
type loader struct {
	*shared
	writes *proposer
	waits  *waits

	slots   chan struct{} // capacity parallelLoads
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // a goroutine for each load and each held write

	mu    sync.Mutex
	loads map[cold.Ref]*blockLoad // guarded by mu
	held  int                     // guarded by mu
}

// blockLoad is the way of one block into the state. All writes that need the block share it.
type blockLoad struct {
	done chan struct{}
	res  call.Result // for the writes, with call.ErrCold if they may be repeated; set before done is closed
}

func newLoader(sh *shared, p *proposer, w *waits) *loader {
	l := &loader{shared: sh, writes: p, waits: w, slots: make(chan struct{}, parallelLoads), loads: make(map[cold.Ref]*blockLoad)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// end ends the loads, and waits until the held writes are answered. No record may be applied any more.
func (l *loader) end() {
	l.cancel()
	l.running.Wait()
}

// wish loads blocks that commands will need soon, if this replica leads.
func (l *loader) wish(refs []cold.Ref) {
	if term := l.leads(); term != 0 && len(refs) > 0 {
		l.start(term, refs, maxWishedLoads)
	}
}

// hold answers a call that has missed, once its blocks are loaded or its time is over. That time begins now,
// because the call may have waited behind a long record.
func (l *loader) hold(q *queued, m *cold.Miss) {
	untilNS, answer := l.watch.now()+int64(timeoutOf(q.call)), q.call.Done
	if wt := q.waiter; wt != nil {
		var retake chan struct{}
		var waits bool
		if untilNS, retake, waits = l.waits.missed(wt, m.Passed); !waits {
			return
		}
		answer = func(res call.Result) { l.waits.loaded(wt, retake, res) }
		if retake != nil { // the limit of the waiters bounds these goroutines
			l.running.Go(func() { answer(l.insist(wt, m.Need, untilNS, retake)) })
			return
		}
	}
	if !l.count(+1) {
		l.counters.overloaded.Add(1)
		answer(call.Result{Err: call.ErrOverloaded})
		return
	}
	loads := l.start(q.call.Term, m.Need, maxLoads)
	l.running.Go(func() {
		res := l.await(loads, untilNS, nil)
		l.count(-1)
		answer(res)
	})
}

// insist is await for a blocked call that other entries may serve meanwhile. It tries failed loads again until its time is over,
// because a client that got the error at once would call again at once.
func (l *loader) insist(wt *waiter, refs []cold.Ref, untilNS int64, stop <-chan struct{}) call.Result {
	lastNS := untilNS
	if wt.call.BlockMS > 0 { // the grace is only for a load that is under way
		lastNS = min(lastNS, wt.deadlineNS)
	}
	for {
		res := l.await(l.start(wt.call.Term, refs, maxLoads), untilNS, stop)
		if res.Err != nil {
			return res
		}
		select {
		case <-time.After(min(reloadPause, time.Duration(lastNS-l.watch.now()))):
		case <-stop:
			return res
		case <-l.ctx.Done():
			return l.failure(l.ctx.Err())
		}
		if l.watch.now() >= lastNS {
			return res
		}
	}
}

// count changes the number of held writes, unless that would be above maxHeldWrites.
func (l *loader) count(n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held+n > maxHeldWrites {
		return false
	}
	l.held += n
	return true
}

// await returns the result for a write that needs loads. If its time ends first, the loads go on, and its sender
// decides whether to repeat it. Closing stop ends its time.
func (l *loader) await(loads []*blockLoad, untilNS int64, stop <-chan struct{}) call.Result {
	if len(loads) == 0 {
		return call.Result{Err: call.ErrOverloaded}
	}
	timer := time.NewTimer(time.Duration(untilNS - l.watch.now()))
	defer timer.Stop()
	for _, load := range loads {
		select {
		case <-load.done:
		case <-stop:
			return call.Result{Err: call.ErrCold}
		case <-timer.C:
			return call.Result{Err: call.ErrCold}
		}
		if !errors.Is(load.res.Err, call.ErrCold) {
			return load.res
		}
	}
	return call.Result{Err: call.ErrCold}
}

// start returns the loads of refs. It begins those that are missing, while there are fewer than most.
func (l *loader) start(term uint64, refs []cold.Ref, most int) (loads []*blockLoad) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ref := range refs {
		load := l.loads[ref]
		if load == nil {
			if len(l.loads) >= most {
				continue
			}
			load = &blockLoad{done: make(chan struct{})}
			l.loads[ref] = load
			l.running.Go(func() {
				load.res = l.run(term, ref, load)
				l.mu.Lock()
				delete(l.loads, ref)
				l.mu.Unlock()
				close(load.done)
			})
		}
		loads = append(loads, load)
	}
	return loads
}

// run fetches a block and proposes it, within Timing.Cold.
func (l *loader) run(term uint64, ref cold.Ref, load *blockLoad) call.Result {
	ctx, cancel := context.WithTimeout(l.ctx, l.cfg.Timing.Cold)
	defer cancel()
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	case <-ctx.Done():
		return l.failure(ctx.Err())
	}
	stored, err := l.cfg.Cold.Stored(ctx, ref)
	if err != nil {
		return l.failure(err)
	}
	done := make(chan call.Result, 1)
	c := &call.Call{
		Shard: l.cfg.ID, Term: term, Kind: call.Write, Cmds: [][][]byte{cold.LoadCommand(ref, stored)}, Proto: 2, Lane: loadLane,
		TimeoutMS: uint32(l.cfg.Timing.Cold.Milliseconds()), Tag: load, Done: func(res call.Result) { done <- res },
	}
	if err := l.writes.accept(c, nil); err != nil {
		return call.Result{Err: err}
	}
	select {
	case res := <-done:
		if call.NotDone(res.Err) || isError(res.Reply) {
			return res
		}
	case <-l.ctx.Done():
	}
	return call.Result{Err: call.ErrCold} // also if the load is in doubt: the write that waits for it is not
}

// failure returns the result for a block that was not fetched.
func (l *loader) failure(err error) call.Result {
	if l.ctx.Err() != nil {
		return call.Result{Err: call.ErrStopping}
	}
	return call.Result{Reply: coldReply(err)}
}

// isLoad reports whether a loader has made c. A block may be as large as the largest entry, so
// its load is exempt from Limits.MaxCallBytes. A full queue takes it too.
func isLoad(c *call.Call) bool {
	_, ok := c.Tag.(*blockLoad)
	return ok
}

// isError reports whether an encoded reply is an error.
func isError(reply []byte) bool { return len(reply) > 0 && reply[0] == '-' }
