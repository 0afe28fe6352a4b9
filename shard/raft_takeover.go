package shard

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/shard/internal/votes"
)

// Raft's followers miss a leader only after one or two heartbeat timeouts, and refuse to vote until then. But often there is
// evidence much earlier. Then the followers elect a successor at once:
//
//  1. The node suspects the leader, and the replica finds it gone: it is lost (Config.Lost), or says itself that it does not lead.
//  2. From then on the replica names no leader in its probes, and probes the other voters.
//  3. If a majority names none and would vote for it, it reports the next term in its probes, and probes the others once more.
//     Of two voters that come so far together and answer each other, at least one sees the other and holds back, so they do not split the votes.
//  4. It has Raft start an election, as if the leader had sent TimeoutNow.
//
// TimeoutNow skips Raft's pre-vote. The probes replace it, so one node that is cut off unseats nobody. An election is safe at
// any time, and reads use no lease. If this one fails, Raft's timers decide.

const (
	// takeoverPoll is the time between two rounds of probes.
	takeoverPoll = 5 * time.Millisecond
	// takeoverTurns is how many voters may stand within one heartbeat timeout, one after the other.
	takeoverTurns = 20
)

// Suspect tells the replica that a node may have died. It does not block.
func (s *Shard) Suspect(node string) {
	if inst := s.current.Load(); inst != nil && node != s.cfg.NodeID && readRole(inst.raft).leader == node {
		inst.takeover.suspects.Send()
	}
}

// takeover replaces a dead leader of one Raft instance.
type takeover struct {
	*guard
	inst *instance

	suspects wake.Signal   // the leader may have died
	gone     atomic.Uint64 // the term whose leader is gone; zero: none
	intends  atomic.Uint64 // the term that the replica is about to leave by standing; zero: none
	stood    atomic.Uint64 // the term in which the inbox last had Raft stand
	yieldNS  atomic.Int64  // on the stopwatch: until then the replica leaves the election to others
	stand    chan role     // asks the inbox to start an election, if the role is still this one
}

func newTakeover(g *guard, inst *instance) *takeover {
	return &takeover{guard: g, inst: inst, suspects: wake.NewSignal(), stand: make(chan role)}
}

// leaderIsGone reports whether the leader of term was found gone.
func (t *takeover) leaderIsGone(term uint64) bool { return term != 0 && t.gone.Load() == term }

// termFor returns the term that a probe reports. Raft shows the term of its election only once that is on disk. From the intent
// until then, the next voter would stand too, and split the votes. A term that is too high only keeps a leader from counting this replica.
func (t *takeover) termFor(current uint64) uint64 {
	intends := t.intends.Load() == current
	stands := t.stood.Load() == current && t.inst.raft.State() == raft.Candidate
	if current != 0 && (intends || stands) {
		return current + 1
	}
	return current
}

// yield keeps the replica from standing for a while.
func (t *takeover) yield() { t.yieldNS.Store(t.watch.now() + int64(t.cfg.Timing.Heartbeat/4)) }

func (t *takeover) yields() bool { return t.watch.now() < t.yieldNS.Load() }

// run follows up each suspicion until ctx ends.
func (t *takeover) run(ctx context.Context) {
	for {
		select {
		case <-t.suspects:
			t.replace(ctx, readRole(t.inst.raft))
			t.gone.Store(0)
		case <-ctx.Done():
			return
		}
	}
}

