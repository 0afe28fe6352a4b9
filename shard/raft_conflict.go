package shard

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"millrace/call"
	"millrace/internal/base/mutant"
	"millrace/internal/format/epoch"
	"millrace/internal/service/witness"
	"millrace/raftlog"
)

// A replica never gives up a record that it knows to be committed. Raft assumes that every leader has such records, and
// deletes whatever differs from the leader's log. But voters whose disks have forgotten can elect a leader without them:
//
//	replica A   … 22 | 23 … 106 of term 2, acknowledged by A and B
//	B and C     … 22 | 23 … of term 3, written after B had lost its end
//
// A would lose the only copy, and keep a state that no other replica has. So it compares its log with that of each
// new leader before Raft hears from that leader (raft_inbox.go). If they conflict, it halts for good and keeps its files.

// newConflict describes the records first to last. first is 0 if it is unknown.
func newConflict(leader string, term, first, last uint64) witness.ConflictError {
	records := fmt.Sprintf("records %d to %d", first, last)
	if first == 0 {
		records = fmt.Sprintf("records up to %d", last)
	}
	return witness.ConflictError(fmt.Sprintf("it has the %s, which node %.8s lacked when it led in term %d", records, leader, term))
}

// ownLog is what a replica knows of its log at one moment.
type ownLog struct {
	list      epoch.List
	committed epoch.Position
	term      uint64 // Raft's current one
}

func (sh *shared) ownLog(r raftRead) ownLog {
	committed := sh.epochs.lastCommitted(r.CommitIndex())
	return ownLog{list: sh.epochs.all(), committed: committed, term: r.CurrentTerm()}
}

// against returns the conflict between this log and that of a leader, or nil.
func (o ownLog) against(leader string, v witness.View) error {
	fork, sameTerm := o.list.Fork(*v.Log)
	lacks := o.committed.Index > 0 && v.Log.Lacks(o.committed)
	if v.Term < o.term {
		// A deposed leader may lack anything. But if both sides have committed behind a fork, the side
		// with the leader has the majority, and this replica's higher term must not unseat it.
		if fork == 0 || fork > v.Applied || !lacks && !sameTerm {
			return nil
		}
	} else if !lacks && !sameTerm {
		// Only the leader of a term has written its records, so it has them all.
		if end := o.list.End(); end.Term != v.Term || end.Index <= v.Log.Last {
			return nil
		}
	}
	last := max(o.list.Last, o.committed.Index)
	if last > v.Log.Last {
		fork = cmp.Or(fork, v.Log.Last+1)
	}
	return newConflict(leader, v.Term, fork, last)
}

// againstMessage returns the conflict that one message shows, or nil. It serves for a leader of an older version, which does
// not describe its log. While such a leader searches for the fork, it shows its records one after the other.
func (o ownLog) againstMessage(leader string, m *raft.AppendEntriesRequest) error {
	excluded := m.PrevLogEntry > 0 && o.committed.Excludes(epoch.Position{Index: m.PrevLogEntry, Term: m.PrevLogTerm})
	for _, l := range m.Entries {
		excluded = excluded || o.committed.Excludes(epoch.Position{Index: l.Index, Term: l.Term})
	}
	if !excluded || o.committed.Index == 0 || m.Term < o.term {
		return nil
	}
	return newConflict(leader, m.Term, 0, max(o.list.Last, o.committed.Index))
}

// refuse halts the replica if c is a conflict, and returns c.
func (sh *shared) refuse(c error) error {
	if c == nil || mutant.CommittedGivenUp {
		return nil
	}
	sh.keepOut(c)
	return c
}

// Dispensable reports whether the leader on a node has all that this replica knows to be committed. No leader speaks
// to a replica that was removed from its shard, so its node asks this before it deletes the files. A conflict halts the replica.
func (s *Shard) Dispensable(ctx context.Context, leader string) bool {
	inst := s.current.Load()
	if inst == nil || s.Halted() != nil {
		return false
	}
	own := s.ownLog(inst.raft)
	v := s.guard.ask(ctx, leader, s.cfg.Timing.Probe)
	return v.Old || v.Log != nil && v.Term >= own.term && s.refuse(own.against(leader, v)) == nil
}

// keepOut halts the replica because of a conflict, also for later starts. It serves no read from then on.
func (sh *shared) keepOut(c error) {
	sh.gate.shut(call.ErrStopping)
	if err := sh.cfg.Log.Set([]byte(witness.ConflictKey), []byte(c.Error())); err != nil {
		sh.fatal(fmt.Errorf("shard %d: store the conflict: %w", sh.cfg.ID, err))
	}
	sh.cfg.Logger.Error("the shard has halted on this node with writes that the others have forgotten; keep its directory", "shard", sh.cfg.ID, "error", c)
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
