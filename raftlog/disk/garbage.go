package disk

import (
	"bytes"
	"cmp"
	"slices"
)

const (
	// maxCost is the number of bytes that may be written to free one byte.
	maxCost = 4
	// maxSettledCost replaces maxCost for a blob file that has lost no value for a while. While its values are being
	// deleted, it is cheaper to wait for more of them to go.
	maxSettledCost = 19
	// minDeadBytes is the least garbage for which a span is compacted.
	minDeadBytes = 1 << 20
	// minBlobGarbage is the least garbage for which blob files are rewritten. It is half of a blob file, so that a capped
	// stream does not have its oldest file rewritten after each trim.
	minBlobGarbage = flushFileBytes / 2
	// maxSpans bounds the compactions of a round. The spans with the most garbage go first.
	maxSpans = 32
)

// garbage is an estimate of the bytes in a span that tombstones have deleted, and that tables still hold or refer to.
type garbage struct {
	span
	bytes uint64
}

// worthCompacting returns the spans in which a compaction frees enough of dead for its cost.
//
// A compaction rewrites whole tables. So the garbage is added up by cells: a cell is a table of the lowest level with the
// gap after it. Adjacent cells with enough garbage form one span, because they share the tables above them.
func (l *layout) worthCompacting(dead []garbage) []span {
	if len(dead) == 0 {
		return nil
	}
	bottom := l.levels[len(l.levels)-1]
	if bottom[0].level == 0 { // its tables overlap, so that there is one cell
		bottom = []table{{}}
	}
	cells := make([]garbage, len(bottom))
	for _, g := range dead {
		i, found := slices.BinarySearchFunc(bottom, g.lo, func(t table, key []byte) int { return bytes.Compare(t.lo, key) })
		if !found {
			i = max(i-1, 0)
		}
		cells[i] = garbage{cells[i].join(g.span), cells[i].bytes + g.bytes}
	}
	var runs []garbage
	previous := -2
	for i, c := range cells {
		if c.bytes == 0 || c.bytes*maxCost < bottom[i].fileBytes {
			continue
		}
		if i != previous+1 {
			runs = append(runs, garbage{})
		}
		last := &runs[len(runs)-1]
		*last, previous = garbage{last.join(c.span), last.bytes + c.bytes}, i
	}
	slices.SortFunc(runs, func(a, b garbage) int { return cmp.Compare(b.bytes, a.bytes) })
	var spans []span
	for _, r := range runs {
		if len(spans) < maxSpans && r.bytes >= minDeadBytes && r.bytes*maxCost >= l.compactionBytes(r.span) {
			spans = append(spans, r.span)
		}
	}
	return spans
}

// compactionBytes returns about the bytes that a compaction of s rewrites: in each level, the tables that overlap s or
// the tables that come down from the level above. Separated values stay where they are.
func (l *layout) compactionBytes(s span) (sum uint64) {
	above := s
	for _, level := range l.levels {
		for _, t := range overlapping(level, above) {
			sum += t.fileBytes
		}
		above = s
		for _, t := range overlapping(level, s) {
			above = above.join(t.span)
		}
	}
	return sum
}

// excised returns the first key of each virtual table that refers to blob files. Such a table keeps the values of its
// whole file alive until it is compacted, although Pebble counts those outside the table as garbage.
func (l *layout) excised() (spans []span) {
	for _, level := range l.levels {
		for i := range level {
			if t := &level[i]; t.virtual && t.blobBytes > 0 {
				spans = append(spans, spanOf(t.lo))
			}
		}
	}
	return spans
}

// worthRewriting returns the number of blob files to rewrite. Pebble takes those with the largest share of garbage
// first, so that the number includes all that are ahead of one whose rewrite is worth its cost.
func (l *layout) worthRewriting(settled func(blobFile) bool) (files int64) {
	share := func(b blobFile) float64 { return float64(b.liveBytes) / float64(b.valueBytes) }
	var sum uint64
	for i, b := range slices.SortedFunc(slices.Values(l.blobs), func(a, b blobFile) int { return cmp.Compare(share(a), share(b)) }) {
		dead := b.valueBytes - b.liveBytes
		if dead*maxCost >= b.liveBytes || dead*maxSettledCost >= b.liveBytes && settled(b) {
			files, sum = int64(i+1), sum+dead
		}
	}
	if sum < minBlobGarbage {
		return 0
	}
	return files
}
