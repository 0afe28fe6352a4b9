package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// Redis counts the entries that a group has read, and computes its lag from this number. A
// deleted entry ahead of the group makes both unknown. The rules here are those of redis
// src/t_stream.c: streamRangeHasTombstones, streamEstimateDistanceFromFirstEverEntry and
// streamReplyWithCGLag.

// unknownRead is the entries-read of a group when the number is not known.
const unknownRead = -1

// tombstoneFrom reports whether the greatest deleted ID is at or after id, and not before
// the first live entry. For example, after 2-0 of 1-0, 2-0 and 3-0 was deleted, the answer
// is true for 2-0 and false for 3-0. It is also true if a trim has passed spared entries and may have deleted some after id.
func (h *Head) tombstoneFrom(id ID) bool {
	if h.spared.count > 0 && h.spared.has(following(id)) {
		return true
	}
	if h.Length == 0 || h.MaxDeleted.IsZero() || h.MaxDeleted.Less(h.First) {
		return false
	}
	return !h.MaxDeleted.Less(id)
}

// readUpTo returns the number of entries that were ever added up to id, with id included,
// or unknownRead. The stream must not be empty.
func (h *Head) readUpTo(id ID) int64 {
	switch {
	case id == h.Last:
		return int64(h.Added)
	case h.tombstoneFrom(h.First) || h.First.Less(id):
		return unknownRead
	case id == h.First:
		return int64(h.Added-h.Length) + 1
	}
	return int64(h.Added - h.Length)
}

// readAtMost returns the number n of an ENTRIESREAD option, reduced to the number of
// entries ever added. As in Redis, that number may exceed the greatest int64.
func (h *Head) readAtMost(n int64) int64 {
	if n != unknownRead && uint64(n) > h.Added {
		return int64(h.Added)
	}
	return n
}

// advance moves the group g of h to the entry id, which is being delivered.
func (g *group) advance(h *Head, id ID) {
	if g.entriesRead != unknownRead && !g.delivered.Less(h.First) && !h.tombstoneFrom(g.delivered) {
		g.entriesRead++
	} else {
		g.entriesRead = h.readUpTo(id)
	}
	g.delivered = id
}

// lag returns the number of entries of h that g has not delivered, and whether it is known.
func (g *group) lag(h *Head) (int64, bool) {
	n, ok := g.unread(h)
	return g.withParked(h, n), ok
}

// unread is lag without the parked entries.
func (g *group) unread(h *Head) (int64, bool) {
	switch {
	case h.Length == 0:
		return 0, true
	case g.delivered.Less(h.First) && h.MaxDeleted.Less(h.First):
		return int64(h.Length), true
	case g.entriesRead != unknownRead && !h.tombstoneFrom(g.delivered):
		return int64(h.Added) - g.entriesRead, true
	}
	read := h.readUpTo(g.delivered)
	return int64(h.Added) - read, read != unknownRead
}

// Redis has no lag for a group while an entry ahead of it is deleted. A stream that deletes entries by itself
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
	if !c.applies() {
		return read, lag, nil
	}
	before := c.left
	n, exact, err := c.count(g)
	if exact || c.h.countsLags() {
		lag = resp.Int(n)
	}
	return read, lag, keyspace.FirstError(err, c.tx.Step(before-c.left))
}

// applies reports whether an unknown lag is counted. In a partition it is, because a group that was placed at an ID learns its
// entries-read only when it reads the last entry there, and one idle partition would hide the lag of the whole stream.
func (c *lagCounter) applies() bool {
	inRead := c.tx.Batch == nil // in a record, the count takes units
	if c.h.countsLags() {
		return inRead || c.tx.Level >= level.Three
	}
	return c.h.isPartition() && (inRead || c.tx.Level >= level.Four)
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
