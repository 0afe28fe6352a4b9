package seglog

import (
	"maps"
	"slices"
	"sort"
	"sync"
)

// place is where the frame of a record lies.
type place struct {
	index        uint64
	segment      uint64
	offset, size uint32
}

// run stands for records of one shard that follow each other both in its log and among its frames in one segment.
type run struct {
	first, last uint64 // indexes
	segment     uint64
	skipped     uint64 // frames of the shard that lie before the run in the segment
	bytes       int64  // of its frames
}

func (r run) len() uint64 { return r.last - r.first + 1 }

// index finds the live records. A shard usually has one run in each segment, so that the memory of a log
// follows its segments and not its records: a log of 32 GiB takes 80 KiB for each shard.
type index struct {
	mu      sync.Mutex
	shards  map[uint32][]run // by rising index, never empty; guarded by mu, as all below
	live    map[uint64]int64 // bytes of live frames, by segment
	extents *extents
}

func newIndex(c *catalog) *index {
	return &index{shards: make(map[uint32][]run), live: make(map[uint64]int64), extents: newExtents(c.listing)}
}

// span returns the bounds of the runs with records from index lo to hi, both included.
func span(runs []run, lo, hi uint64) (from, to int) {
	from = sort.Search(len(runs), func(i int) bool { return runs[i].last >= lo })
	to = sort.Search(len(runs), func(i int) bool { return runs[i].first > hi })
	if lo > hi {
		return from, from
	}
	return from, to
}

// put adds p, in place of an older record of its index. put or skip must get all frames in the order of their writing.
func (x *index) put(shard uint32, p place) {
	x.mu.Lock()
	defer x.mu.Unlock()
	added := run{first: p.index, last: p.index, segment: p.segment, skipped: x.extents.add(shard, p), bytes: int64(p.size)}
	x.live[p.segment] += added.bytes
	at := x.removeLocked(shard, p.index, p.index)
	runs := x.shards[shard]
	if at > 0 && runs[at-1].continuesWith(added) {
		runs[at-1].last++
		runs[at-1].bytes += added.bytes
		return
	}
	x.shards[shard] = slices.Insert(runs, at, added)
}

func (r run) continuesWith(next run) bool {
	return r.segment == next.segment && r.last+1 == next.first && r.skipped+r.len() == next.skipped
}

// skip notes the frame of a deleted record.
func (x *index) skip(shard uint32, p place) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.extents.add(shard, p)
}

// remove removes the records from lo to hi, both included.
func (x *index) remove(shard uint32, lo, hi uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.removeLocked(shard, lo, hi)
}

// removeLocked is remove, and returns the number of runs before lo.
func (x *index) removeLocked(shard uint32, lo, hi uint64) (before int) {
	runs := x.shards[shard]
	from, to := span(runs, lo, hi)
	if from == to {
		return from
	}
	before = from
	var rests []run // of the first and the last run
	for _, r := range runs[from:to] {
		if r.first < lo {
			var head run
			head, r = x.splitLocked(shard, r, lo)
			rests = append(rests, head)
			before++
		}
		if r.last > hi {
			var tail run
			r, tail = x.splitLocked(shard, r, hi+1)
			rests = append(rests, tail)
		}
		if x.live[r.segment] -= r.bytes; x.live[r.segment] == 0 {
			delete(x.live, r.segment)
		}
	}
	if runs = slices.Replace(runs, from, to, rests...); len(runs) == 0 {
		delete(x.shards, shard)
	} else {
		x.shards[shard] = runs
	}
	return before
}

// splitLocked divides a run before the record at index.
func (x *index) splitLocked(shard uint32, r run, index uint64) (head, tail run) {
	head = run{first: r.first, last: index - 1, segment: r.segment, skipped: r.skipped}
	for _, e := range x.extentsLocked(shard, head) {
		head.bytes += int64(e.size)
	}
	return head, run{first: index, last: r.last, segment: r.segment, skipped: r.skipped + head.len(), bytes: r.bytes - head.bytes}
}

func (x *index) extentsLocked(shard uint32, r run) []extent {
	return x.extents.of(shard, r.segment)[r.skipped:][:r.len()]
}

func (x *index) get(shard uint32, index uint64) (place, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	runs := x.shards[shard]
	from, to := span(runs, index, index)
	if from == to {
		return place{}, false
	}
	r := runs[from]
	e := x.extentsLocked(shard, r)[index-r.first]
	return place{index: index, segment: r.segment, offset: e.offset, size: e.size}, true
}

// edges returns the first and the last index from lo to hi, or 0 and 0.
func (x *index) edges(shard uint32, lo, hi uint64) (first, last uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	runs := x.shards[shard]
	if from, to := span(runs, lo, hi); from < to {
		return max(lo, runs[from].first), min(hi, runs[to-1].last)
	}
	return 0, 0
}

// bytes returns about the size of the frames from lo to hi. It takes the records of a run to be equally large.
func (x *index) bytes(shard uint32, lo, hi uint64) (sum int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	runs := x.shards[shard]
	from, to := span(runs, lo, hi)
	for _, r := range runs[from:to] {
		records := min(hi, r.last) - max(lo, r.first) + 1
		sum += r.bytes * int64(records) / int64(r.len())
	}
	return sum
}

// shardList returns the shards that have records, in ascending order.
func (x *index) shardList() []uint32 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Sorted(maps.Keys(x.shards))
}

// liveBytes returns the bytes of live frames, by segment.
func (x *index) liveBytes() map[uint64]int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return maps.Clone(x.live)
}

// within returns the places of a shard that lie in one of the segments.
func (x *index) within(shard uint32, segments map[uint64]*segment) (found []place) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range x.shards[shard] {
		if segments[r.segment] == nil {
			continue
		}
		for i, e := range x.extentsLocked(shard, r) {
			found = append(found, place{index: r.first + uint64(i), segment: r.segment, offset: e.offset, size: e.size})
		}
	}
	return found
}
