package tier

import (
	"cmp"
	"slices"

	"millrace/internal/format/cold"
)

const (
	// runBytes is the size, before compression, at which a request takes no further block.
	runBytes = 1 << 20
	// maxAheadBlocks bounds the blocks that one plan looks at. The rest is left to a later one.
	maxAheadBlocks = 256
)

// planRuns groups the blocks that a reader lacks into requests, in the order of refs, which may go forwards or backwards.
// Each run has adjacent blocks of one segment, by their offsets.
//
// The window of a sequential reader moves by one block at a time, which would cost one request for each. So a short run at
// the end waits for more blocks, as long as the reader has two runs' worth of blocks before it.
func planRuns(refs []cold.Ref, has func(cold.Ref) bool) (runs [][]cold.Ref) {
	var run []cold.Ref
	var bytes, before int64 // in run, and in all blocks so far
	end := func() {
		if len(run) > 0 {
			slices.SortFunc(run, func(a, b cold.Ref) int { return cmp.Compare(a.Offset, b.Offset) })
			runs, run, bytes = append(runs, run), nil, 0
		}
	}
	refs = refs[:min(len(refs), maxAheadBlocks)]
	for i, ref := range refs {
		before += int64(ref.Plain)
		if has(ref) || slices.Contains(refs[:i], ref) {
			end()
			continue
		}
		if len(run) > 0 && !adjacent(run[len(run)-1], ref) {
			end()
		}
		if run, bytes = append(run, ref), bytes+int64(ref.Plain); bytes >= runBytes {
			end()
		}
	}
	if before-bytes < 2*runBytes {
		end()
	}
	return runs
}

func adjacent(a, b cold.Ref) bool {
	return a.Object == b.Object && (a.Offset+a.Size == b.Offset || b.Offset+b.Size == a.Offset)
}
