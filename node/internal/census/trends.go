package census

import (
	"maps"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/format/points"
)

const (
	// TrendStep is the time between two points of a trend, and trendLength of them make an hour.
	TrendStep   = 2 * interval
	trendLength = 360
	// MaxTrends bounds the streams, groups and queues with a trend on one node, and TrendBytes is the most memory of one, with its names.
	MaxTrends  = 1000
	TrendBytes = 7 << 10
)

// TrendSeries are the series of a trend, in the order of a point. added and read count entries a second, and read is 0 for a stream.
var TrendSeries = [...]string{"added", "read", "lag", "pending"}

type point [len(TrendSeries)]float32

// Subject is a stream, one of its groups, or a queue.
type Subject struct {
	Stream, Group admin.Text
	OfGroup       bool // a group's name may be empty
	OfQueue       bool // Stream is the stored name of a queue
}

// Trends keeps the last hour of the streams, groups and queues of a node, for charts. A subject gets a trend when a
// number of it is above zero and there is room, or when somebody asks for it. It loses the trend after an hour without either.
// All methods are safe for concurrent use.
type Trends struct {
	most int

	mu    sync.Mutex
	of    map[Subject]*trend // guarded by mu, as steps and the trends
	steps int                // calls of Add
}

type trend struct {
	points [trendLength]point // by step, as a ring
	first  int                // the step of the first point
	needed int                // the last step with a number above zero, or with a question
	asked  time.Time          // zero if nobody has
	typ    string             // of the key at these points
}

// NewTrends returns Trends that take bytes of memory at most, but have room for one.
func NewTrends(bytes int) *Trends {
	return &Trends{most: min(max(bytes/TrendBytes, 1), MaxTrends), of: map[Subject]*trend{}}
}

// Add adds a point to each trend, and is called every TrendStep. The point of a subject that is not in tables is unknown. So
// the known points of all nodes make its trend, also when its shard has changed the leader.
func (t *Trends) Add(tables map[uint32]*Table) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.of, func(_ Subject, tr *trend) bool { return t.steps-tr.needed > trendLength })
	for _, table := range tables {
		t.offerStreams(table)
	}
	for _, table := range tables {
		t.offerQueues(table)
	}
	for subject, tr := range t.of {
		p, typ := pointOf(tables, subject)
		if typ != "" && typ != tr.typ { // the points of a list are not for those who may read only the sorted set that has replaced it
			tr.typ, tr.first = typ, t.steps
		}
		if tr.points[t.steps%trendLength] = p; slices.ContainsFunc(p[:], func(v float32) bool { return v > 0 }) {
			tr.needed = t.steps
		}
	}
	t.steps++
}

// offerStreams begins trends for the busy streams and groups of a table, while there is room.
func (t *Trends) offerStreams(table *Table) {
	for name, s := range table.streams {
		if len(t.of) == t.most {
			return
		}
		t.offer(Subject{Stream: name}, s.listed() && (s.added.rate > 0 || s.Lag > 0 || s.Pending > 0))
		for i := range s.groups {
			g := &s.groups[i]
			t.offer(Subject{Stream: name, Group: g.Name, OfGroup: true}, g.passed.rate > 0 || g.Lag != 0 || g.Pending > 0)
		}
	}
}

// offerQueues is offerStreams for queues. They leave half of the room, because most sorted sets hold no jobs.
func (t *Trends) offerQueues(table *Table) {
	for name, q := range table.queues {
		if len(t.of) > t.most/2 {
			return
		}
		busy := q.in.rate > 0 || q.out.rate > 0 || !q.sorted && q.depth > 0
		t.offer(Subject{Stream: name, OfQueue: true}, busy && q.listed() && !q.expires)
	}
}

// offer begins a trend for a busy subject, if there is room.
func (t *Trends) offer(s Subject, busy bool) {
	if busy && len(t.of) < t.most && t.of[s] == nil {
		t.of[s] = &trend{first: t.steps, needed: t.steps}
	}
}

// known returns v as a number of a point.
func known[N int64 | float64](v N) float32 {
	if v < 0 {
		return points.Unknown()
	}
	return float32(v)
}

// pointOf returns the present numbers of a subject, and the type of its key, which is empty if tables lack it.
func pointOf(tables map[uint32]*Table, subject Subject) (_ point, typ string) {
	unknown := point{points.Unknown(), points.Unknown(), points.Unknown(), points.Unknown()}
	for _, table := range tables {
		if row := table.queues[subject.Stream]; row != nil && subject.OfQueue {
			q := table.queue(row)
			return point{known(q.InRate), known(q.OutRate), known(q.Depth), known(q.OldestMS) / 1e3}, q.Type
		}
		s := table.streams[subject.Stream]
		g := s.group(subject.Group)
		switch {
		case s == nil || !s.listed() || subject.OfQueue || subject.OfGroup && g == nil:
		case s.Uncounted > 0:
			return unknown, streamType
		case subject.OfGroup:
			return point{known(s.added.perSecond()), known(g.passed.perSecond()), known(s.lagOf(&g.Group)), known(g.Pending)}, streamType
		default:
			return point{known(s.added.perSecond()), 0, known(s.Lag), known(s.Pending)}, streamType
		}
	}
	return unknown, ""
}

// Last returns the points of the last seconds by series, the oldest first. If tables have a subject without a trend, it gets
// one now, if necessary in the place of the trend that was asked for longest ago.
func (t *Trends) Last(tables map[uint32]*Table, s Subject, seconds int) map[string][]float32 {
	return t.LastVisible(tables, s, seconds, func(string, []byte) bool { return true })
}

// LastVisible is Last, but returns nil for a key that visible refuses.
func (t *Trends) LastVisible(tables map[uint32]*Table, s Subject, seconds int, visible visibleFunc) map[string][]float32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	tr := t.of[s]
	if tr == nil {
		_, typ := pointOf(tables, s)
		if typ == "" {
			return nil
		}
		if len(t.of) == t.most {
			delete(t.of, slices.MinFunc(slices.Collect(maps.Keys(t.of)), func(a, b Subject) int { return t.of[a].asked.Compare(t.of[b].asked) }))
		}
		tr = &trend{first: t.steps, typ: typ}
		t.of[s] = tr
	}
	if !visible(tr.typ, []byte(s.Stream)) {
		return nil
	}
	tr.asked, tr.needed = time.Now(), t.steps
	n := min(max(seconds/int(TrendStep.Seconds()), 1), trendLength, t.steps-tr.first)
	series, names := make(map[string][]float32), TrendSeries
	if s.OfQueue {
		names = points.QueueSeries
	}
	for step := t.steps - n; step < t.steps; step++ {
		for i, name := range names {
			series[name] = append(series[name], tr.points[step%trendLength][i])
		}
	}
	return series
}
