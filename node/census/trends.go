package census

import (
	"maps"
	"slices"
	"sync"
	"time"

	"millrace/admin"
)

const (
	// TrendStep is the time between two points of a trend, and trendLength of them make an hour.
	TrendStep   = interval
	trendLength = 360
	// MaxTrends bounds the streams and groups with a trend on one node, and TrendBytes is the most memory of one, with its names.
	MaxTrends  = 1000
	TrendBytes = 7 << 10
)

// TrendSeries are the series of a trend, in the order of a point. added and read count entries a second, and read is 0 for a stream.
var TrendSeries = [...]string{"added", "read", "lag", "pending"}

type point [len(TrendSeries)]float32

// Subject is a stream, or one of its groups.
type Subject struct {
	Stream, Group admin.Text
	OfGroup       bool // a group's name may be empty
}

// Trends keeps the last hour of the streams and groups of a node, for charts. A subject gets a trend when a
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
}

// NewTrends returns Trends that take bytes of memory at most, but have room for one.
func NewTrends(bytes int) *Trends {
	return &Trends{most: min(max(bytes/TrendBytes, 1), MaxTrends), of: map[Subject]*trend{}}
}

// Add adds a point to each trend, and is called every TrendStep. A subject that is not in tables gets zeros. So the
// greatest points of all nodes make its trend, also when its shard has changed the leader.
func (t *Trends) Add(tables map[uint32]*Table) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.of, func(_ Subject, tr *trend) bool { return t.steps-tr.needed > trendLength })
	for _, table := range tables {
		for name, s := range table.streams {
			t.offer(Subject{Stream: name}, s.Rate > 0 || s.Lag > 0 || s.Pending > 0)
		}
		for key, g := range table.groups {
			t.offer(Subject{key.Stream, key.Name, true}, g.rate > 0 || g.Lag != 0 || g.Pending > 0)
		}
	}
	for subject, tr := range t.of {
		p, _ := pointOf(tables, subject)
		if tr.points[t.steps%trendLength] = p; p != (point{}) {
			tr.needed = t.steps
		}
	}
	t.steps++
}

// offer begins a trend for a busy subject, if there is room.
func (t *Trends) offer(s Subject, busy bool) {
	if busy && len(t.of) < t.most && t.of[s] == nil {
		t.of[s] = &trend{first: t.steps, needed: t.steps}
	}
}

// pointOf returns the present numbers of a subject, and reports whether tables have it.
func pointOf(tables map[uint32]*Table, subject Subject) (point, bool) {
	for _, table := range tables {
		var s admin.Stream // stays empty if the table had room for the group alone
		row := table.streams[subject.Stream]
		if row != nil {
			s = row.Stream
		}
		if row != nil && !subject.OfGroup {
			return point{float32(s.Rate), 0, float32(s.Lag), float32(s.Pending)}, true
		}
		if g := table.groups[GroupKey{subject.Stream, subject.Group}]; g != nil && subject.OfGroup {
			lag := g.Lag
			if lag == admin.UnknownLag {
				lag = s.Entries
			}
			return point{float32(s.Rate), float32(g.rate), float32(lag), float32(g.Pending)}, true
		}
	}
	return point{}, false
}

// Last returns the points of the last seconds by series, the oldest first. If tables have a subject without a trend, it gets
// one now, if necessary in the place of the trend that was asked for longest ago.
func (t *Trends) Last(tables map[uint32]*Table, s Subject, seconds int) map[string][]float32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	tr := t.of[s]
	if tr == nil {
		if _, counted := pointOf(tables, s); !counted {
			return nil
		}
		if len(t.of) == t.most {
			delete(t.of, slices.MinFunc(slices.Collect(maps.Keys(t.of)), func(a, b Subject) int { return t.of[a].asked.Compare(t.of[b].asked) }))
		}
		tr = &trend{first: t.steps}
		t.of[s] = tr
	}
	tr.asked, tr.needed = time.Now(), t.steps
	n := min(max(seconds/int(TrendStep.Seconds()), 1), trendLength, t.steps-tr.first)
	series := make(map[string][]float32)
	for step := t.steps - n; step < t.steps; step++ {
		for i, name := range TrendSeries {
			series[name] = append(series[name], tr.points[step%trendLength][i])
		}
	}
	return series
}
