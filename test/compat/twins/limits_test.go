package twins

import (
	"fmt"
	"slices"
	"strconv"

	"millrace/admin"
)

// A group that reaches a limit may deliver other keys first in each twin. So the twins are not compared after each read. Instead, each
// must deliver exactly as much as the limits allow, and in the end all must have delivered the same entries in the order of their keys.

// limitedGroup is the name of the group of a shift. No other step uses it.
const limitedGroup = "limited"

// limits are the options of a group. Zero means that one is off.
type limits struct {
	maxPending int
	rate       int // for an hour, so that no token comes back while a program runs
	keyPending int // 1 makes the group ordered, and more makes it fair
}

func (l limits) options() (words []string) {
	if l.keyPending == 1 {
		words = append(words, "ORDERED", "k")
	} else if l.keyPending > 1 {
		words = append(words, "FAIR", "k", "KEY-PENDING", strconv.Itoa(l.keyPending))
	}
	if l.maxPending > 0 {
		words = append(words, "MAX-PENDING", strconv.Itoa(l.maxPending))
	}
	if l.rate > 0 {
		words = append(words, "RATE", fmt.Sprint(l.rate, "/1h"))
	}
	return words
}

// someLimits draws limits. The low ones are often below the number of partitions.
func (p *program) someLimits() limits {
	l := limits{maxPending: oneOf(p, 0, 1, 2, 5, 20), rate: oneOf(p, 0, 0, 1, 2, 15), keyPending: oneOf(p, 0, 0, 1, 2, 4)}
	if p.strays { // see keepsOrder
		l.keyPending = 0
	}
	return l
}

// A shift is the life of a group with limits in all twins, from the first entry of the stream to the last.
type shift struct {
	*program
	limits
	count int // of each read
	jobs  map[*twin]*jobs
}

// jobs are the entries that the group of a shift has delivered in one twin.
type jobs struct {
	delivered []entry
	held      []entry // those without an XACK
}

func (p *program) beginShift(l limits, count int) *shift {
	s := &shift{program: p, limits: l, count: count, jobs: map[*twin]*jobs{}}
	for _, w := range p.twins {
		s.jobs[w] = &jobs{}
		w.must(append([]string{"XGROUP", "CREATE", w.stream, limitedGroup, "0"}, l.options()...)...)
	}
	return s
}

// take reads until the group answers null, and checks that a limit holds back each entry that is left.
func (s *shift) take() {
	s.site.total.steps.Add(1)
	for _, w := range s.twins {
		j := s.jobs[w]
		for page := w.next(limitedGroup, "ann", s.count); len(page) > 0; page = w.next(limitedGroup, "ann", s.count) {
			j.delivered, j.held = append(j.delivered, page...), append(j.held, page...)
		}
		reached, waiting := s.reachedLimits(w)
		if waiting == 0 {
			continue
		}
		if len(reached) == 0 {
			w.fatalf("%+v: a read answers null while %d entries wait, after %d deliveries and with %d pending", s.limits, waiting, len(j.delivered), len(j.held))
		}
		if said := w.heldBy(limitedGroup); !slices.Contains(reached, said) {
			w.fatalf("%+v: held-by is %q, but the group has reached %q", s.limits, said, reached)
		}
	}
}

// reachedLimits returns the names of the limits that let the group deliver no more, and the number of entries that wait.
// It fails if a limit is exceeded.
func (s *shift) reachedLimits(w *twin) (reached []string, waiting int) {
	j := s.jobs[w]
	isFull := func(name string, used, limit int) bool {
		if limit > 0 && used > limit {
			w.fatalf("%+v: the group uses %d of its %s", s.limits, used, name)
		}
		return limit > 0 && used == limit
	}
	if isFull("MAX-PENDING", len(j.held), s.maxPending) {
		reached = append(reached, "max-pending")
	}
	if isFull("RATE", len(j.delivered), s.rate) {
		reached = append(reached, "rate")
	}
	delivered, heldOfKey := map[string]bool{}, map[string]int{}
	for _, e := range j.delivered {
		delivered[e.name] = true
	}
	for _, e := range j.held {
		heldOfKey[w.keyOf[e.name]]++
	}
	allKeysBusy := true
	for _, e := range w.all() {
		busy := isFull("KEY-PENDING", heldOfKey[w.keyOf[e.name]], s.keyPending)
		if !delivered[e.name] {
			waiting, allKeysBusy = waiting+1, allKeysBusy && busy
		}
	}
	if allKeysBusy {
		reached = append(reached, "key-pending")
	}
	return reached, waiting
}

