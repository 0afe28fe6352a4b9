package shard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
	"millrace/raftlog"
	"millrace/shard/internal/format"
)

// stagedPrefix begins the ID of a snapshot that was received, to tell it from our own.
const stagedPrefix = "staged:"

// errMarker refuses a snapshot of our own, because a newer one is there or on its way in.
var errMarker = errors.New("shard: a newer snapshot is there")

// snapshots keeps the shard's snapshots. Taking one of our own copies nothing, because the
// data is in Pebble already: it waits until the state is flushed, and writes a marker with index, term and
// configuration into the log's database. Only when another replica needs the snapshot is the
// state read. A received snapshot lies in a staging directory, and the marker
// holds its name until it is installed.
type snapshots struct {
	*shared
	applier *applier
	dir     string // the shard's own below StagingDir; all of it is temporary, except the files that the marker names
	serial  atomic.Uint64

	mu sync.Mutex // held while the marker is changed

	installs atomic.Uint64 // snapshots received
	sending  atomic.Int64
	board    progressBoard
}

func newSnapshots(sh *shared, a *applier) *snapshots {
	dir := sh.cfg.FS.PathJoin(sh.cfg.StagingDir, strconv.FormatUint(uint64(sh.cfg.ID), 10))
	return &snapshots{shared: sh, applier: a, dir: dir}
}

// snapshotStore serves snapshots to one Raft instance. It implements raft.SnapshotStore.
type snapshotStore struct {
	*snapshots
	log   *watchedLog
	needs *retention
	ctx   context.Context // ends with the instance
}

// Snapshot implements raft.FSM: it notes the state's position.
func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	if a.halted.Load() {
		return nil, errHalted
	}
	if a.over.Load() != nil { // the state belongs to the heirs
		return nil, raft.ErrNothingNewToSnapshot
	}
	if err := a.cache.WriteBack(); err != nil { // the flush that Persist waits for has to cover the position
		return nil, err
	}
	return fsmSnapshot{applied: a.now.Index}, nil
}

// fsmSnapshot is a snapshot of our own being taken.
type fsmSnapshot struct{ applied uint64 }

// Persist implements raft.FSMSnapshot. Once it returns, Raft truncates the log.
func (s fsmSnapshot) Persist(rs raft.SnapshotSink) error {
	sink, ok := rs.(*sink)
	if !ok {
		return fmt.Errorf("shard: snapshot sink is a %T", rs)
	}
	return sink.store.mark(raftlog.Marker{
		Index: sink.index, Term: sink.term, Applied: s.applied,
		Configuration: sink.configuration, ConfigurationIndex: sink.configurationIndex,
		Version: sink.version,
	})
}

// Release implements raft.FSMSnapshot.
func (fsmSnapshot) Release() {}

// mark waits until the state is durable and then puts the marker. The order matters, because the
// log may be truncated up to the marker's index as soon as the marker is there.
func (s *snapshotStore) mark(m raftlog.Marker) error {
	if !mutant.TruncateBeforeSync {
		if err := s.awaitFlush(m.Applied); err != nil {
			return fmt.Errorf("shard %d: flush the state: %w", s.cfg.ID, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, ok, err := s.cfg.Log.Marker()
	if err != nil {
		return err
	}
	if ok && (old.Staged != "" || old.Index > m.Index) {
		return fmt.Errorf("%w: at %d, ours at %d", errMarker, old.Index, m.Index)
	}
	if err := s.cfg.Log.Set(epochsKey, s.epochs.all().Encode(m.Index)); err != nil {
		return err
	}
	if err := s.cfg.Log.PutMarker(m); err != nil {
		return err
	}
	s.configs.forgetBefore(m.Applied)
	return nil
}

func markerID(m raftlog.Marker) string { return fmt.Sprintf("marker:%d-%d", m.Term, m.Index) }

// List implements raft.SnapshotStore.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) {
	m, ok, err := s.cfg.Log.Marker()
	if err != nil || !ok {
		return nil, err
	}
	return []*raft.SnapshotMeta{{
		Version: raft.SnapshotVersion(m.Version), ID: markerID(m), Index: m.Index, Term: m.Term,
		Configuration: m.Configuration, ConfigurationIndex: m.ConfigurationIndex,
	}}, nil
}

// Create implements raft.SnapshotStore, for our own snapshots and for received ones. Only
// into a received one does Raft copy anything.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &sink{
		store: s, version: int(version), index: index, term: term,
		configuration: configuration.Clone(), configurationIndex: configurationIndex,
		name: fmt.Sprintf("recv-%d-%d-%d", term, index, s.serial.Add(1)),
	}, nil
}