// replace returns when the leader of was turns out to be alive, or when the role has changed.
// One of both happens in the end, because either heartbeats arrive or Raft's timer runs out.
func (t *takeover) replace(ctx context.Context, was role) {
	if was.leader == "" || was.leads {
		return
	}
	var majoritySince time.Time
	settled := time.Now().Add(t.cfg.Timing.Heartbeat / 4) // messages of a dead leader may still arrive before
	for ; ctx.Err() == nil && readRole(t.inst.raft) == was; tick.Sleep(ctx, takeoverPoll) {
		gone, alive := t.examine(ctx, was)
		if alive || !gone && t.inst.raft.LastContact().After(settled) {
			return
		}
		if !gone {
			t.gone.Store(0)
			continue
		}
		t.gone.Store(was.term)
		c := t.canvass(ctx, was)
		turn, wins := c.Outlook(t.cfg.NodeID, was.term, t.cfg.ID)
		switch {
		case !wins || t.yields():
			majoritySince = time.Time{}
			continue
		case majoritySince.IsZero():
			majoritySince = time.Now()
		}
		if time.Since(majoritySince) < time.Duration(turn)*t.cfg.Timing.Heartbeat/takeoverTurns {
			continue
		}
		t.standAlone(ctx, was, c, turn == 0)
		majoritySince = time.Time{}
	}
}

// standAlone has Raft start an election, unless one of the voters in c is about to stand, or has done so.
// The first in turn waits a while for its rival to step back, because both might otherwise do so again and again.
func (t *takeover) standAlone(ctx context.Context, was role, c votes.Canvass, isFirst bool) {
	t.intends.Store(was.term)
	defer t.intends.Store(0)
	for until := time.Now().Add(t.cfg.Timing.Heartbeat / 4); t.hasRival(ctx, c, was.term); {
		waits := isFirst && time.Now().Before(until) && readRole(t.inst.raft) == was
		if !waits || !tick.Sleep(ctx, takeoverPoll) {
			return
		}
	}
	t.cfg.Logger.Info("the leader is gone, calling an election", "shard", t.cfg.ID, "leader", was.leader, "term", was.term)
	turn := t.cfg.Timing.Heartbeat / takeoverTurns
	select {
	case t.stand <- was:
		tick.Sleep(ctx, turn) // for Raft to act on it
	case <-time.After(turn):
	case <-ctx.Done():
	}
	if readRole(t.inst.raft) == was { // a replica that is stuck must not keep the others from standing
		t.yield()
	}
}

// hasRival probes the other voters that have answered in c, and reports whether one has left term, or is about to.
func (t *takeover) hasRival(ctx context.Context, c votes.Canvass, term uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timing.Heartbeat/4)
	defer cancel()
	var found atomic.Bool
	var wg sync.WaitGroup
	for _, v := range c {
		if v.Hosted && v.Node != t.cfg.NodeID {
			wg.Go(func() {
				if p, err := t.cfg.Prober.Probe(ctx, v.Node, t.cfg.ID); err == nil && p.Term > term {
					found.Store(true)
				}
			})
		}
	}
	wg.Wait()
	return found.Load()
}

// examine looks for evidence about the leader of was. There may be none either way.
func (t *takeover) examine(ctx context.Context, was role) (gone, alive bool) {
	if t.cfg.Lost != nil && t.cfg.Lost(was.leader) {
		return true, false
	}
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timing.Heartbeat/4)
	defer cancel()
	p, err := t.cfg.Prober.Probe(ctx, was.leader, t.cfg.ID)
	if err != nil {
		return false, false
	}
	return p.Leader != was.leader, p.Leader == was.leader // a node that was started again has forgotten that it led
}

// canvass asks all voters but the leader, at once. A probe lacks the term of the last record, so it also asks for their logs.
func (t *takeover) canvass(ctx context.Context, was role) (c votes.Canvass) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timing.Heartbeat/4)
	defer cancel()
	for _, node := range votersOf(t.inst.raft) {
		c = append(c, votes.Canvassed{Node: node})
	}
	var wg sync.WaitGroup
	for i := range c {
		if v := &c[i]; v.Node != was.leader && (t.cfg.Lost == nil || !t.cfg.Lost(v.Node)) {
			wg.Go(func() { v.Probe, _ = t.cfg.Prober.Probe(ctx, v.Node, t.cfg.ID) }) // without an answer, it does not count
			wg.Go(func() { v.Log = t.ask(ctx, v.Node, t.cfg.Timing.Heartbeat/4) })
		}
	}
	wg.Wait()
	return c
}
