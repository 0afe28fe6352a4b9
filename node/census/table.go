package census

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"millrace/admin"
)

// Totals cover all streams and groups, also those without a row. The entries and the pending entries of a partition count
// in its own shard. All else of a partitioned stream counts in the shard of its root.
type Totals struct {
	Names           int64 // keys of all types
	Streams, Groups int64
	Entries         int64
	Pending         int64
	MaxLag          int64 // an unknown lag counts as all entries of its stream
	OldestPendingMS int64
	admin.Cold                // as Entries
	At              time.Time // when the count began; of a Sum, the oldest
	partitionRows   int64     // partitions and their groups that were asked for
}

// rows returns a measure for the work of a count.
func (t *Totals) rows() int64 { return t.Names + t.Groups + t.partitionRows }

// Sum returns the totals of several tables.
func Sum(tables map[uint32]*Table) Totals {
	sum := Totals{At: time.Now()}
	for _, t := range tables {
		sum.Names += t.Names
		sum.Streams += t.Streams
		sum.Groups += t.Groups
		sum.Entries += t.Entries
		sum.Pending += t.Pending
		sum.Add(t.Cold)
		sum.partitionRows += t.partitionRows
		sum.MaxLag, sum.OldestPendingMS = max(sum.MaxLag, t.MaxLag), max(sum.OldestPendingMS, t.OldestPendingMS)
		if t.At.Before(sum.At) {
			sum.At = t.At
		}
	}
	return sum
}

// Table is one count of a shard. It never changes.
type Table struct {
	Totals
	streams map[admin.Text]*streamRow
	groups  map[GroupKey]*groupRow
	// sampled is when rates and trends last moved on. Counts that follow sooner than interval keep them.
	sampled time.Time
}

// GroupKey names a group, or without a Name a stream.
type GroupKey struct{ Stream, Name admin.Text }

func (k GroupKey) bytes() int { return len(k.Stream) + len(k.Name) }

type streamRow struct {
	admin.Stream
	addedThen int64 // at Table.sampled; -1 if partitions were uncounted
}

type groupRow struct {
	admin.Group
	passedThen int64   // entries ever added that were no longer a part of its lag at Table.sampled; -1 if unknown
	rate       float64 // at which that number grows, a second
}

const (
	// rowBytes is about the memory of a row and its place in a map, without names and trend.
	rowBytes    = 256
	trendPoints = 30
	// maxName bounds the names of a row, in bytes. One client with longer ones must not make lists slow or large for all.
	maxName = 1024
)

// builder makes a Table.
type builder struct {
	*Table
	old         *Table
	shard       uint32
	used, bytes int
	silent      map[uint32]bool // shards that have not answered a question about partitions
}

func newBuilder(shard uint32, old *Table, bytes int) *builder {
	b := &builder{shard: shard, old: cmp.Or(old, &Table{}), bytes: bytes, silent: map[uint32]bool{}}
	b.Table = &Table{Totals: Totals{At: time.Now()}, streams: map[admin.Text]*streamRow{}, groups: map[GroupKey]*groupRow{}, sampled: b.old.sampled}
	if b.At.Sub(b.sampled) >= interval {
		b.sampled = b.At
	}
	return b
}

// samples reports whether rates and trends move on with this count.
func (b *builder) samples() bool { return b.sampled.Equal(b.At) }

// newRow returns the row for a stream, with its rate since an earlier count.
func (b *builder) newRow(counted admin.Stream) *streamRow {
	s := &streamRow{Stream: counted, addedThen: counted.Added}
	s.Shard = b.shard
	if s.Uncounted > 0 {
		s.addedThen = -1
		return s
	}
	switch old := b.old.streams[s.Name]; {
	case old == nil:
	case !b.samples():
		s.Rate, s.addedThen = old.Rate, old.addedThen
	case old.addedThen >= 0:
		s.Rate = float64(max(s.Added-old.addedThen, 0)) / b.At.Sub(b.old.sampled).Seconds()
	}
	return s
}

func (b *builder) addStream(s *streamRow) {
	b.Streams++
	if s.Partitions == 0 {
		b.Entries, b.Pending = b.Entries+s.Entries, b.Pending+s.Pending
	}
	b.MaxLag, b.OldestPendingMS = max(b.MaxLag, s.Lag), max(b.OldestPendingMS, s.OldestPendingMS)
	if len(s.Name) <= maxName {
		b.streams[s.Name] = s
		b.take(streamBytes(s))
	}
}

