package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// Redis has no lag for a group while an entry ahead of it is deleted (group_progress.go). A stream that deletes entries by itself
// would hardly ever have one, and an autoscaler would see no backlog. So the entries ahead of its groups are counted.

const (
	// lagRecords bounds the entries and chunks that are read to count one lag.
	lagRecords = 11_000
	// lagsRecords bounds them for all groups in a reply.
	lagsRecords = 50_000
)

// countsLags reports whether h deletes entries by itself, or has done so; see noteGaps. The source of a mirror may have done so.
func (h *Head) countsLags() bool {
	return h.policy != nil || h.compaction.field != "" || h.Origin.Epoch != 0
}

// hasGaps reports whether an entry was deleted behind the first one.
func (h *Head) hasGaps() bool { return h.tombstoneFrom(h.First) }

// noteGaps is called after h has deleted entries by itself. If they have left gaps, h gets a policy without rules, so that its
// lags are still counted when the last entry with a deadline is gone.
func (tx *Tx) noteGaps(h *Head) {
	if tx.Level >= level.Three && h.hasGaps() && !h.countsLags() {
		h.policy = &policy{}
		tx.dirty(h)
	}
}

// lagCounter counts the lags of the groups of a stream.
type lagCounter struct {
	tx   *Tx
	h    *Head
	left int // records that it may still read
}

// lagCounter returns a counter for the groups in one reply. It leaves a call half of its budget.
func (tx *Tx) lagCounter(h *Head) *lagCounter {
	return &lagCounter{tx: tx, h: h, left: min(lagsRecords, (tx.Budget-tx.Spent)/2)}
}

// progress returns entries-read and lag as XINFO answers them; either is null when it is not known.
func (c *lagCounter) progress(g *group) (read, lag resp.Value, err error) {
	if g.entriesRead != unknownRead {
		read = resp.Int(g.entriesRead)
	}
	if n, ok := g.lag(c.h); ok {
		return read, resp.Int(n), nil
	}
	if !c.h.countsLags() || c.tx.Batch != nil && c.tx.Level < level.Three { // in a record, the count takes units
		return read, lag, nil
	}
	before := c.left
	n, _, err := c.count(g)
	return read, resp.Int(n), keyspace.FirstError(err, c.tx.Step(before-c.left))
}

// count is countUnread with the parked entries.
func (c *lagCounter) count(g *group) (n int64, exact bool, err error) {
	n, exact, err = c.countUnread(g)
	return g.withParked(c.h, n), exact, err
}

// countUnread returns the number of entries after the position of g. It counts them one by one in the chunk of the position, and then
// chunk by chunk. If that takes too many records, exact is false and n is the length of the stream, which is never too little.
// If the position is inside an absent cold block, exact is false too, and all entries of that block count.
func (c *lagCounter) countUnread(g *group) (n int64, exact bool, err error) {
	tx, h := c.tx, c.h
	switch {
	case !g.delivered.Less(h.LastEntry):
		return 0, true, nil
	case g.delivered.Less(h.First):
		return int64(h.Length), true, nil
	case c.left <= 0:
		return int64(h.Length), false, nil
	}
	within, err := tx.chunkOf(h, g.delivered)
	if err != nil {
		return 0, false, err
	}
	end := max(c.left-lagRecords, 0)
	err = tx.walkEntries(h, g.delivered, within.Last, false, func(id ID, raw []byte) (bool, error) {
		if c.left -= 1 + len(raw)/keyspace.ReadUnit; id != g.delivered {
			n++
		}
		return c.left > end, nil
	})
	if exact = !tx.forgive(err); !exact {
		n, err = 0, nil
		if exact = !g.delivered.Less(within.Last); !exact {
			n = int64(within.Live)
		}
	}
	if err == nil && within.First != h.Tail.First {
		n += int64(h.Tail.Live)
		lo, hi := tx.bounds(h, kindChunk, within.First, h.Tail.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			next, err := decodeChunk(idOfKey(key), value)
			if next.First != within.First && next.First != h.Tail.First {
				n += int64(next.Live)
			}
			c.left--
			return c.left > end, err
		})
	}
	if c.left <= end {
		return int64(h.Length), false, err
	}
	return n, exact, err
}
