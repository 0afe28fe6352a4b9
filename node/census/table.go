package census

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// Totals cover all streams and groups, also those without a row.
type Totals struct {
	Names           int64 // keys of all types
	Streams, Groups int64
	Entries         int64
	Pending         int64
	MaxLag          int64
	OldestPendingMS int64
	At              time.Time // when the count began; of a Sum, the oldest
}

// Sum returns the totals of several tables.
func Sum(tables map[uint32]*Table) Totals {
	sum := Totals{At: time.Now()}
	for _, t := range tables {
		sum.Names += t.Names
		sum.Streams += t.Streams
		sum.Groups += t.Groups
		sum.Entries += t.Entries
		sum.Pending += t.Pending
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
	groups  map[GroupKey]*admin.Group
	// sampled is when rates and trends last moved on. Counts that follow sooner than interval keep them.
	sampled time.Time
}

// GroupKey names a group.
type GroupKey struct{ Stream, Name admin.Text }

type streamRow struct {
	admin.Stream
	addedThen int64 // at Table.sampled
}

const (
	// rowBytes is about the memory of a row and its place in a map, without names and trend.
	rowBytes    = 176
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
}

func newBuilder(shard uint32, old *Table, bytes int) *builder {
	b := &builder{shard: shard, old: cmp.Or(old, &Table{}), bytes: bytes}
	b.Table = &Table{Totals: Totals{At: time.Now()}, streams: map[admin.Text]*streamRow{}, groups: map[GroupKey]*admin.Group{}, sampled: b.old.sampled}
	if b.At.Sub(b.sampled) >= interval {
		b.sampled = b.At
	}
	return b
}

func (b *builder) samples() bool { return b.sampled.Equal(b.At) }

// stream returns the row for a stream in a reply.
func (b *builder) stream(v []resp.Value) *streamRow {
	s := &streamRow{admin.Stream{Name: admin.Text(v[0].Str), Shard: b.shard, Entries: v[1].Int, Bytes: v[2].Int, Added: v[3].Int, LastMS: v[4].Int, Groups: v[5].Int}, v[3].Int}
	switch old := b.old.streams[s.Name]; {
	case old == nil:
	case b.samples():
		s.Rate = float64(max(s.Added-old.addedThen, 0)) / b.At.Sub(b.old.sampled).Seconds()
	default:
		s.Rate, s.addedThen = old.Rate, old.addedThen
	}
	return s
}

func (b *builder) addStream(s *streamRow) {
	b.Streams++
	b.Entries += s.Entries
	b.Pending += s.Pending
	b.MaxLag, b.OldestPendingMS = max(b.MaxLag, s.Lag), max(b.OldestPendingMS, s.OldestPendingMS)
	if len(s.Name) <= maxName {
		b.streams[s.Name] = s
		b.take(streamBytes(s))
	}
}

// addGroup adds a group in a reply to the table, and to the sums of its stream.
func (b *builder) addGroup(s *streamRow, v []resp.Value) {
	g := &admin.Group{
		Stream: s.Name, Name: admin.Text(v[0].Str), Shard: b.shard, Position: string(v[1].Str),
		Consumers: v[2].Int, Lag: v[3].Int, Pending: v[4].Int, OldestPendingMS: v[5].Int, DeadLetters: v[6].Int,
	}
	key := GroupKey{g.Stream, g.Name}
	if old := b.old.groups[key]; old != nil {
		g.Trend, g.TrendSeconds = old.Trend, old.TrendSeconds
		if b.samples() && g.Trend != nil {
			g.TrendSeconds = int(b.At.Sub(b.old.sampled).Seconds())
		}
	}
	if b.samples() && (g.Lag > 0 || g.Lag == 0 && g.Trend != nil) {
		g.Trend = slices.Concat(g.Trend[max(len(g.Trend)+1-trendPoints, 0):], []float32{float32(g.Lag)})
	}
	s.Pending += g.Pending
	s.Lag, s.OldestPendingMS = max(s.Lag, g.Lag), max(s.OldestPendingMS, g.OldestPendingMS)
	b.Groups++
	if len(g.Stream)+len(g.Name) <= maxName {
		b.groups[key] = g
		b.take(groupBytes(g))
	}
}

func streamBytes(s *streamRow) int { return rowBytes + len(s.Name) }
func groupBytes(g *admin.Group) int {
	return rowBytes + len(g.Stream) + len(g.Name) + len(g.Position) + 4*cap(g.Trend)
}

// take counts memory. Beyond the bound, the quietest streams or groups go, from the kind that has more rows.
func (b *builder) take(bytes int) {
	for b.used += bytes; b.used > b.bytes; {
		if len(b.groups) > len(b.streams) {
			b.used -= dropQuarter(b.groups, groupBytes, func(x, y *admin.Group) int {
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
