package keeper

import (
	"cmp"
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
	DeleteFailures uint64 // collections that ended early

	Waiting int // streams whose upload runs, or waits for its turn
	// Held and Foreign count the garbage past its grace that the last collection has spared in the shards that this node
	// leads: because of a hold, or because its cluster is not adopted.
	Held, Foreign int
	// LastError is that of the last upload or collection that failed. A success of the same kind clears it.
	LastError string
}

// spared counts the garbage that a collection has left in the bucket.
type spared struct{ held, foreign int }

// stats is the changing part of Stats.
type stats struct {
	mu                    sync.Mutex // guards all fields
	counts                Stats
	markerRead            bool // whether the last read of the marker succeeded
	uploadErr, collectErr error
	spared                map[*term]spared
}

// Stats returns the present counts.
func (k *Keeper) Stats() Stats {
	s := &k.stats
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.counts
	out.Waiting = k.queue.size()
	for _, n := range s.spared {
		out.Held, out.Foreign = out.Held+n.held, out.Foreign+n.foreign
	}
	if err := cmp.Or(s.uploadErr, s.collectErr); err != nil {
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
	}
	return wasAway
}