// Open implements raft.SnapshotStore. Raft opens a snapshot that it has just received, to
// restore it, or our newest one, to send it to a replica that is too far behind.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if name, ok := strings.CutPrefix(id, stagedPrefix); ok {
		list, err := s.List()
		if err != nil || len(list) == 0 {
			return nil, nil, errors.Join(fmt.Errorf("shard %d: no marker for %s", s.cfg.ID, id), err)
		}
		// fsm.Restore reads the name, and finds the files by it.
		return list[0], io.NopCloser(strings.NewReader(name)), nil
	}
	o := &offer{store: s, meta: &raft.SnapshotMeta{Version: 1, ID: id}}
	return o.meta, o, nil
}

// sink takes a snapshot. For one of our own nothing is written, because Persist puts the
// marker. For a received one it takes the files.
type sink struct {
	store              *snapshotStore
	version            int
	index, term        uint64
	configuration      raft.Configuration
	configurationIndex uint64
	name               string
	received           bool                   // ReadFrom was called
	header             *format.SnapshotHeader // of the staged files, once they are complete
}

// ErrStaleSnapshot refuses a received snapshot that is not ahead of our own state.
var ErrStaleSnapshot = errors.New("shard: the snapshot is older than the state")

// ID implements raft.SnapshotSink.
func (s *sink) ID() string {
	if s.received {
		return stagedPrefix + s.name
	}
	return fmt.Sprintf("marker:%d-%d", s.term, s.index)
}

// Write implements raft.SnapshotSink. Raft fills a sink with io.Copy, which calls ReadFrom instead.
func (s *sink) Write([]byte) (int, error) { return 0, errors.ErrUnsupported }

// ReadFrom stages a received snapshot, on Raft's main goroutine.
func (s *sink) ReadFrom(r io.Reader) (int64, error) {
	s.received = true
	// Raft would set its applied index, and its configuration, back to the
	// snapshot's. But a log that has lost its end may need the snapshot to begin anew.
	_, short := s.store.epochs.end()
	needed := short && s.store.epochs.all().Last < s.index
	if at := s.store.gate.index.Load(); s.index <= at && !needed && !mutant.StaleSnapshots {
		return 0, fmt.Errorf("%w: snapshot at %d, applied %d", ErrStaleSnapshot, s.index, at)
	}
	counted := &io.LimitedReader{R: r, N: math.MaxInt64}
	var err error
	s.header, err = stageFiles(s.store.cfg, s.dir(), counted)
	if errors.Is(err, syscall.ENOSPC) {
		err = fmt.Errorf("%w for a copy of the shard: %w", ErrNoRoom, err)
	}
	return math.MaxInt64 - counted.N, err
}

func (s *sink) dir() string { return s.store.cfg.FS.PathJoin(s.store.dir, s.name) }

// Cancel implements raft.SnapshotSink. It removes all that was received.
func (s *sink) Cancel() error {
	if !s.received {
		return nil
	}
	return s.store.cfg.FS.RemoveAll(s.dir())
}

// Close implements raft.SnapshotSink. When it returns nil, a received snapshot is
// complete, checked and certain to be installed: by Raft in a moment, or at the next
// start.
func (s *sink) Close() error {
	if !s.received {
		return nil
	}
	var err error
	if at := s.header.Applied.Index; at != s.index {
		err = fmt.Errorf("%w: sent as of index %d, its state is of %d", ErrSnapshot, s.index, at)
	} else {
		err = s.store.stage(raftlog.Marker{
			Index: s.index, Term: s.term, Applied: at,
			Configuration: s.configuration, ConfigurationIndex: s.configurationIndex,
			Staged: s.name, StagedBytes: s.header.ContentBytes(), Version: s.version,
		})
	}
	if err != nil {
		return errors.Join(fmt.Errorf("shard %d: snapshot at %d: %w", s.store.cfg.ID, s.index, err), s.Cancel())
	}
	s.store.installs.Add(1)
	return nil
}

// stage puts the marker of a received snapshot. Files of an earlier one that was not
// installed go.
func (s *snapshots) stage(m raftlog.Marker) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, _, err := s.cfg.Log.Marker()
	if err != nil {
		return err
	}
	if err := s.cfg.Log.PutMarker(m); err != nil {
		return err
	}
	if old.Staged != "" {
		return s.cfg.FS.RemoveAll(s.cfg.FS.PathJoin(s.dir, old.Staged))
	}
	return nil
}
