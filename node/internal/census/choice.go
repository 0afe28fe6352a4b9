package census

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/format/overdue"
)

// Bounds of the streams, groups and queues that get series of their own in a node's metrics.
const (
	MaxStreams = 1000
	MaxGroups  = 2000
	maxQueues  = 1000
	// maxLabel bounds the names of a stream and a group together, in bytes.
	maxLabel = 256
	// maxLabelBytes bounds the names of all chosen streams, and likewise of groups and of queues, as a scrape
	// writes them. Each name stands in four to seven series, so that names take 2 MiB of a scrape at most.
	maxLabelBytes = 128 << 10
	// linger is how long a group or a queue stays after it has left the top, and a queue after it was emptied, so that its series has no holes.
	linger = 10 * time.Minute
)

// Chooser chooses the streams and groups for metrics. It takes these, in this order, until it meets a bound:
//
//  1. the Top stuck groups, and as many with the most lag, the oldest lag and the oldest pending entries, because alerts need them;
//  2. the streams that match one of Patterns, the busiest first, and their groups;
//  3. the groups that have left the top lately.
//
// The stream of a chosen group is chosen too. Queues are chosen in the same way; queueTops has their tops.
type Chooser struct {
	Patterns []string
	Top      int

	mu          sync.Mutex
	counted     map[uint32]time.Time // when the tables of choice were counted; guarded by mu, as all below
	choice      Choice
	atTop       map[GroupKey]time.Time // when each group was last seen there
	queuesAtTop map[GroupKey]time.Time
}

// Choice is the result of a Chooser.
type Choice struct {
	Streams []*admin.Stream
	Groups  []*admin.Group
	Queues  []*admin.Queue
	LeftOut int // rows that were wanted, but are beyond a bound
}

// Choose returns the choice among tables. It chooses anew only if they have changed.
func (c *Chooser) Choose(tables map[uint32]*Table) Choice {
	c.mu.Lock()
	defer c.mu.Unlock()
	counted := make(map[uint32]time.Time)
	for id, t := range tables {
		counted[id] = t.At
	}
	if maps.Equal(counted, c.counted) {
		return c.choice
	}
	if c.atTop == nil {
		c.atTop, c.queuesAtTop = make(map[GroupKey]time.Time), make(map[GroupKey]time.Time)
	}
	top := noteTop(tables, Groups, groupTops, c.Top, c.atTop)
	reasons := []func(GroupKey) bool{withStreams(top), c.matches, withStreams(slices.Collect(maps.Keys(c.atTop)))}
	streams, streamsLeftOut := choose(tables, Streams, favouring(Streams, c.choice.Streams, streamLoad), MaxStreams, reasons)
	groups, groupsLeftOut := choose(tables, Groups, Groups.sorts["lag"], MaxGroups, reasons)

	top = noteTop(tables, Queues, queueTops, c.Top, c.queuesAtTop)
	reasons = []func(GroupKey) bool{withStreams(top), c.matches, withStreams(slices.Collect(maps.Keys(c.queuesAtTop)))}
	queues, queuesLeftOut := choose(tables, Queues, favouring(Queues, c.choice.Queues, queueLoad), maxQueues, reasons)

	c.counted, c.choice = counted, Choice{streams, groups, queues, streamsLeftOut + groupsLeftOut + queuesLeftOut}
	return c.choice
}

// favouring returns load with a head start for the rows that have series already. Otherwise streams that get an entry now and
// then would take each other's places at each census, and Prometheus would get new series without end.
func favouring[T any](k Kind[T], holders []*T, load func(*T) float64) func(*T) float64 {
	const headStart = 1 // entries a second
	holds := make(map[GroupKey]bool, len(holders))
	for _, row := range holders {
		holds[k.key(row)] = true
	}
	return func(row *T) float64 {
		if holds[k.key(row)] {
			return holderMargin*load(row) + headStart
		}
		return load(row)
	}
}

func streamLoad(s *admin.Stream) float64 { return loadOf(s.Rate, float64(s.Lag+s.Pending)) }

func queueLoad(q *admin.Queue) float64 { return loadOf(max(q.InRate, q.OutRate, 0), float64(q.Depth)) }

