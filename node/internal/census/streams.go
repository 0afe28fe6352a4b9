package census

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/format/changes"
	"millrace/internal/format/groupstate"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/resp"
	"millrace/stream/protocol"
)

// streamRow is a stream with its groups. It never changes once a table has it.
type streamRow struct {
	admin.Stream
	cold    admin.Cold
	groups  []groupRow // by name; without the quietest if they would take too much memory
	counted time.Time  // when the ages of its pending entries were read
	added   meter

	// partition says that the row only adds its entries, pending entries and cold figures to the totals.
	partition bool
	layout    *partition.Layout // nil unless it is the root of a partitioned stream
	stamp     uint64            // of its partitions before they were counted; zero if unknown
}

type groupRow struct {
	admin.Group
	passed meter // the entries ever added that are no longer a part of its lag
	facts  groupstate.Facts
	// positions is the sum of the hashes of its positions, so that a move in any partition changes it.
	positions uint32
	// missedInAll is Missed at the last count in which all partitions answered, or admin.Unknown.
	missedInAll int64
}

// newStreamRow returns the row of a stream without groups.
func newStreamRow(name admin.Text, k *changes.Key) *streamRow {
	n := func(v uint64) int64 { return int64(min(v, 1<<63-1)) }
	s := &streamRow{partition: k.Kind == changes.Partition}
	s.cold = admin.Cold{ColdEntries: n(k.ColdEntries), ColdBytes: n(k.ColdBytes), ColdSegments: n(k.ColdSegments)}
	s.Stream = admin.Stream{Name: name, Entries: n(k.Length), Bytes: n(k.Bytes), Added: n(k.Added), LastMS: n(k.LastMS), Scheduled: n(k.Scheduled), ColdBytes: n(k.ColdBytes)}
	return s
}

// listed reports whether s may have a trend.
func (s *streamRow) listed() bool { return !s.partition && len(s.Name) <= maxName }

func (s *streamRow) bytes() int {
	n := rowBytes + len(s.Name)
	for i := range s.groups {
		n += s.groups[i].bytes()
	}
	return n
}

func (g *groupRow) bytes() int {
	return rowBytes + factsBytes + len(g.Name) + len(g.Position) + len(g.DeadStream) + len(g.Ordered) + len(g.Fair) + 4*cap(g.Trend)
}

// group returns the row of a group, or nil. s may be nil.
func (s *streamRow) group(name admin.Text) *groupRow {
	if s == nil {
		return nil
	}
	if i, found := slices.BinarySearchFunc(s.groups, name, func(g groupRow, name admin.Text) int { return cmp.Compare(g.Name, name) }); found {
		return &s.groups[i]
	}
	return nil
}

// deadStreams returns the streams to which the groups of s send their dead letters.
func (s *streamRow) deadStreams() (names []admin.Text) {
	for i := range s.groups {
		if name := s.groups[i].DeadStream; name != "" {
			names = append(names, name)
		}
	}
	return names
}

// addGroup adds a group to the sums of s, and to its rows. Groups come in the order of their names.
func (s *streamRow) addGroup(g groupRow) {
	s.Lag = max(s.Lag, s.lagOf(&g.Group))
	s.OldestPendingMS = max(s.OldestPendingMS, g.OldestPendingMS)
	s.Pending += g.Pending
	g.Stream = s.Name
	if len(g.Stream)+len(g.Name) <= maxName {
		s.groups = append(s.groups, g)
	}
}

// lagOf returns the lag of a group. One that is too far behind to be counted must not look like one without lag.
func (s *streamRow) lagOf(g *admin.Group) int64 {
	if g.Lag == admin.UnknownLag {
		return s.Entries
	}
	return g.Lag
}

// keepGroups drops the quietest quarter of the groups if there are more than most.
func (s *streamRow) keepGroups(most int) {
	if len(s.groups) <= most {
		return
	}
	slices.SortFunc(s.groups, func(x, y groupRow) int {
		return cmp.Or(cmp.Compare(uint64(y.Lag), uint64(x.Lag)), cmp.Compare(y.OldestPendingMS, x.OldestPendingMS))
	})
	s.groups = s.groups[:most-most/4]
	slices.SortFunc(s.groups, func(x, y groupRow) int { return cmp.Compare(x.Name, y.Name) })
}

// continueFrom gives s the rates and trends of its last row, which may be nil. allHadRows says that a stream without a row is new.
func (s *streamRow) continueFrom(old *streamRow, allHadRows bool) {
	if old != nil {
		s.added = old.added
		allHadRows = int64(len(old.groups)) >= old.Groups
	}
	for i := range s.groups {
		g := &s.groups[i]
		if g.facts.Ready {
			g.facts.ReadyMS = g.facts.NowMS // unless the last row knows better
		}
		switch was := old.group(g.Name); {
		case was != nil:
			g.passed, g.Trend, g.TrendSeconds = was.passed, was.Trend, was.TrendSeconds
			g.noteChanges(was)
			g.noteLosses(was.missedInAll)
		case allHadRows: // the group is new, and so are its losses
			g.noteLosses(0)
		default:
			g.noteLosses(admin.Unknown)
		}
	}
}

