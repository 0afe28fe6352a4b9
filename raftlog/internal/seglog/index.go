package seglog

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// place is where the frame of a record lies.
type place struct {
	index        uint64
	segment      uint64
	offset, size uint32
}

// index has the places of the live records. It takes 24 bytes for each, and their number is bounded by the
// shards, which truncate their logs.
type index struct {
	mu     sync.RWMutex
	shards map[uint32][]place // by rising index, never empty; guarded by mu
	live   map[uint64]int64   // bytes of live frames, by segment; guarded by mu
}

// newIndex returns the index of places, which are in the order in which they were written.
func newIndex(places map[uint32][]place) *index {
	x := &index{shards: places, live: make(map[uint64]int64)}
	for shard, all := range places {
		slices.SortStableFunc(all, func(a, b place) int { return cmp.Compare(a.index, b.index) })
		kept := all[:0]
		for i, p := range all {
			if i+1 == len(all) || all[i+1].index != p.index {
				kept = append(kept, p)
				x.live[p.segment] += int64(p.size)
			}
		}
		places[shard] = kept
	}
	return x
}

func search(places []place, index uint64) (int, bool) {
	return slices.BinarySearchFunc(places, index, func(p place, index uint64) int { return cmp.Compare(p.index, index) })
}

// span returns the bounds of the places from index lo to hi, both included.
func span(places []place, lo, hi uint64) (from, to int) {
	from, _ = search(places, lo)
	to, found := search(places, hi)
	if found {
		to++
	}
	return from, max(from, to)
}

// put adds p, in place of an older record of its index.
func (x *index) put(shard uint32, p place) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.live[p.segment] += int64(p.size)
	places := x.shards[shard]
	if n := len(places); n == 0 || places[n-1].index < p.index {
		x.shards[shard] = append(places, p)
	} else if i, found := search(places, p.index); found {
		x.releaseLocked(places[i])
		places[i] = p
	} else {
		x.shards[shard] = slices.Insert(places, i, p)
	}
}

func (x *index) releaseLocked(p place) {
	if x.live[p.segment] -= int64(p.size); x.live[p.segment] == 0 {
		delete(x.live, p.segment)
	}
}

// remove removes the records from lo to hi, both included.
func (x *index) remove(shard uint32, lo, hi uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	places := x.shards[shard]
	from, to := span(places, lo, hi)
	for _, p := range places[from:to] {
		x.releaseLocked(p)
	}
	switch places = slices.Delete(places, from, to); {
	case len(places) == 0:
		delete(x.shards, shard)
	case len(places) < cap(places)/8:
		x.shards[shard] = slices.Clone(places)
	default:
		x.shards[shard] = places
	}
}

func (x *index) get(shard uint32, index uint64) (place, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	places := x.shards[shard]
	if i, found := search(places, index); found {
		return places[i], true
	}
	return place{}, false
}

// edges returns the first and the last index from lo to hi, or 0 and 0.
func (x *index) edges(shard uint32, lo, hi uint64) (first, last uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	places := x.shards[shard]
	if from, to := span(places, lo, hi); from < to {
		return places[from].index, places[to-1].index
	}
	return 0, 0
}

// shardList returns the shards that have records, in ascending order.
func (x *index) shardList() []uint32 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Sorted(maps.Keys(x.shards))
}

// liveBytes returns the bytes of live frames, by segment.
func (x *index) liveBytes() map[uint64]int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return maps.Clone(x.live)
}

// within returns the places of a shard that lie in one of the segments.
func (x *index) within(shard uint32, segments map[uint64]*segment) (found []place) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, p := range x.shards[shard] {
		if segments[p.segment] != nil {
			found = append(found, p)
		}
	}
	return found
}