// ranking is one order of the rows that keep accepts. A nil keep accepts all.
type ranking[T any] struct {
	sort string
	keep func(*T) bool
}

var groupTops = []ranking[admin.Group]{{"state", isStuck}, {sort: "lag"}, {"lag-age", awaitsWorkers}, {sort: "age"}}

// queueTops leave out keys with a deadline, because results and rate limits would make new series without end.
var queueTops = []ranking[admin.Queue]{
	{"depth", isLastingList},
	{"age", isLastingList},
	{"in", isLastingList},
	{"waiting", func(q *admin.Queue) bool { return q.Waiting > 0 && !q.Expires }},
	{"depth", func(q *admin.Queue) bool { return q.Type == admin.SortedQueue && !q.Expires }},
	{"in", func(q *admin.Queue) bool { return q.Type == admin.SortedQueue && deadJobs.MatchString(string(q.Name)) }},
}

// deadJobs matches the sets that the alert MillraceDeadJobs watches. They are seldom among the largest.
var deadJobs = regexp.MustCompile(`^((.*:)?dead|rq:failed:.+|asynq:.+:archived|.*bull.*:failed|.+[.]XQ)$`)

// isLastingList also leaves out a list that carries one reply and is gone again.
func isLastingList(q *admin.Queue) bool {
	fleeting := q.Depth+q.Taken < 2 && q.Waiting == 0 && q.OldestMS != admin.Unknown && q.OldestMS < overdue.AfterMS
	return q.Type == admin.ListQueue && !q.Expires && !fleeting
}

// noteTop returns the first n rows of each ranking, and notes them in atTop.
func noteTop[T any](tables map[uint32]*Table, k Kind[T], rankings []ranking[T], n int, atTop map[GroupKey]time.Time) (top []GroupKey) {
	maps.DeleteFunc(atTop, func(_ GroupKey, at time.Time) bool { return time.Since(at) > linger })
	for _, r := range rankings {
		rows, _ := k.first(tables, admin.Query{Sort: r.sort, Desc: true, Count: n}, func(row *T) bool {
			return (r.keep == nil || r.keep(row)) && k.key(row).bytes() <= maxLabel
		})
		for _, row := range rows {
			top = append(top, k.key(row))
			atTop[k.key(row)] = time.Now()
		}
	}
	return top
}

// withStreams returns a function that accepts the keys of some groups, and the keys of their streams.
func withStreams(groups []GroupKey) func(GroupKey) bool {
	set := make(map[GroupKey]bool)
	for _, key := range groups {
		set[key], set[GroupKey{Stream: key.Stream}] = true, true
	}
	return func(key GroupKey) bool { return set[key] }
}

func (c *Chooser) matches(key GroupKey) bool {
	return slices.ContainsFunc(c.Patterns, func(p string) bool { return match([]byte(p), []byte(key.Stream)) })
}

// choose returns up to most rows that one of reasons accepts, and the number of the other rows that one accepts. An
// earlier reason comes first, and within a reason the greater rank.
func choose[T any](tables map[uint32]*Table, k Kind[T], rank func(*T) float64, most int, reasons []func(GroupKey) bool) (chosen []*T, leftOut int) {
	const sort = "rank"
	k.sorts = map[string]func(*T) float64{sort: rank}
	bytesLeft := maxLabelBytes
	for i, reason := range reasons {
		rows, total := k.first(tables, admin.Query{Sort: sort, Desc: true, Count: most - len(chosen)}, func(row *T) bool {
			key := k.key(row)
			if key.bytes() > maxName || !reason(key) || slices.ContainsFunc(reasons[:i], func(earlier func(GroupKey) bool) bool { return earlier(key) }) {
				return false
			}
			if key.bytes() > maxLabel {
				leftOut++
				return false
			}
			return true
		})
		leftOut += total
		for _, row := range rows {
			if bytes := labelBytes(k.key(row)); bytes <= bytesLeft {
				chosen = append(chosen, row)
				bytesLeft -= bytes
				leftOut--
			}
		}
	}
	return chosen, leftOut
}

// labelBytes returns the size of the names in a scrape. The byte 0xff becomes \xff in a label, and \\xff in a scrape.
func labelBytes(key GroupKey) int {
	return len(strconv.Quote(key.Stream.String() + key.Name.String()))
}
