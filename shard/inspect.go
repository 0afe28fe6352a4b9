package shard

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/raftlog"
	"millrace/shard/internal/format"
	"millrace/shard/witness"
)

// readApplied returns the position of the state that begins at firstSlot, or zeros if there is none.
func readApplied(state pebble.Reader, firstSlot uint16) (format.Position, error) {
	v, ok, err := pebblekv.Reader{R: state}.Get(kv.SystemKey(firstSlot, kv.SystemApplied))
	if err != nil || !ok {
		return format.Position{}, err
	}
	return format.DecodePosition(v)
}

// AppliedOf returns the applied index that a state holds for the shard that begins at
// firstSlot, or zero if it has none.
func AppliedOf(state pebble.Reader, firstSlot uint16) (uint64, error) {
	at, err := readApplied(state, firstSlot)
	return at.Index, err
}

// offline returns c for a replica that does not run: with defaults, and without peers.
func (c Config) offline() Config {
	c.Limits, c.Timing = c.Limits.withDefaults(), c.Timing.withDefaults()
	c.Clock = func() int64 { return 0 }
	c.OnLeader, c.OnFatal, c.Metrics, c.DigestEvery = nil, nil, nil, 0
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// stillReplica is the parts of a replica that hold its state. None of them runs.
type stillReplica struct {
	*shared
	applier   *applier
	snapshots *snapshots
}

func newStillReplica(cfg *Config) *stillReplica {
	sh := newShared(cfg)
	a := newApplier(sh, newDigester(sh), nobody{})
	a.still, a.digests.stopped = true, true // nobody would wait for the digest of a mark
	return &stillReplica{shared: sh, applier: a, snapshots: newSnapshots(sh, a)}
}

// nobody is an applyObserver for replicas that do not run.
type nobody struct{}

func (nobody) opened(uint64)                           {}
func (nobody) ended()                                  {}
func (nobody) missed(*queued, *cold.Miss)              {}
func (nobody) wished([]cold.Ref)                       {}
func (nobody) applied(format.Position, [][]byte, bool) {}
func (nobody) takeBack(*answer) *proposal              { return nil }

// Replay brings a copy of a replica's state up to the end of its log, committed or not.
// It changes nothing but config.State and config.StagingDir, which must be copies.
func Replay(config Config) error {
	cfg := config.offline()
	s := newStillReplica(&cfg)
	if err := s.applier.load(); err != nil {
		return err
	}
	m, ok, err := cfg.Log.Marker()
	if err != nil {
		return err
	}
	if m.Staged != "" { // a crash came before the snapshot was installed
		if s.applier.now.Index < m.Applied {
			if err := s.ingest(m); err != nil {
				return fmt.Errorf("shard %d: %w: %w (%v)", cfg.ID, ErrStaged, err, m)
			}
		}
		var l raft.Log
		if err := cfg.Log.GetLog(m.Index, &l); err == nil && l.Term != m.Term {
			return nil // the log will go; see reconcile
		}
	}
	if at := s.applier.now.Index; ok && at < m.Applied {
		return fmt.Errorf("shard %d: %w: applied %d, %v", cfg.ID, ErrStateBehind, at, m)
	}
	_, _, err = s.replay(cfg.Log)
	return err
}

// ingest replaces the state with the staged snapshot that m names.
func (s *stillReplica) ingest(m raftlog.Marker) error {
	dir := s.cfg.FS.PathJoin(s.snapshots.dir, m.Staged)
	h, err := checkStaged(s.cfg, dir, true)
	if err != nil {
		return err
	}
	return s.applier.replace(dir, len(h.Files))
}

// EndOf returns the end of the log of a replica that does not run, or nil if the replica has not reached one. Unlike
// HasEnded, it also finds an end that a crash has left only in the state. It changes nothing.
func EndOf(config Config) (*End, error) {
	cfg := config.offline()
	at, err := readApplied(cfg.State, cfg.FirstSlot)
	if err != nil {
		return nil, err
	}
	return newStillReplica(&cfg).applier.loadEnd(at)
}

// Inspect returns why a replica that does not run would not open, or nil: it looks for
// gaps between the state, the marker, the staged files and the log. It changes nothing.
// Of cfg it uses the fields that Destroy uses.
func Inspect(cfg Config, part *raftlog.Part) error {
	applied, err := AppliedOf(cfg.State, cfg.FirstSlot)
	if err != nil {
		return err
	}
	end, err := EndOf(cfg)
	if err != nil {
		return err
	}
	if end != nil { // the position in the state is that of an heir
		applied = end.Index
	}
	var m raftlog.Marker
	if part.Marker != nil {
		m = *part.Marker
	}
	if applied < m.Applied {
		if m.Staged == "" {
			return fmt.Errorf("%w: applied %d, %v", ErrStateBehind, applied, m)
		}
		h, err := checkStaged(&cfg, cfg.FS.PathJoin(cfg.StagingDir, strconv.FormatUint(uint64(cfg.ID), 10), m.Staged), true)
		if err == nil && h.Applied.Index != m.Applied {
			err = fmt.Errorf("%w: %v", ErrSnapshot, &h)
		}
		if err != nil {
			return fmt.Errorf("%w: %w (%v)", ErrStaged, err, m)
		}
		applied = m.Applied
	}
	if m.Staged != "" && part.Last < m.Index {
		return nil // the log will go when the snapshot is installed
	}
	if applied == 1 && part.Last == 0 && m.Index == 0 {
		return nil // the log of an heir has yet to begin; see beget
	}
	return checkEnds(part.First, part.Last, applied, m)
}

// recover brings the files of the replica into line, and goes on from its state if the log has lost its end.
func (s *stillReplica) recover() error {
	cfg := s.snapshots.cfg
	if err := s.snapshots.recover(cfg.Log); !errors.Is(err, ErrLogBehind) {
		return err
	}
	if err := ResumeAtState(*cfg); err != nil {
		return err
	}
	return s.snapshots.recover(cfg.Log)
}

// Force makes this node the only voter of a shard whose majority is lost for good.
// Everything in its log becomes committed, acknowledged or not. The replica must not run.
// Afterwards the shard begins with a snapshot, and the effects of the whole log are in
// the state.
//
// change, if not nil, may change the state last of all. A Force that was cut short is
// repeated, so change may run twice and must not mind.
func Force(config Config, change func(*pebble.Batch) error) (err error) {
	cfg := config.offline()
	fail := func(err error) error { return fmt.Errorf("shard %d: force: %w", cfg.ID, err) }
	s := newStillReplica(&cfg)
	if err := s.recover(); err != nil {
		return err
	}
	term, last, err := s.replay(cfg.Log)
	if err != nil {
		return fail(err)
	}
	m, marked, err := cfg.Log.Marker()
	if err != nil {
		return fail(err)
	}
	if marked && m.Index > last {
		term, last = m.Term, m.Index
	}
	if last == 0 {
		return fail(errors.New("the replica has neither records nor a snapshot"))
	}
	b := cfg.State.NewBatch()
	defer b.Close()
	if change != nil {
		if err := change(b); err != nil {
			return fail(err)
		}
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		return fail(err)
	}
	// The flush covers the records that were applied above, too.
	if err := cfg.flush(); err != nil {
		return fail(err)
	}
	id, applied := raft.ServerID(cfg.NodeID), s.applier.now.Index
	if end := s.over.Load(); end != nil { // a start begins there, whatever records have followed
		applied = end.Index
	}
	if err := cfg.Log.PutMarker(raftlog.Marker{
		Index: last, Term: term, Applied: applied, ConfigurationIndex: last, Version: int(raft.SnapshotVersionMax),
		Configuration: raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: id, Address: raft.ServerAddress(id)}}},
	}); err != nil {
		return fail(err)
	}
	if err := cfg.Log.Set([]byte(witness.ConflictKey), nil); err != nil { // the operator has chosen this side
		return fail(err)
	}
	// Other replicas must not be served a log that lacks records which the state has.
	return cfg.Log.ResetLog()
}

