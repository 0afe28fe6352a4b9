package shard

import (
	"context"
	"errors"
	"fmt"

	"millrace/internal/base/mutant"
	"millrace/internal/protocol/call"
	"millrace/raftlog"
	"millrace/shard/internal/votes"
	"millrace/shard/witness"
)

// A replica never gives up a record that it knows to be committed. So it compares its log with that of each new leader before Raft
// hears from that leader (raft_inbox.go). Package votes decides whether they conflict. This file words a conflict, and halts the replica.

var errOutdatedLeader = errors.New("shard: the sender leads with outdated voters")

// conflict describes the records from first on, which is 0 if it is unknown. The format says which node lacks them.
func (o ownLog) conflict(first uint64, format string, args ...any) witness.ConflictError {
	last := max(o.List.Last, o.Committed.Index)
	records := fmt.Sprintf("records %d to %d", first, last)
	if first == 0 {
		records = fmt.Sprintf("records up to %d", last)
	}
	text := fmt.Sprintf("it has the %s, %s", records, fmt.Sprintf(format, args...))
	if o.forgot {
		text = "it had lost the end of its log, and " + text
	}
	return witness.ConflictError(text)
}

const lackedByLeader = "which node %.8s lacked when it led in term %d"

// ownLog is what a replica knows of its log at one moment.
type ownLog struct {
	votes.Log
	forgot bool // the node has forgotten something, and no leader has confirmed the replica since
}

func (g *guard) ownLog(r raftRead) ownLog {
	committed := g.epochs.lastCommitted(r.CommitIndex())
	log := votes.Log{Node: g.cfg.NodeID, Term: r.CurrentTerm(), List: g.epochs.all(), Committed: committed, Voters: votersOf(r), Config: g.configIndex()}
	return ownLog{Log: log, forgot: forgot(g.doubt())}
}

// against returns the conflict between this log and that of a leader, errOutdatedLeader if the leader is to blame for it, or nil.
func (o ownLog) against(leader string, v witness.View) error {
	switch f := rules.Compare(o.Log, v); {
	case f.Halt:
		return o.conflict(f.Fork, lackedByLeader, leader, v.Term)
	case f.Clause != votes.None:
		return errOutdatedLeader
	}
	return nil
}

// mayCut returns a conflict, and halts the replica, if Raft must not delete the end of the log from first on.
func (sh *shared) mayCut(first uint64) error {
	own := ownLog{Committed: sh.epochs.lastCommitted(0), List: sh.epochs.all()}
	if !rules.Cut(own.Log, first).Halt {
		return nil
	}
	return sh.refuse(own.conflict(first, "which its leader lacks"))
}

// refuse halts the replica if c is a conflict, and returns c.
func (sh *shared) refuse(c error) error {
	if c == nil || mutant.CommittedGivenUp {
		return nil
	}
	if !errors.Is(c, errOutdatedLeader) {
		sh.keepOut(c)
	}
	return c
}

// Dispensable reports whether the leader on a node has all that this replica knows to be committed. No leader speaks
// to a replica that was removed from its shard, so its node asks this before it deletes the files. A conflict halts the replica.
func (s *Shard) Dispensable(ctx context.Context, leader string) bool {
	inst := s.current.Load()
	if inst == nil || s.Halted() != nil {
		return false
	}
	own := s.guard.ownLog(inst.raft)
	v := s.guard.ask(ctx, leader, s.cfg.Timing.Probe)
	return v.Log != nil && v.Term >= own.Term && s.refuse(own.against(leader, v)) == nil
}

// keepOut halts the replica because of a conflict, also for later starts. It serves no read from then on.
func (sh *shared) keepOut(c error) {
	sh.gate.shut(call.ErrStopping)
	if err := sh.cfg.Log.Set([]byte(witness.ConflictKey), []byte(c.Error())); err != nil {
		sh.fatal(fmt.Errorf("shard %d: store the conflict: %w", sh.cfg.ID, err))
	}
	sh.cfg.Logger.Error("the shard has halted on this node with writes that the others lack; keep its directory", "shard", sh.cfg.ID, "error", c)
	sh.haltErr.CompareAndSwap(nil, &c)
	sh.orders.replaceSoon(causeHalt)
}

// storedConflict returns the text of the conflict that halted the replica before this start, or "".
func storedConflict(log LogStore) (string, error) {
	text, err := log.Get([]byte(witness.ConflictKey))
	if errors.Is(err, raftlog.ErrNotFound) {
		return "", nil
	}
	return string(text), err
}
