package router

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/tick"
	"millrace/router/internal/stop"
)

// This file takes connections through the stages of a planned stop. Package stop decides what each stage means for a
// connection, and dismiss_conn.go carries that out.

const (
	// abandonTime is the time without a CloseSome after which the connections that it has left take jobs again. It is longer than a call.
	abandonTime = 10 * time.Second
	// dismissTick is the time between two looks at the connections.
	dismissTick = 5 * time.Millisecond
)

// Drain stops accepting clients, sends those that it has away, and closes their connections once their commands are
// answered. It returns nil once no connection is left and all pops are confirmed, or an error if ctx ends first.
func (r *Router) Drain(ctx context.Context) error {
	r.refuseNew()
	r.pausing.Stop()
	all := r.clients()
	r.closeInOrder(ctx, all, r.stopTaking(ctx, all))
	for {
		left, unconfirmed := len(r.clients()), r.UnconfirmedPops()
		switch {
		case left == 0 && unconfirmed == 0:
			return nil
		case tick.Sleep(ctx, dismissTick):
		case left == 0:
			return fmt.Errorf("router: %d pops are not confirmed, so their elements will return: %w", unconfirmed, ctx.Err())
		default:
			return fmt.Errorf("router: %d clients are still connected: %w", left, ctx.Err())
		}
	}
}

// A closingSeries is a series of calls of CloseSome. It concerns the connections that were there at its start.
type closingSeries struct {
	mu         sync.Mutex
	newest     uint64 // the ID of the last of those connections; zero: there is no series
	calls      int    // that run
	lastCall   int64  // now() when one last ended
	hadWorkers bool   // jobs had lately been taken when taking was stopped
}

// CloseSome sends the oldest clients of a series away as Drain does, at most most of them, and returns how many are left.
// With zero, it only begins a series, and counts. Clients that connect later are served as usual, and so are operators who call it.
// Taking stops on all connections of the series, because a worker may take its jobs on one and keep them on another.
func (r *Router) CloseSome(most int) (left int) {
	s, all := &r.closing, r.clients()
	slices.SortFunc(all, func(a, b *conn) int { return cmp.Compare(a.session.id, b.session.id) })
	s.mu.Lock()
	if begins := most == 0 || s.newest == 0; begins && len(all) > 0 {
		s.newest = all[len(all)-1].session.id
	}
	s.calls++
	newest, hadWorkers := s.newest, s.hadWorkers
	s.mu.Unlock()

	all = slices.DeleteFunc(stillRead(all), func(c *conn) bool { return c.session.id > newest || c.pipe.runs("millrace|node") })
	oldest := all[:min(most, len(all))]
	if slices.ContainsFunc(oldest, func(c *conn) bool { return c.pipe.stopStage() == stop.Serving }) { // otherwise an earlier call has waited
		hadWorkers = r.stopTaking(r.ctx, all)
	}
	r.closeInOrder(r.ctx, oldest, hadWorkers)

	s.mu.Lock()
	s.calls--
	s.lastCall, s.hadWorkers = r.now(), hadWorkers
	s.mu.Unlock()
	return len(stillRead(all))
}

// resumeTaking ends a series of CloseSome that the operator has given up, and undoes its stage StopsTaking.
func (r *Router) resumeTaking() {
	s := &r.closing
	s.mu.Lock()
	defer s.mu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if abandoned := s.newest != 0 && s.calls == 0 && r.now()-s.lastCall > int64(abandonTime); !abandoned || r.draining {
		return
	}
	s.newest = 0
	for _, c := range r.conns {
		c.pipe.stage.CompareAndSwap(uint32(stop.StopsTaking), uint32(stop.Serving))
	}
}

// stillRead returns the connections whose commands are still read.
func stillRead(conns []*conn) []*conn {
	return slices.DeleteFunc(slices.Clone(conns), func(c *conn) bool { return c.pipe.isEnding() })
}

// stopTaking is the stage StopsTaking. It reports whether a job was taken lately, and otherwise does not wait.
func (r *Router) stopTaking(ctx context.Context, conns []*conn) (hadWorkers bool) {
	r.prepareRedirects(ctx, conns)
	began := r.now()
	for _, c := range conns {
		c.pipe.advance(stop.StopsTaking)
	}
	r.pollUntil(ctx, began+int64(2*stop.StageTime), func() bool { // the time covers the election of a leader
		return !slices.ContainsFunc(conns, func(c *conn) bool { return c.pipe.awaitsTake(began) })
	})
	last := r.lastTake.Load()
	kept := last + int64(stop.KeepTime)
	if last == 0 || r.now() >= kept {
		return false
	}
	r.pollUntil(ctx, kept, func() bool { return len(stillRead(conns)) == 0 })
	return true
}

// closeInOrder takes connections through the stages after StopsTaking. It leaves all drained.
func (r *Router) closeInOrder(ctx context.Context, conns []*conn, hadWorkers bool) {
	first := stop.Closing
	if hadWorkers {
		first = stop.ClosesSleepers
	}
	for stage := first; stage <= stop.Overdue; stage++ {
		for _, c := range conns {
			c.pipe.advance(stage)
		}
		r.pollUntil(ctx, r.now()+int64(stop.StageTime), func() bool {
			for _, c := range conns {
				c.closeIfIdle()
			}
			conns = stillRead(conns)
			return len(conns) == 0
		})
	}
	for _, c := range conns {
		c.pipe.drain()
	}
}

// pollUntil waits until done returns true, the router's time reaches end, or ctx ends.
func (r *Router) pollUntil(ctx context.Context, end int64, done func() bool) {
	for r.now() < end && !done() {
		if !tick.Sleep(ctx, dismissTick) {
			return
		}
	}
}

func (p *pipeline) stopStage() stop.Stage { return stop.Stage(p.stage.Load()) }

// advance takes the connection to a stage, and lets a waiting read see it.
func (p *pipeline) advance(to stop.Stage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stage.Store(max(p.stage.Load(), uint32(to)))
	p.unpark()
}
