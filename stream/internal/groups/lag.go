package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Redis counts the entries that a group has read, and computes its lag from this number. A
// deleted entry ahead of the group makes both unknown. The rules here are those of redis
// src/t_stream.c: streamRangeHasTombstones, streamEstimateDistanceFromFirstEverEntry and
// streamReplyWithCGLag.
//
// Redis has no lag for a group while an entry ahead of it is deleted. A stream that deletes entries by itself
// would hardly ever have one, and an autoscaler would see no backlog. So the entries ahead of its groups are counted.

// LagRecords bounds the entries and chunks that are read to count one lag.
const LagRecords = 11_000

// lagsRecords bounds the records that are read for the lags of all groups in a reply.
const lagsRecords = 50_000

// LagCounter counts the lags of the groups of a stream.
type LagCounter struct {
	Tx   *store.Tx
	H    *store.Head
	Left int // records that it may still read
}

// newLagCounter returns a counter for the groups in one reply. It leaves a call half of its budget.
func newLagCounter(tx *store.Tx, h *store.Head) *LagCounter {
	return &LagCounter{Tx: tx, H: h, Left: min(lagsRecords, (tx.Budget-tx.Spent)/2)}
}

// Progress returns entries-read and lag as XINFO answers them; either is null when it is not known.
func (c *LagCounter) Progress(g *store.Group) (read, lag resp.Value, err error) {
	if g.EntriesRead != protocol.UnknownRead {
		read = resp.Int(g.EntriesRead)
	}
	if n, ok := g.Lag(c.H); ok {
		return read, resp.Int(n), nil
	}
	if !c.applies() {
		return read, lag, nil
	}
	before := c.Left
	n, exact, err := c.Count(g)
	if exact || c.H.CountsLags() {
		lag = resp.Int(n)
	}
	return read, lag, keyspace.FirstError(err, c.Tx.Step(before-c.Left))
}

// applies reports whether an unknown lag is counted. In a partition it is, because a group that was placed at an ID learns its
// entries-read only when it reads the last entry there, and one idle partition would hide the lag of the whole stream.
func (c *LagCounter) applies() bool {
	inRead := c.Tx.Batch == nil // in a record, the count takes units
	if c.H.CountsLags() {
		return inRead || c.Tx.Level >= level.LagInRecords
	}
	return c.H.IsPartition() && (inRead || c.Tx.Level >= level.PartitionLagInRecords)
}

// Count returns the number of unread and parked entries of g. If exact is false, n is too high rather than too low.
func (c *LagCounter) Count(g *store.Group) (n int64, exact bool, err error) {
	n, exact, err = c.countUnread(g)
	return g.WithParked(c.H, n), exact, err
}

// countUnread returns the number of entries after the position of g. It counts them one by one in the chunk of the position, and then
// chunk by chunk. If that takes too many records, exact is false and n is the length of the stream, which is never too little.
// If the position is inside an absent cold block, exact is false too, and all entries of that block count.
func (c *LagCounter) countUnread(g *store.Group) (n int64, exact bool, err error) {
	tx, h := c.Tx, c.H
	switch {
	case !g.Delivered.Less(h.LastEntry):
		return 0, true, nil
	case g.Delivered.Less(h.First):
		return int64(h.Length), true, nil
	case c.Left <= 0:
		return int64(h.Length), false, nil
	}
	within, err := tx.ChunkOf(h, g.Delivered)
	if err != nil {
		return 0, false, err
	}
	end := max(c.Left-LagRecords, 0)
	err = tx.WalkEntries(h, g.Delivered, within.Last, false, func(id streamid.ID, raw []byte) (bool, error) {
		if c.Left -= 1 + len(raw)/keyspace.ReadUnit; id != g.Delivered {
			n++
		}
		return c.Left > end, nil
	})
	if exact = !tx.Forgive(err); !exact {
		n, err = 0, nil
		if exact = !g.Delivered.Less(within.Last); !exact {
			n = int64(within.Live)
		}
	}
	if err == nil && within.First != h.Tail.First {
		n += int64(h.Tail.Live)
		lo, hi := tx.Bounds(h, store.KindChunk, within.First, h.Tail.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			next, err := store.DecodeChunk(store.IDOfKey(key), value)
			if next.First != within.First && next.First != h.Tail.First {
				n += int64(next.Live)
			}
			c.Left--
			return c.Left > end, err
		})
	}
	if c.Left <= end {
		return int64(h.Length), false, err
	}
	return n, exact, err
}

// CountFresh returns the number of new and ready entries of g. If that is not known, it counts all entries of h as new.
func CountFresh(g *store.Group, h *store.Head) int {
	fresh := g.ReadyParked(h)
	if g.Refilters() {
		fresh++
	}
	if (&StreamRead{H: h, G: g}).HasNew() {
		n, ok := g.Unread(h)
		if !ok {
			n = int64(h.Length)
		}
		fresh += int(max(n, 1))
	}
	return fresh
}
