package books

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	streamName  = "jobs"
	lettersName = "{jobs}:dead"
)

// dice makes the random choices of a run.
type dice struct{ *rand.Rand }

func (d dice) oneIn(n int) bool          { return d.IntN(n) == 0 }
func (d dice) between(low, high int) int { return low + d.IntN(high-low+1) }

func (d dice) millis(low, high int) time.Duration {
	return time.Duration(d.between(low, high)) * time.Millisecond
}

func pick[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// scenario says which features a run uses. No run has all of them, because a limit that takes most entries would hide the
// faults of the other features.
type scenario struct {
	partitions int // at the start; zero for an ordinary stream
	keys       int // values of the field k, by which the stream is partitioned, ordered and compacted
	groups     []groupOptions

	reshapes     bool // CONVERT and SCALE
	trims        bool // XTRIM and XADD with a MAXLEN or a MINID of any value
	carefulTrims bool // with a MINID that takes only finished entries in Redis
	retention    bool
	compaction   bool
	deadlines    bool
	delays       bool
	moves        bool
	replays      bool // XREPLAY, and changes of the filter
	failovers    bool
}

// groupOptions describes a group and its workers. Zero values are options that are not set.
type groupOptions struct {
	name          string
	order         string // ORDERED or FAIR, with its field
	limits        string
	ackTimeout    time.Duration // only a group with retries has one
	backoff       string
	maxDeliveries int
	deadLetters   bool
	filters       bool
	noAck         bool
}

func (o *groupOptions) retries() bool { return o.ackTimeout > 0 }

func newScenario(d dice) scenario {
	s := scenario{
		partitions: pick(d, 0, 0, 0, 2, 3), keys: pick(d, 2, 5, 12),
		trims: d.oneIn(2), carefulTrims: d.oneIn(2), retention: d.oneIn(3), compaction: d.oneIn(6),
		deadlines: d.oneIn(4), delays: d.oneIn(3), moves: d.oneIn(3), replays: d.oneIn(3), failovers: d.oneIn(2),
	}
	if s.compaction {
		s.keys = 20
	} else { // CONVERT and SCALE refuse a compacted stream
		s.reshapes = d.oneIn(2)
	}
	for i := range d.between(1, 3) {
		s.groups = append(s.groups, newGroupOptions(d, fmt.Sprint("g", i)))
	}
	return s
}

func newGroupOptions(d dice, name string) groupOptions {
	o := groupOptions{
		name:    name,
		order:   pick(d, "", "", "ORDERED k", "FAIR k KEY-PENDING 2"),
		limits:  pick(d, "", "", "", "", "MAX-PENDING 6", "RATE 8/200ms"),
		filters: d.oneIn(3),
	}
	if d.oneIn(3) {
		o.noAck = o.order == "" && d.oneIn(2)
		return o
	}
	o.ackTimeout = pick(d, 500*time.Millisecond, 2*time.Second)
	o.backoff = pick(d, "OFF", "100ms", "200ms,2s")
	o.maxDeliveries = pick(d, 0, 1, 2, 3)
	o.deadLetters = !d.oneIn(4)
	return o
}

// The filter of a group reads the field v. The first one fails on a value that is no number, and the mended one accepts it.
const (
	failingFilter = `int(f.v)>0`
	mendedFilter  = `f.v!="0"`
)

// verdict is the result of failingFilter for an entry.
type verdict int

const (
	matches verdict = iota
	differs
	lacksField
	fails
)

// field returns the field v of an entry with this verdict.
func (v verdict) field() string {
	return [...]string{matches: "v 1", differs: "v 0", lacksField: "", fails: "v many"}[v]
}
