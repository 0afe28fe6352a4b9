package shard

import (
	"maps"
	"sync"
	"time"

	"millrace/call"
)

// errPaused ends a snapshot for a new replica: see Config.MovesPaused.
var errPaused error = pausedError{}

type pausedError struct{}

func (pausedError) Error() string { return "shard: moves are paused" }

// Known implements knownError, because an operator has asked for the pause.
func (pausedError) Known() bool { return true }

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

// sending is an offer on its way to a node. It shows its progress, and fails when moves are paused.
type sending struct {
	offer *offer
	node  string

	progress   call.SnapshotProgress
	window     time.Time // when the present measurement of the rate began
	sentBefore int64     // bytes sent before window
}

// paused reports whether the snapshot has to wait. A voter never waits, because the shard may need it for a majority.
func (s *sending) paused() bool {
	return s.offer.store.cfg.MovesPaused() && !s.offer.store.configs.last().votes(s.node)
}

// begin shows that the state is exported, unless moves were paused while the snapshot waited for its turn.
func (s *sending) begin() error {
	if s.paused() {
		return errPaused
	}
	s.show()
	return nil
}

func (s *sending) show() { s.offer.store.board.set(s.node, s.progress) }
func (s *sending) end()  { s.offer.store.board.remove(s.node) }

// Read implements io.Reader.
func (s *sending) Read(b []byte) (int, error) {
	if s.paused() {
		return 0, errPaused
	}
	p, now := &s.progress, time.Now()
	if s.window.IsZero() {
		s.window, p.TotalBytes = now, s.offer.meta.Size
	} else if took := now.Sub(s.window); took >= rateWindow {
		p.Rate = float64(p.SentBytes-s.sentBefore) / took.Seconds()
		s.window, s.sentBefore = now, p.SentBytes
	}
	n, err := s.offer.Read(b)
	p.SentBytes += int64(n)
	s.show()
	return n, err
}
