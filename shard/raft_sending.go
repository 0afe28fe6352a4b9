package shard

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
)

// errPaused ends a snapshot for a new replica: see Config.MovesPaused.
var errPaused error = pausedError{}

type pausedError struct{}

func (pausedError) Error() string { return "shard: moves are paused" }

// Known implements knownError, because an operator has asked for the pause.
func (pausedError) Known() bool { return true }

// errCrowds ends a snapshot whose view keeps files on a disk that is nearly full. The next one has a new view.
var errCrowds = errors.New("shard: the disk is nearly full, and needs the files that the snapshot keeps")

// rateWindow is the time over which the rate of a snapshot is measured.
const rateWindow = 2 * time.Second

// progressBoard shows how far the snapshots are that a replica sends.
type progressBoard struct {
	mu sync.Mutex
	to map[string]call.SnapshotProgress // by receiving node; guarded by mu
}

func (b *progressBoard) set(node string, p call.SnapshotProgress) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.to == nil {
		b.to = make(map[string]call.SnapshotProgress)
	}
	b.to[node] = p
}

func (b *progressBoard) remove(node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.to, node)
}

func (b *progressBoard) all() map[string]call.SnapshotProgress {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.to)
}

// Sending returns how far the snapshots are that this replica sends, by the ID of the receiving node.
func (s *Shard) Sending() map[string]call.SnapshotProgress { return s.report.snapshots.board.all() }

// offer is a snapshot that Raft means to send. It has no content: the endpoint takes the state at the last moment, and
// describes it in meta. When the receiver has the snapshot, Raft reads its index from there.
type offer struct {
	store *snapshotStore
	meta  *raft.SnapshotMeta
}

func (*offer) Read([]byte) (int, error) { return 0, errNothing }
func (*offer) Close() error             { return nil }

// sending is an offer on its way to a node. It shows its progress, and fails when moves are paused. The transport reads
// it only after the receiver has accepted the request, so a refusal costs nothing.
type sending struct {
	*offer
	node      string
	term      uint64
	streamed  bool // the node takes a snapshot whose size is unknown
	setbacks  *setbacks
	export    *export
	measuring time.Duration // that the export has taken before the request; 0 if it is streamed

	progress   call.SnapshotProgress
	window     time.Time // when the present measurement of the rate began
	sentBefore int64     // bytes sent before window
}

// paused reports whether the snapshot has to wait. A voter never waits, because the shard may need it for a majority.
func (s *sending) paused() bool {
	return s.store.cfg.MovesPaused() && !s.store.configs.last().votes(s.node)
}

// send waits until a slot for sending is free, describes the state in args, and calls transmit.
func (s *sending) send(args *raft.InstallSnapshotRequest, transmit func() (installed bool, err error)) (err error) {
	store := s.store
	select {
	case store.cfg.SnapshotSlots <- struct{}{}:
	case <-store.ctx.Done():
		return raft.ErrRaftShutdown
	}
	defer func() { <-store.cfg.SnapshotSlots }()
	if s.paused() {
		return errPaused
	}
	installed := false
	endCopy := store.needs.beginCopy(s.node, store.gate.index.Load())
	defer func() { endCopy(installed) }()
	if s.export, err = newExport(store.ctx, store.shared); err != nil {
		return fmt.Errorf("shard %d: %w", store.cfg.ID, err)
	}
	store.sending.Add(1)
	defer func() {
		err = errors.Join(err, s.export.Close())
		store.board.remove(s.node)
		store.sending.Add(-1)
	}()
	if err := s.describe(args); err != nil {
		return fmt.Errorf("shard %d: %w", store.cfg.ID, err)
	}
	installed, err = transmit()
	if errors.Is(err, errPaused) {
		s.setbacks.forget(s.term, s.node)
	}
	s.setbacks.noteRefusal(s.term, s.node, err, s.progress.SentBytes-s.export.bytes)
	return err
}

// describe fills args in. The snapshot is sent as of the state's applied index, although the marker's index is lower:
// then the receiver's log begins exactly after the last record that its state has applied.
func (s *sending) describe(args *raft.InstallSnapshotRequest) error {
	at := s.export.header.Applied
	conf, ok := s.store.configs.at(at.Index)
	if !ok {
		return fmt.Errorf("the configuration at index %d is unknown", at.Index)
	}
	size := s.export.bytes + s.setbacks.underestimate(s.term, s.node)
	if !s.streamed {
		s.store.board.set(s.node, s.progress)
		began := time.Now()
		if err := s.export.measure(); err != nil {
			return err
		}
		s.measuring = time.Since(began)
		size = s.export.bytes
	}
	s.meta.Index, s.meta.Term, s.meta.Size = at.Index, at.Term, size
	s.meta.Configuration, s.meta.ConfigurationIndex = conf.Configuration, conf.index
	args.LastLogIndex, args.LastLogTerm, args.Size = at.Index, at.Term, size
	args.Configuration, args.ConfigurationIndex = raft.EncodeConfiguration(conf.Configuration), conf.index
	return nil
}

// Streamed tells the transport that the size in the request is an estimate, and that the snapshot ends where Read says.
func (s *sending) Streamed() bool { return s.streamed }

// Read implements io.Reader.
func (s *sending) Read(b []byte) (int, error) {
	if s.paused() {
		return 0, errPaused
	}
	p, now := &s.progress, time.Now()
	if s.window.IsZero() {
		s.window, p.TotalBytes = now, s.meta.Size
		s.setbacks.noteCopy(s.term, s.node)
		s.store.cfg.Logger.Info("sending a snapshot", "shard", s.store.cfg.ID, "index", s.meta.Index, "bytes", s.meta.Size)
	} else if took := now.Sub(s.window); took >= rateWindow {
		p.Rate = float64(p.SentBytes-s.sentBefore) / took.Seconds()
		s.window, s.sentBefore = now, p.SentBytes
		if s.export.crowds() {
			return 0, errCrowds
		}
	}
	n, err := s.export.Read(b)
	p.SentBytes += int64(n)
	if errors.Is(err, io.EOF) {
		p.TotalBytes = p.SentBytes
	} else if s.streamed {
		p.TotalBytes = max(p.TotalBytes, p.SentBytes+1)
	}
	s.store.board.set(s.node, *p)
	return n, err
}
