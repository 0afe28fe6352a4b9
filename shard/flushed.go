package shard

import (
	"bytes"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
	"millrace/shard/internal/format"
)

// The state has no write-ahead log. Pebble flushes whole batches in the order of their commits, so a crash leaves
// the state after some record, and the log has the records from there on:
//
//	log   first ──── marker ──── flushed ──── applied ──── last
//	                             └─ applied again after a crash ─┘
//
// This file keeps the marker at or below the flushed index, and keeps readers from a state that is still on its
// way back to where it was.

// flushPoll is the time between two looks at the flushed index while a marker waits for it.
const flushPoll = 25 * time.Millisecond

// flush returns once everything that was committed to the state is on disk.
func (c *Config) flush() error {
	if c.Flusher == nil { // a replica that does not run
		return c.State.Flush()
	}
	return c.Flusher.Flush()
}

// flushedIndex returns the applied index that a crash would leave now.
func (sh *shared) flushedIndex() (index uint64, err error) {
	it, err := sh.cfg.State.NewIter(&pebble.IterOptions{
		LowerBound: sh.appliedKey, UpperBound: append(bytes.Clone(sh.appliedKey), 0), OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if !it.First() {
		return 0, nil
	}
	v, err := it.ValueAndErr()
	if err != nil {
		return 0, err
	}
	at, err := format.DecodePosition(v)
	if err != nil || at.Shard != sh.cfg.ID { // after a split the key is an heir's
		return 0, err
	}
	return at.Index, nil
}

// awaitFlush returns once the state is on disk up to index, which is applied. Under load a memtable fills soon, so
// it first waits for the flush that Pebble makes anyway. It forces one after Timing.FlushWait, when the log has grown
// by its bound once more, when the disk is nearly full, when a vacuum waits, and when the Raft instance ends.
func (s *snapshotStore) awaitFlush(index uint64) error {
	poll := time.NewTicker(flushPoll)
	defer poll.Stop()
	until := s.watch.now() + int64(s.cfg.Timing.FlushWait)
	records, size := s.log.size()
	for {
		flushed, err := s.flushedIndex()
		if err != nil || flushed >= index {
			return err
		}
		r, b := s.log.size()
		vacuumWaits := s.orders.shedBefore.Load() > flushed
		if vacuumWaits || s.watch.now() >= until || r >= records+s.cfg.Limits.LogRecords || b >= size+s.cfg.Limits.LogBytes || s.cfg.Scarce() {
			return s.forceFlush(poll.C)
		}
		select {
		case <-poll.C:
		case <-s.ctx.Done():
			return s.forceFlush(poll.C)
		}
	}
}

// forceFlush flushes the state. On a full disk that takes until there is room, so meanwhile it frees the part of
// the log that needs no flush. It gives up shutdownPatience after the Raft instance has begun to end.
func (s *snapshotStore) forceFlush(poll <-chan time.Time) error {
	done, wait := s.cfg.Flusher.Start()
	stop := s.ctx.Done()
	var giveUp <-chan time.Time
	for {
		select {
		case <-done:
			return wait()
		case <-stop:
			stop, giveUp = nil, time.After(shutdownPatience)
		case <-giveUp:
			return raft.ErrRaftShutdown
		case <-poll:
			if !s.cfg.Scarce() {
				continue
			}
			if err := s.truncateToMarker(); err != nil {
				return err
			}
		}
	}
}

// truncateToMarker deletes the records that the present marker covers and that were kept for other replicas.
func (s *snapshotStore) truncateToMarker() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, ok, err := s.log.Marker()
	if err != nil || !ok || m.Staged != "" {
		return err
	}
	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.log.LastIndex()
	if err != nil || last < first+minTrailing || m.Index < first {
		return err
	}
	return s.log.DeleteRange(first, min(m.Index, last-minTrailing))
}

// noteLogEnd holds stale reads back until the state is as far as it may have been before this start. How far that
// was is not on disk. But a replica applies only records that are on its disk, so the end of its log bounds it.
func (sh *shared) noteLogEnd() error {
	last, err := sh.cfg.Log.LastIndex()
	if err != nil || last == 0 || mutant.ReadsGoBack {
		return err
	}
	var l raft.Log
	if err := sh.cfg.Log.GetLog(last, &l); err != nil {
		return err
	}
	sh.replayTo.Store(&format.Position{Index: l.Index, Term: l.Term})
	return nil
}

// reached lets stale reads in once the state is at that end, or has left its slots to heirs. The last records
// may never be committed. Then a record of a later term takes their place, and it follows all that were.
func (sh *shared) reached(at format.Position) {
	sh.epochs.reached(at)
	if end := sh.replayTo.Load(); end != nil && (at.Index >= end.Index || at.Term > end.Term || sh.over.Load() != nil) {
		sh.replayTo.Store(nil)
	}
}
