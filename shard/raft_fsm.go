package shard

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
)

// fsm is the state machine as one Raft instance sees it: the applier, and the way by
// which a received snapshot replaces the state.
type fsm struct {
	*applier
	supervisor *supervisor
	log        *watchedLog // of the instance

	applying atomic.Uint64 // the index of the last record of the batch that Raft waits for; zero: it waits for none

	mu       sync.Mutex  // held while records are applied
	held     []*raft.Log // guarded by mu, as all below; see holdsLocked
	bytes    int         // of the records in held
	latestNS int64       // when the newest records came, on the stopwatch
	timer    *time.Timer // runs applyHeld
}

// A follower that gets record after record applies several of them together. Nobody waits for them there, and
// then a head that each of them changes is written once, and an entry that one of them delivers and the next one
// acknowledges needs no run. A record that comes alone is applied at once, for readers of this replica.
const (
	holdFor      = 20 * time.Millisecond
	maxHeld      = 64
	maxHeldBytes = 32 << 10
)

func newFSM(s *supervisor, log *watchedLog) *fsm {
	f := &fsm{applier: s.applier, supervisor: s, log: log}
	f.timer = time.AfterFunc(time.Hour, f.applyHeld)
	f.timer.Stop()
	return f
}

// Apply implements raft.FSM. Raft uses ApplyBatch instead.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. It first waits until the records are on this disk.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	last := logs[len(logs)-1].Index
	f.applying.Store(last)
	defer f.applying.Store(0)
	f.log.unsynced.await(last)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.holdsLocked(logs) {
		f.applyLocked(logs)
	}
	return make([]any, len(logs))
}

// holdsLocked holds committed records back, unless somebody may wait for them or there are too many.
func (f *fsm) holdsLocked(logs []*raft.Log) bool {
	now := f.watch.now()
	alone := now-f.latestNS >= int64(announceAfter)
	f.latestNS = now
	if alone || len(f.held)+len(logs) > maxHeld || f.log.leads() || f.inflight.len() > 0 {
		return false
	}
	bytes := f.bytes
	for _, l := range logs {
		bytes += len(l.Data)
		if l.Type != raft.LogCommand {
			return false
		}
	}
	if bytes > maxHeldBytes {
		return false
	}
	if len(f.held) == 0 {
		f.timer.Reset(holdFor)
	}
	f.held, f.bytes = append(f.held, logs...), bytes
	return true
}

// applyLocked applies the records that were held back, and then logs.
func (f *fsm) applyLocked(logs []*raft.Log) {
	if len(f.held) > 0 {
		f.timer.Stop()
		logs = append(f.held, logs...)
		f.held, f.bytes = nil, 0
	}
	if len(logs) > 0 {
		f.applier.ApplyBatch(logs)
	}
}

// applyHeld applies the records that were held back.
func (f *fsm) applyHeld() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applyLocked(nil)
}

// end is the last call of an instance. It leaves all committed records in Pebble.
func (f *fsm) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applyLocked(nil)
	if err := f.cache.Release(); err != nil {
		f.fatal(fmt.Errorf("shard %d: %w", f.cfg.ID, err))
	}
}

// Snapshot implements raft.FSM. Raft takes the records that were held back for applied, so the snapshot has to
// cover them.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !mutant.HeldSkipped {
		f.applyLocked(nil)
	}
	return f.applier.Snapshot()
}

// Restore implements raft.FSM: it installs the snapshot that Raft has just received. The
// reader yields the name under which the sink has staged it.
func (f *fsm) Restore(rc io.ReadCloser) error {
	var name bytes.Buffer
	if _, err := io.Copy(&name, io.LimitReader(rc, 1<<10)); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applyLocked(nil)
	if err := f.cache.Release(); err != nil {
		return err
	}
	return f.supervisor.restore(name.String(), f.log)
}

// restore replaces the state by the snapshot staged under a name.
func (s *supervisor) restore(name string, log *watchedLog) error {
	m, ok, err := s.cfg.Log.Marker()
	if err != nil {
		return err
	}
	if !ok || m.Staged != name {
		return fmt.Errorf("%w: the marker does not name %q: %v", ErrStaged, name, m)
	}
	conflict, err := s.snapshots.install(log, m, false)
	if err != nil {
		s.cfg.Logger.Error("a snapshot was not installed", "shard", s.cfg.ID, "error", err)
		return err
	}
	if err := s.epochs.load(log, m); err != nil {
		return err
	}
	s.loop.Add(1)
	if s.over.Load() != nil { // the others have only told this replica that the log has ended
		s.parts.ended()
		if s.cfg.OnEnd != nil {
			s.cfg.OnEnd()
		}
	}
	if conflict {
		s.orders.replaceSoon(causeConflict)
	}
	return nil
}