// addGroup adds a group to the table, and to the sums of its stream.
func (b *builder) addGroup(s *streamRow, counted admin.Group) {
	g := groupRow{Group: counted}
	g.Stream, g.Shard = s.Name, b.shard
	key := GroupKey{g.Stream, g.Name}
	b.continueTrend(&g, b.old.groups[key])
	b.continueRate(&g, b.old.groups[key], s.Added)

	lag := g.Lag
	if lag == admin.UnknownLag {
		lag = s.Entries // the group is very far behind, so it must not count as one without lag
	}
	s.Lag = max(s.Lag, lag)
	s.OldestPendingMS = max(s.OldestPendingMS, g.OldestPendingMS)
	s.Pending += g.Pending
	b.Groups++
	if key.bytes() <= maxName {
		b.groups[key] = &g
		b.take(groupBytes(&g))
	}
}

// continueRate gives g its rate since the count before. old is its row there, or nil.
func (b *builder) continueRate(g, old *groupRow, added int64) {
	if g.passedThen = added - g.Lag; g.Lag == admin.UnknownLag || g.Uncounted > 0 {
		g.passedThen = -1
	}
	switch {
	case old == nil:
	case !b.samples():
		g.rate, g.passedThen = old.rate, old.passedThen
	case old.passedThen >= 0:
		g.rate = float64(max(g.passedThen-old.passedThen, 0)) / b.At.Sub(b.old.sampled).Seconds()
	}
}

// continueTrend gives g the trend of its row in the count before, which may be nil, and a new point if one is due.
func (b *builder) continueTrend(g, old *groupRow) {
	if old != nil {
		g.Trend, g.TrendSeconds = old.Trend, old.TrendSeconds
	}
	if !b.samples() {
		return
	}
	if g.Trend != nil {
		g.TrendSeconds = int(b.At.Sub(b.old.sampled).Seconds())
	}
	if g.Lag > 0 || g.Lag == 0 && g.Trend != nil { // a group that never lagged needs no memory for a trend
		kept := g.Trend[max(len(g.Trend)+1-trendPoints, 0):]
		g.Trend = slices.Concat(kept, []float32{float32(g.Lag)})
	}
}

// markShared marks the groups whose stream of dead letters serves another group too. Such groups are in one slot, and so in one table.
func (b *builder) markShared() {
	first := map[admin.Text]*groupRow{}
	for _, g := range b.groups {
		if other := first[g.DeadStream]; other != nil {
			g.DeadShared, other.DeadShared = true, true
		} else if g.DeadStream != "" {
			first[g.DeadStream] = g
		}
	}
}

func streamBytes(s *streamRow) int { return rowBytes + len(s.Name) }
func groupBytes(g *groupRow) int {
	return rowBytes + len(g.Stream) + len(g.Name) + len(g.Position) + len(g.DeadStream) + len(g.Ordered) + 4*cap(g.Trend)
}

// take counts memory. Beyond the bound, the quietest streams or groups go, from the kind that has more rows.
func (b *builder) take(bytes int) {
	for b.used += bytes; b.used > b.bytes; {
		if len(b.groups) > len(b.streams) {
			b.used -= dropQuarter(b.groups, groupBytes, func(x, y *groupRow) int {
				return cmp.Or(cmp.Compare(uint64(x.Lag), uint64(y.Lag)), cmp.Compare(x.OldestPendingMS, y.OldestPendingMS))
			})
			continue
		}
		b.used -= dropQuarter(b.streams, streamBytes, func(x, y *streamRow) int {
			return cmp.Or(cmp.Compare(x.Lag, y.Lag), cmp.Compare(x.Rate, y.Rate), cmp.Compare(x.Bytes, y.Bytes))
		})
	}
}

// dropQuarter deletes the least quarter of rows, and returns its bytes.
func dropQuarter[K comparable, V any](rows map[K]V, bytes func(V) int, compare func(x, y V) int) (freed int) {
	keys := slices.SortedFunc(maps.Keys(rows), func(x, y K) int { return compare(rows[x], rows[y]) })
	for _, k := range keys[:len(keys)/4+1] {
		freed += bytes(rows[k])
		delete(rows, k)
	}
	return freed
}
