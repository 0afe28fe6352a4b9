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
	// meanSteps make the ten minutes over which a trend averages its load, so that a flood is remembered for a while after its end.
	meanSteps = 60
	// holderMargin is how many times as busy a subject must be to end a trend. Otherwise equals would keep ending each other's.
	holderMargin = 1.5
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

// Trends keeps the last hour of the busiest streams, groups and queues of a node, and of those that somebody has asked for. A trend
// ends when a busier subject needs its room, or after an hour without a number above zero and without a question. It has no points
// from before its beginning. All methods are safe for concurrent use.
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
	shard  uint32             // that had the key last

	load, meanLoad float64 // at the last point, and over about meanSteps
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
	for subject, tr := range t.of {
		tr.note(t.steps, tables, subject)
	}
	c := t.contest(t.most)
	for _, table := range tables {
		table.eachBusy(func(s Subject, load float64) {
			if t.of[s] == nil {
				c.enter(claim{subject: s, load: load})
			}
		})
	}
	for _, s := range t.keepOnly(c.winners()) {
		t.of[s] = &trend{first: t.steps, needed: t.steps}
		t.of[s].note(t.steps, tables, s)
	}
	t.steps++
}

// note adds the point of a step to the trend of subject.
func (tr *trend) note(step int, tables map[uint32]*Table, subject Subject) {
	p, typ, shard := pointOf(tables, subject)
	if typ != "" && typ != tr.typ { // the points of a list are not for those who may read only the sorted set that has replaced it
		tr.typ, tr.first = typ, step
	}
	if tr.points[step%trendLength] = p; slices.ContainsFunc(p[:], func(v float32) bool { return v > 0 }) {
		tr.needed = step
	}
	tr.load = p.load(typ)
	tr.meanLoad += (tr.load - tr.meanLoad) / meanSteps
	if typ != "" {
		tr.shard = shard
	} else if tables[tr.shard] != nil { // it was deleted, whereas the past of a shard with another leader is still wanted
		tr.meanLoad = 0
	}
}

// contest returns a contest for some room, which the present trends have entered.
func (t *Trends) contest(room int) *contest {
	claims := make([]claim, 0, len(t.of))
	for s, tr := range t.of {
		claims = append(claims, claim{subject: s, load: holderMargin * max(tr.load, tr.meanLoad), asked: tr.asked})
	}
	return newContest(room, claims)
}

// keepOnly ends the trends of all subjects but the winners, and returns the winners that have none yet.
func (t *Trends) keepOnly(winners []claim) (lacking []Subject) {
	kept := make(map[Subject]*trend, len(winners))
	for _, w := range winners {
		if tr := t.of[w.subject]; tr != nil {
			kept[w.subject] = tr
		} else {
			lacking = append(lacking, w.subject)
		}
	}
	t.of = kept
	return lacking
}

// eachBusy calls f with the subjects of t that have a load, and may have a trend without a question.
func (t *Table) eachBusy(f func(s Subject, load float64)) {
	offer := func(s Subject, p point, typ string) {
		if load := p.load(typ); load > 0 {
			f(s, load)
		}
	}
	for name, s := range t.streams {
		if !s.listed() {
			continue
		}
		offer(Subject{Stream: name}, s.point(nil), streamType)
		for i := range s.groups {
			offer(Subject{Stream: name, Group: s.groups[i].Name, OfGroup: true}, s.point(&s.groups[i]), streamType)
		}
	}
	for name, row := range t.queues {
		if row.listed() && !row.expires {
			p, typ := t.queuePoint(row)
			offer(Subject{Stream: name, OfQueue: true}, p, typ)
		}
	}
}

// load returns how busy a key of a type is at p. Unknown numbers count as zero.
func (p point) load(typ string) float64 {
	n := func(i int) float64 {
		if !points.Known(p[i]) {
			return 0
		}
		return float64(p[i])
	}
	rate := max(n(0), n(1))
	switch typ {
	case streamType:
		return loadOf(rate, n(2)+n(3))
	case admin.ListQueue:
		return loadOf(rate, n(2))
	}
	return rate // the members of most sorted sets wait for nobody
}

// known returns v as a number of a point.
func known[N int64 | float64](v N) float32 {
	if v < 0 {
		return points.Unknown()
	}
	return float32(v)
}

func unknownPoint() point {
	return point{points.Unknown(), points.Unknown(), points.Unknown(), points.Unknown()}
}

// point returns the present numbers of a group of s, or those of s if g is nil.
func (s *streamRow) point(g *groupRow) point {
	switch {
	case s.Uncounted > 0:
		return unknownPoint()
	case g != nil:
		return point{known(s.added.perSecond()), known(g.passed.perSecond()), known(s.lagOf(&g.Group)), known(g.Pending)}
	}
	return point{known(s.added.perSecond()), 0, known(s.Lag), known(s.Pending)}
}

// queuePoint returns the present numbers of a queue, and its type.
func (t *Table) queuePoint(row *queueRow) (_ point, typ string) {
	q := t.queue(row)
	return point{known(q.InRate), known(q.OutRate), known(q.Depth), known(q.OldestMS) / 1e3}, q.Type
}

// pointOf returns the present numbers of a subject, and the type and the shard of its key. The type is empty if tables lack the subject.
func pointOf(tables map[uint32]*Table, subject Subject) (p point, typ string, shard uint32) {
	for shard, table := range tables {
		if row := table.queues[subject.Stream]; row != nil && subject.OfQueue {
			p, typ = table.queuePoint(row)
			return p, typ, shard
		}
		s := table.streams[subject.Stream]
		if s == nil || !s.listed() || subject.OfQueue {
			continue
		}
		if !subject.OfGroup {
			return s.point(nil), streamType, shard
		}
		if g := s.group(subject.Group); g != nil {
			return s.point(g), streamType, shard
		}
	}
	return unknownPoint(), "", 0
}

// Last returns the points of the last seconds by series, the oldest first. If tables have a subject without a trend, it gets
// one now, if necessary in the place of the least busy one.
func (t *Trends) Last(tables map[uint32]*Table, s Subject, seconds int) map[string][]float32 {
	return t.LastVisible(tables, s, seconds, func(string, []byte) bool { return true })
}

// LastVisible is Last, but returns nil for a key that visible refuses.
func (t *Trends) LastVisible(tables map[uint32]*Table, s Subject, seconds int, visible visibleFunc) map[string][]float32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	tr := t.of[s]
	if tr == nil {
		_, typ, shard := pointOf(tables, s)
		if typ == "" || !visible(typ, []byte(s.Stream)) {
			return nil
		}
		if len(t.of) == t.most {
			t.keepOnly(t.contest(t.most - 1).winners())
		}
		tr = &trend{first: t.steps, typ: typ, shard: shard}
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
