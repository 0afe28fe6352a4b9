package keyed

import (
	"slices"
	"strconv"
	"sync"
	"time"

	"millrace/test/chaos/check"
)

// rateTolerance is how much shorter than its period a round of a RATE may seem, because the servers count by their own clocks.
const rateTolerance = 50 * time.Millisecond

// AfterConvert is the payload of an entry of a limited group that was sent after its stream was converted.
const AfterConvert = "partitioned"

// Limits are the limits of a group. Zero stands for OFF.
type Limits struct {
	MaxPending, KeyPending int
	Rate                   int // deliveries in Period
	Period                 time.Duration
	AckTimeout             time.Duration
}

// Limited checks the limits of a group whose entries leave it only by XACK. It counts only what is certain, so a lost reply
// can hide a violation but cannot cause one:
//
//   - R1: a delivery happens between its call and the reply. So calls that lie wholly within one period got at most Rate entries.
//   - R2: an entry is with a consumer from its first reply until its first XACK is sent. For MAX-PENDING, it is so only until
//     AckTimeout has passed since its last call was sent.
//
// Its methods are safe for concurrent use.
type Limited struct {
	name     string
	problems *check.Problems
	tally    *Tally

	mu      sync.Mutex // guards the fields below
	limits  Limits
	latest  time.Duration              // the time of the last reply
	recent  []limitedCall              // the calls that were sent less than a period before it
	seen    map[check.ID]bool          // the entries that were in a reply
	held    map[check.ID]string        // the keys of those for which no XACK was sent
	sent    map[check.ID]time.Duration // the times of the last calls that have got these
	waiting map[check.ID]string        // the keys of the acked entries that were in no reply
}

type limitedCall struct {
	sent    time.Duration
	entries int
}

// NewLimited returns the checker of a new group. name stands for it in violations.
func NewLimited(name string, l Limits, p *check.Problems, tally *Tally) *Limited {
	return &Limited{name: name, problems: p, tally: tally, limits: l,
		seen: map[check.ID]bool{}, held: map[check.ID]string{}, sent: map[check.ID]time.Duration{}, waiting: map[check.ID]string{}}
}

// Added records the reply of an XADD.
func (g *Limited) Added(id check.ID, key string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.seen[id] {
		g.waiting[id] = key
	}
}

// Waiting returns how many acked entries of a key were in no reply yet.
func (g *Limited) Waiting(key string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return countKey(g.waiting, key)
}

func countKey(keys map[check.ID]string, key string) (n int) {
	for _, k := range keys {
		if k == key {
			n++
		}
	}
	return n
}

// Delivered records and checks the entries in the reply of a read or a claim. The times are those of the run.
func (g *Limited) Delivered(entries []Entry, sent, answered time.Duration) {
	if len(entries) == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tally.Add(SawLimited, len(entries))
	g.latest = max(g.latest, answered) // replies may be recorded out of order
	if l := g.limits; l.Rate > 0 {
		g.recent = slices.DeleteFunc(append(g.recent, limitedCall{sent, len(entries)}), func(c limitedCall) bool {
			return g.latest-c.sent >= l.Period-rateTolerance
		})
		n, from := 0, g.latest
		for _, c := range g.recent {
			n, from = n+c.entries, min(from, c.sent)
		}
		if n > l.Rate {
			g.problems.Add("R1", "%s has RATE %d/%v, and delivered %d entries between %v and %v", g.name, l.Rate, l.Period, n, from, g.latest)
		}
		g.noteReached(n, l.Rate, entries[0], SawRate, SawRateParts)
	}
	for _, e := range entries {
		if !g.seen[e.ID] {
			g.hold(e)
		}
		if _, held := g.held[e.ID]; held {
			g.sent[e.ID] = max(g.sent[e.ID], sent)
			g.checkPlaces(e)
		}
	}
}

// checkPlaces checks MAX-PENDING after a delivery of e.
func (g *Limited) checkPlaces(e Entry) {
	l, n := g.limits, 0
	if l.MaxPending == 0 {
		return
	}
	for _, sent := range g.sent {
		if l.AckTimeout == 0 || g.latest-sent < l.AckTimeout-rateTolerance {
			n++
		}
	}
	if n > l.MaxPending {
		g.problems.Add("R2", "%s has MAX-PENDING %d, and at %v its workers hold %v", g.name, l.MaxPending, g.latest, g.sent)
	}
	g.noteReached(n, l.MaxPending, e, SawMaxPending, SawMaxPendingParts)
}

// hold records the first delivery of an entry, and checks KEY-PENDING.
func (g *Limited) hold(e Entry) {
	g.seen[e.ID], g.held[e.ID] = true, e.Key
	delete(g.waiting, e.ID)
	if most := g.limits.KeyPending; most > 0 {
		n := countKey(g.held, e.Key)
		if n > most {
			g.problems.Add("R2", "%s has KEY-PENDING %d, and its workers hold %d entries of key %s: %v", g.name, most, n, e.Key, g.held)
		}
		g.noteReached(n, most, e, SawKeyPending, SawKeyPendingParts)
	}
}

// noteReached counts a sight if the delivery of e has used up a limit.
func (g *Limited) noteReached(used, limit int, e Entry, ordinary, partitioned Sight) {
	switch {
	case used != limit:
	case e.Payload == AfterConvert:
		g.tally.Add(partitioned, 1)
	default:
		g.tally.Add(ordinary, 1)
	}
}

// Acking records that an XACK of delivered entries is about to be sent.
func (g *Limited) Acking(entries []Entry) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, e := range entries {
		delete(g.held, e.ID)
		delete(g.sent, e.ID)
	}
}

// EndRate records that RATE OFF is about to be sent.
func (g *Limited) EndRate() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limits.Rate = 0
}

// Drained checks a group that has neither pending nor new entries.
func (g *Limited) Drained() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) > 0 {
		g.problems.Add("G1", "%s never delivered %v", g.name, g.waiting)
	}
}

// SpreadKeys returns one key for each of so many partitions.
func SpreadKeys(partitions int) (keys []string) {
	for i := 0; len(keys) < partitions; i++ {
		if key := "k" + strconv.Itoa(i); partitionOf(key, partitions) == uint64(len(keys)) {
			keys = append(keys, key)
		}
	}
	return keys
}