// ForceEnd takes a replica that does not run to the end of its log, for a shard that was split before slot at into heir
// and heir + 1. If the log lacks its last record, ForceEnd adds one, and the heirs lack whatever else it lacks. Afterwards
// the states of the heirs are on disk. It may be repeated.
func ForceEnd(config Config, at uint16, heir uint32) error {
	cfg := config.offline()
	s := newStillReplica(&cfg)
	if err := s.recover(); err != nil {
		return err
	}
	term, last, err := s.replay(cfg.Log)
	if err == nil && s.over.Load() == nil {
		err = s.appendEnd(term, last, endCommand(at, heir))
	}
	if err == nil && s.over.Load() == nil {
		err = fmt.Errorf("it cannot be split at slot %d", at)
	}
	if err != nil {
		return fmt.Errorf("shard %d: end the log: %w", cfg.ID, err)
	}
	return cfg.flush()
}

// appendEnd adds the last record to a log that ends at term and last, or is empty, and applies it.
func (s *stillReplica) appendEnd(term, last uint64, cmds [][][]byte) error {
	m, _, err := s.cfg.Log.Marker()
	if err != nil {
		return err
	}
	l := &raft.Log{Type: raft.LogCommand, Term: max(term, m.Term), Index: max(last, m.Index, s.applier.now.Index) + 1}
	header := format.AppendHeader(nil, format.Record{Term: l.Term, Level: s.cfg.Level()}, 1)
	l.Data = format.AppendCall(header, format.CallOf(&call.Call{Kind: call.Admin, Cmds: cmds}))
	if err := s.cfg.Log.StoreLog(l); err != nil {
		return err
	}
	_, _, err = s.replay(s.cfg.Log)
	return err
}