func (w *twin) heldBy(group string) string {
	for _, g := range w.must("XINFO", "GROUPS", w.stream, "POLICY").Elems {
		if string(admin.Field(g, "name").Str) == group {
			return string(admin.Field(g, "held-by").Str)
		}
	}
	return ""
}

// finish acknowledges the n oldest jobs, or all if there are fewer.
func (s *shift) finish(n int) {
	for _, w := range s.twins {
		j := s.jobs[w]
		done := min(n, len(j.held))
		w.finish(j.held[:done])
		j.held = j.held[done:]
	}
}

// finish acknowledges jobs of a shift, which must be pending.
func (w *twin) finish(done []entry) {
	for batch := range slices.Chunk(done, 1000) {
		ack := []string{"XACK", w.stream, limitedGroup}
		for _, e := range batch {
			ack = append(ack, e.id)
		}
		if w.must(ack...).Int != int64(len(batch)) {
			w.fatalf("some jobs were not pending")
		}
	}
}

// configure changes MAX-PENDING or RATE.
func (s *shift) configure(options ...string) {
	s.sameReply(func(w *twin) []string {
		return append([]string{"XGROUP", "CFGSET", w.stream, limitedGroup}, options...)
	})
}

// round adds entries, finishes some jobs, and takes new ones. The count of a RATE survives a change, so a higher one gives only the difference.
func (s *shift) round() {
	if !s.compacted { // an XADD would delete a job that only some twins have delivered
		s.add()
	}
	s.finish(oneOf(s.program, 0, 1, 3, 1000))
	if s.rate > 0 && s.rng.IntN(2) == 0 {
		s.rate += oneOf(s.program, 1, 2, 15)
		s.configure("RATE", fmt.Sprint(s.rate, "/1h"))
	}
	s.take()
}

// end works off the rest without MAX-PENDING and RATE, compares the deliveries, and destroys the group.
func (s *shift) end() {
	s.maxPending, s.rate = 0, 0
	s.configure("MAX-PENDING", "OFF", "RATE", "OFF")
	s.same("the deliveries under limits", func(w *twin) string {
		j := s.jobs[w]
		for {
			w.finish(j.held)
			if j.held = w.next(limitedGroup, "ann", 1000); len(j.held) == 0 {
				break
			}
			j.delivered = append(j.delivered, j.held...)
		}
		w.must("XGROUP", "DESTROY", w.stream, limitedGroup)
		if s.strays {
			return unordered(j.delivered)
		}
		return w.byKey(j.delivered)
	})
}

// workUnderLimits is a shift on a stream that keeps its partitions.
func (p *program) workUnderLimits() {
	s := p.beginShift(p.someLimits(), p.count())
	s.round()
	s.round()
	s.end()
}

// scaleUnderLimits is a shift with a CONVERT or a SCALE in its middle.
func (p *program) scaleUnderLimits() {
	s := p.beginShift(p.someLimits(), p.count())
	s.round()
	p.scale()
	for range 3 {
		s.round()
	}
	s.end()
}

// busyKeys is ten times the number of keys that a partition names to its children at once.
const busyKeys = 5000

// runBusyKeys converts and scales a stream while busyKeys keys are at their KEY-PENDING. Each must hold up only its own entries.
func (p *program) runBusyKeys() {
	p.create()
	l := limits{keyPending: 1 + p.rng.IntN(2)}
	l.maxPending = l.keyPending*busyKeys + oneOf(p, 30, 1000) // the first is reached after the SCALE
	s := p.beginShift(l, 1000)
	for range l.keyPending {
		p.addKeys("busy", busyKeys, 1)
	}
	s.take()
	for i := range 2 {
		p.scale()
		p.addKeys("busy", busyKeys, 50)
		p.addKeys(fmt.Sprint("free", i, "-"), 20, 1)
		s.take()
	}
	s.finish((l.keyPending-1)*busyKeys + 600) // frees more than a page of keys
	s.take()
	s.end()
}

// addKeys adds an entry for each of the keys prefix0, prefix<stride> and so on, below prefix<end>.
func (p *program) addKeys(prefix string, end, stride int) {
	var all []addition
	for i := 0; i < end; i += stride {
		p.serial++
		serial, key := strconv.Itoa(p.serial), prefix+strconv.Itoa(i)
		all = append(all, addition{serial: serial, key: key, fields: []string{"n", serial, "k", key}})
	}
	for batch := range slices.Chunk(all, 1000) {
		p.same("XADD", func(w *twin) string { return w.add(batch, func(addition) string { return w.stream }) })
	}
}
