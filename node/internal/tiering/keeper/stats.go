package keeper

import (
	"cmp"
	"errors"
	"sync"
	"time"
)

// Stats describes the work of one node's keeper since its start.
type Stats struct {
	// Unreachable says why the last read of the marker has failed, and is nil otherwise. UnreachableSince is the time
	// of the first failure in a row.
	Unreachable      error
	UnreachableSince time.Time

	Uploads        uint64 // committed segments, rewritten ones included
	Rewrites       uint64
	UploadedBytes  uint64 // before any encryption
	UploadFailures uint64
	Deleted        uint64 // objects from the garbage list
	DeletedBytes   uint64
	DeleteFailures uint64 // collections that failed to delete some garbage

	Waiting int // streams whose upload runs, or waits for its turn
	// Braked counts the lagging streams, if a writer of one was slowed or refused within the last minute.
	Braked int
	// Held and Foreign count the garbage past its grace that the last collection has spared in the shards that this node
	// leads: because of a hold, or because its cluster is not adopted.
	Held, Foreign int
	// LastError is that of the last upload or collection that failed. A success of the same kind clears it.
	LastError string
	// Undeletable says why garbage stays, once a bucket that is reachable has failed two collections of a shard in a row.
	Undeletable error
	// HarmfulRules describes the lifecycle rules that delete or archive segments, holds or the marker.
	HarmfulRules []string
}

// refusal describes the last collections of a shard, which the bucket has failed.
type refusal struct {
	err   error // of the last one
	inRow int
}

// spared counts the garbage that a collection has left in the bucket.
type spared struct{ held, foreign int }

// stats is the changing part of Stats.
type stats struct {
	mu                    sync.Mutex // guards all fields
	counts                Stats
	markerRead            bool // whether the last read of the marker succeeded
	uploadErr, collectErr error
	brakedAt              time.Time // when a write was last slowed or refused
	spared                map[*term]spared
	refusals              map[*term]refusal
}

// noteCollection records the result of a collection in the shard of t.
func (s *stats) noteCollection(t *term, left spared, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.collectErr = err; err == nil {
		s.spared[t] = left
		delete(s.refusals, t)
		return
	}
	s.counts.DeleteFailures++
	if _, ofBucket := errors.AsType[bucketError](err); ofBucket && s.markerRead {
		s.spared[t], s.refusals[t] = left, refusal{err, s.refusals[t].inRow + 1}
	}
}

// Stats returns the present counts.
func (k *Keeper) Stats() Stats {
	s := &k.stats
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.counts
	out.Waiting = k.queue.size()
	if time.Since(s.brakedAt) < time.Minute {
		out.Braked = k.lags.count()
	}
	for _, n := range s.spared {
		out.Held, out.Foreign = out.Held+n.held, out.Foreign+n.foreign
	}
	for _, r := range s.refusals {
		if r.inRow > 1 {
			out.Undeletable = r.err
		}
	}
	if err := cmp.Or(s.uploadErr, s.collectErr, out.Undeletable); err != nil {
		out.LastError = err.Error()
	}
	return out
}

func (s *stats) update(change func(*stats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
}

func (s *stats) reachable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.markerRead
}

// away reports whether the last read of the marker has failed. Before the first one, the bucket is neither away nor reachable.
func (s *stats) away() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts.Unreachable != nil
}

// setUnreachable records the result of a read of the marker, and reports whether the read before had failed.
func (s *stats) setUnreachable(err error) (wasAway bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasAway = s.counts.Unreachable != nil
	s.counts.Unreachable, s.markerRead = err, err == nil
	if err == nil {
		s.counts.UnreachableSince = time.Time{}
	} else if !wasAway {
		s.counts.UnreachableSince = time.Now()
		clear(s.refusals) // the outage explains them
	}
	return wasAway
}