// replay applies the whole log. It returns the term and index of the last record, or
// zeros if there is none.
func (s *stillReplica) replay(log LogStore) (term, last uint64, err error) {
	if last, err = log.LastIndex(); err != nil || last == 0 {
		return 0, 0, err
	}
	for i := s.applier.now.Index + 1; i <= last; i++ {
		l := new(raft.Log)
		switch err := log.GetLog(i, l); {
		case errors.Is(err, raft.ErrLogNotFound) && s.covered(i):
			continue // the marker's index covers records that never reach the state machine
		case err != nil:
			return 0, 0, fmt.Errorf("record %d of %d: %w", i, last, err)
		}
		if l.Type != raft.LogCommand && l.Type != raft.LogConfiguration {
			continue // a record of Raft's own, which the state machine never sees
		}
		s.applier.ApplyBatch([]*raft.Log{l})
		if s.applier.halted.Load() {
			return 0, 0, fmt.Errorf("%w at record %d: %w", errHalted, i, *s.haltErr.Load())
		}
	}
	var l raft.Log
	if err := log.GetLog(last, &l); err != nil {
		return 0, 0, err
	}
	return l.Term, last, nil
}

// covered reports whether the marker covers the record at index.
func (s *stillReplica) covered(index uint64) bool {
	m, ok, err := s.cfg.Log.Marker()
	return err == nil && ok && index <= m.Index
}

// Forget gives a replica up because another survivor has more records. It keeps the term
// that the shard has come to. The shard's new leader sends the replica everything.
func Forget(cfg Config) error {
	term, err := cfg.Log.GetUint64(termKey)
	if err != nil && !errors.Is(err, raftlog.ErrNotFound) {
		return fmt.Errorf("shard %d: forget: %w", cfg.ID, err)
	}
	if err := Destroy(cfg); err != nil {
		return err
	}
	return cfg.Log.SetUint64(termKey, max(term, 1))
}
