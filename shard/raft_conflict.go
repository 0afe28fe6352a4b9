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
// But if the leader was elected by the voters of an earlier time, that leader is at fault. The replica then only refuses it.

var errOutdatedLeader = errors.New("shard: the sender leads with outdated voters")

// conflict describes the records from first on, which is 0 if it is unknown. The format says which node lacks them.
func (o ownLog) conflict(first uint64, format string, args ...any) witness.ConflictError {
	last := max(o.list.Last, o.committed.Index)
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
	list      epoch.List
	committed epoch.Position
	term      uint64 // Raft's current one
	node      string // this one
	voters    []string
	config    uint64 // the index of the configuration with these voters
	forgot    bool   // the node has forgotten something, and no leader has confirmed the replica since
}

func (g *guard) ownLog(r raftRead) ownLog {
	committed := g.epochs.lastCommitted(r.CommitIndex())
	return ownLog{
		list: g.epochs.all(), committed: committed, term: r.CurrentTerm(),
		node: g.cfg.NodeID, voters: votersOf(r), config: g.configIndex(), forgot: forgot(g.doubt()),
	}
}

// against returns the conflict between this log and that of a leader, errOutdatedLeader if the leader is to blame for it, or nil.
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
	if max(o.list.Last, o.committed.Index) > v.Log.Last {
		fork = cmp.Or(fork, v.Log.Last+1)
	}
	if o.outranks(v, fork) {
		return errOutdatedLeader
	}
	return o.conflict(fork, lackedByLeader, leader, v.Term)
}

// outranks reports whether the voters of this log count against those of a leader whose log differs from fork on. The side
// that has changed its configuration since the fork is the shard. If both have, it is the side with more voters.
func (o ownLog) outranks(v witness.View, fork uint64) bool {
	later := o.config > v.Config
	switch {
	case v.Config == 0: // version 1.0 does not tell
		later = fork != 0 && o.config >= fork || fork == 0 && len(o.voters) > len(v.Voters)
	case fork != 0 && min(o.config, v.Config) >= fork:
		later = len(o.voters) > len(v.Voters)
	}
	return later && replaces(o.voters, o.node, v.Voters)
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
	return o.conflict(0, lackedByLeader, leader, m.Term)
}

// mayCut returns a conflict, and halts the replica, if Raft is about to delete the end of the log from first on although a
// committed record is in there. The inbox cannot rule that out: the replica may have committed since it compared the logs.
func (sh *shared) mayCut(first uint64) error {
	committed := sh.epochs.lastCommitted(0)
	list := sh.epochs.leadingTo(committed) // a log that has lost that record may end with some that never counted
	if first > committed.Index || list == nil {
		return nil
	}
	return sh.refuse(ownLog{list: *list}.conflict(first, "which its leader lacks"))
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
	return v.Old || v.Log != nil && v.Term >= own.term && s.refuse(own.against(leader, v)) == nil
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