// addedCount and passedCount return the counters of the meters, or admin.Unknown.
func (s *streamRow) addedCount() int64 {
	if s.Uncounted > 0 {
		return admin.Unknown
	}
	return s.Added
}

func (s *streamRow) passedCount(g *groupRow) int64 {
	if s.Uncounted > 0 || g.Lag == admin.UnknownLag {
		return admin.Unknown
	}
	return max(s.Added-g.Lag, 0)
}

// moves reports whether a sample would change s.
func (s *streamRow) moves() bool {
	if s.partition {
		return false
	}
	for i := range s.groups {
		if g := &s.groups[i]; g.passed.moves(s.passedCount(g)) || s.lagTrends(g) {
			return true
		}
	}
	return s.added.moves(s.addedCount())
}

// lagTrends reports whether the trend of g needs a point. A group that never lagged needs no memory for one.
func (s *streamRow) lagTrends(g *groupRow) bool {
	known := s.Uncounted == 0 && g.Lag != admin.UnknownLag
	return known && (g.Lag > 0 || g.Trend != nil) && trendMoves(g.Trend, g.Lag)
}

// sample returns a copy of s whose rates and trends have moved on by some seconds.
func (s *streamRow) sample(seconds float64) *streamRow {
	s = new(*s)
	s.groups = slices.Clone(s.groups)
	s.added.sample(s.addedCount(), seconds)
	for i := range s.groups {
		g := &s.groups[i]
		g.passed.sample(s.passedCount(g), seconds)
		if s.lagTrends(g) {
			g.Trend, g.TrendSeconds = withPoint(g.Trend, g.Lag, seconds)
		}
	}
	return s
}

// compareStreams orders rows by their claim to memory, the weakest first. A root has the strongest, because no change of a partition would bring its row back.
func compareStreams(x, y *streamRow) int {
	return cmp.Or(cmp.Compare(x.Partitions, y.Partitions), cmp.Compare(min(x.Lag+x.Pending, 1), min(y.Lag+y.Pending, 1)),
		cmp.Compare(max(x.Lag, x.Pending), max(y.Lag, y.Pending)), cmp.Compare(x.added.rate, y.added.rate), cmp.Compare(x.Bytes, y.Bytes))
}

// readStreams reads some streams with their groups, and replaces their rows. It also adds them to sums, unless that is nil.
func (k *counter) readStreams(ctx context.Context, names []admin.Text, parts *partitionCount, sums *Totals) error {
	put := func(s *streamRow) {
		if sums != nil {
			sums.addStream(s)
		}
		k.rows.putStream(s)
		k.fit()
	}
	var roots []*countedStream
	finishRoots := func() {
		parts.addAll(ctx, roots)
		for _, root := range roots {
			s := &streamRow{Stream: root.Stream, counted: wallClock(), layout: root.layout, stamp: root.stamp}
			for _, g := range root.groups {
				s.addGroup(g)
			}
			put(s)
		}
		roots = nil
	}
	defer finishRoots()
	return k.readEach(ctx, names, op.CensusStreams, func(name admin.Text, v resp.Value) error {
		if v.IsNull() {
			k.rows.dropStream(name)
			return nil
		}
		counted := parseStream(v)
		s := &streamRow{Stream: counted.Stream, cold: counted.cold, counted: wallClock(), partition: counted.partition}
		if counted.layout == nil {
			err := k.eachGroup(ctx, &counted, func(g groupRow) {
				s.addGroup(g)
				s.keepGroups(max(k.bytes()/rowBytes/2, 4))
			})
			if err == nil {
				put(s)
			}
			return err
		}
		var groups []groupRow // a partitioned stream has few
		if err := k.eachGroup(ctx, &counted, func(g groupRow) { groups = append(groups, g) }); err != nil {
			return err
		}
		counted.groups, counted.Groups = groups, int64(len(groups))
		roots = append(roots, &counted)
		if len(roots) == maxNames {
			finishRoots()
		}
		return nil
	})
}

// readMirrors returns the mirrors of the shard. Each count asks for them, because a promotion changes no stream.
func (k *counter) readMirrors(ctx context.Context) (mirrors []protocol.Mirror, err error) {
	v, err := k.read(ctx, op.Mirrors())
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(v.Str, &mirrors)
	return mirrors, err
}

// eachGroup calls f with all groups of s. It reads those that did not fit into its row.
func (k *counter) eachGroup(ctx context.Context, s *countedStream, f func(groupRow)) error {
	left := s.Groups
	for groups := s.groups; len(groups) > 0; {
		for _, g := range groups {
			f(g)
		}
		k.work += len(groups)
		left -= int64(len(groups))
		if left <= 0 {
			break
		}
		v, err := k.read(ctx, op.CensusGroups(string(s.Name), nameAfter(groups)))
		if err != nil {
			return err
		}
		groups = parseGroups(v)
	}
	return nil
}
