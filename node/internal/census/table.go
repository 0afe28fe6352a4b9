package census

import (
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/format/changes"
	"millrace/stream/protocol"
)

// Totals cover all streams, groups and queues, also those without a row. The entries and the pending entries of a partition count
// in its own shard. All else of a partitioned stream counts in the shard of its root.
type Totals struct {
	Names           int64 // keys of all types
	Streams, Groups int64
	Queues          int64 // lists and sorted sets
	Entries         int64
	Pending         int64
	MaxLag          int64 // an unknown lag counts as all entries of its stream
	OldestPendingMS int64
	admin.Cold                // as Entries
	At              time.Time // when the count began; of a Sum, the oldest
	// SummedAt is At, unless streams were left out. Then it is the beginning of the walk from which their sums come.
	SummedAt time.Time
	// Partial says that some partitions did not answer, so that MaxLag and OldestPendingMS may be too low.
	Partial bool
}

// addStream adds a row to the sums of t.
func (t *Totals) addStream(s *streamRow) {
	t.Add(s.cold)
	if s.Partitions == 0 {
		t.Entries, t.Pending = t.Entries+s.Entries, t.Pending+s.Pending
	}
	if !s.partition {
		t.Streams, t.Groups = t.Streams+1, t.Groups+s.Groups
	}
}

// addChange adds a key that has come or gone to the sums of t. It knows nothing of pending entries, nor of a stream that has grown.
func (t *Totals) addChange(k *changes.Key) {
	now := k.Kind
	if k.Gone {
		now = changes.None
	}
	t.addKey(k.Was, -1)
	t.addKey(now, +1)
	sign := int64(0)
	if k.Was == changes.None && !k.Gone {
		sign = +1
	} else if k.Was == k.Kind && k.Gone {
		sign = -1
	}
	if k.Kind == changes.Stream || k.Kind == changes.Root {
		t.Groups += sign * int64(k.Groups)
	}
	if k.Kind == changes.Stream || k.Kind == changes.Partition {
		t.Entries += sign * int64(k.Length)
	}
}

func (t *Totals) addKey(kind changes.Kind, n int64) {
	switch kind {
	case changes.Stream, changes.Root:
		t.Streams += n
	case changes.List, changes.SortedSet:
		t.Queues += n
	case changes.None, changes.Partition:
	}
}

// Sum returns the totals of several tables.
func Sum(tables map[uint32]*Table) Totals {
	sum := Totals{At: time.Now(), SummedAt: time.Now()}
	for _, t := range tables {
		sum.Names += t.Names
		sum.Streams += t.Streams
		sum.Groups += t.Groups
		sum.Queues += t.Queues
		sum.Entries += t.Entries
		sum.Pending += t.Pending
		sum.Add(t.Cold)
		sum.Partial = sum.Partial || t.Partial
		sum.MaxLag, sum.OldestPendingMS = max(sum.MaxLag, t.MaxLag), max(sum.OldestPendingMS, t.OldestPendingMS)
		if t.At.Before(sum.At) {
			sum.At = t.At
		}
		if t.SummedAt.Before(sum.SummedAt) {
			sum.SummedAt = t.SummedAt
		}
	}
	return sum
}

// Table is one count of a shard. It never changes, and shares the rows that have not changed with the table before.
type Table struct {
	Totals
	shard   uint32
	streams map[admin.Text]*streamRow
	queues  map[admin.Text]*queueRow
	senders map[admin.Text]int   // for each stream of dead letters, the number of groups that use it
	leases  map[admin.Text]int64 // nil if unknown
	workers map[string]changes.Workers
	mirrors []protocol.Mirror

	rows struct{ streams, groups, queues int64 } // without partitions and emptied queues
}

// GroupKey names a group, or without a Name a stream.
type GroupKey struct{ Stream, Name admin.Text }

func (k GroupKey) bytes() int { return len(k.Stream) + len(k.Name) }

// sumRows sets all that follows from the rows of t at a time.
func (t *Table) sumRows(at time.Time) {
	for _, s := range t.streams {
		t.addStream(s)
		t.MaxLag, t.OldestPendingMS = max(t.MaxLag, s.Lag), max(t.OldestPendingMS, aged(s.OldestPendingMS, s.counted, at))
		t.Partial = t.Partial || s.Uncounted > 0
		t.rows.groups += int64(len(s.groups))
		if !s.partition {
			t.rows.streams++
		}
	}
	for _, q := range t.queues {
		if q.depth > 0 {
			t.Queues++
			t.rows.queues++
		}
	}
}

// wallClock returns the time from which an age goes on. The monotonic clock would not do, because it stands still while a machine sleeps.
func wallClock() time.Time { return time.Now().Round(0) }

// aged returns an age that was read at one time as it is at a later one. Zero stands for no age, and stays.
func aged(ms int64, read, now time.Time) int64 {
	if ms == 0 {
		return 0
	}
	return ms + max(now.Sub(read).Milliseconds(), 0)
}

// stream returns the figures of s at the time of t.
func (t *Table) stream(s *streamRow) admin.Stream {
	out := s.Stream
	out.Shard, out.OldestPendingMS = t.shard, aged(s.OldestPendingMS, s.counted, t.At)
	out.Rate, out.RateUnknown = s.added.rate, !s.added.rated
	return out
}

// group returns the figures of a group of s at the time of t.
func (t *Table) group(s *streamRow, g *groupRow) admin.Group {
	out := g.Group
	out.Shard, out.OldestPendingMS = t.shard, aged(g.OldestPendingMS, s.counted, t.At)
	out.LagMS = g.lagAgeAfter(t.At.Sub(s.counted))
	out.BoundParked()
	out.State = string(g.state(t.At.Sub(s.counted), t.mirrored(s.Name)))
	out.DeadShared = t.senders[g.DeadStream] > 1
	return out
}

// mirrored reports whether a mirror keeps clients from writing to a stream, and so from reading its groups.
func (t *Table) mirrored(name admin.Text) bool {
	return slices.ContainsFunc(t.mirrors, func(m protocol.Mirror) bool { return m.Holds() && m.Covers([]byte(name)) })
}
