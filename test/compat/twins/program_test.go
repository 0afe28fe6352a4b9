package twins

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/admin"
)

// A program draws steps, and runs each on all twins.
type program struct {
	t     *testing.T
	site  *site
	rng   *rand.Rand
	twins []*twin // the first is ordinary and local, the second partitioned and local

	partitions int
	converts   bool // each stream begins as an ordinary one, and its first scale is a CONVERT
	scaled     bool // since the stream was created
	strays     bool // XREPLAY may have added an entry to a partition that no longer has its key
	compacted  bool
	groups     map[string]*group
	serial     int        // of the last entry
	idempotent []addition // the XADDs that may be repeated
}

// group is what a program knows of a consumer group. The group's name says its kind; see groupKinds.
type group struct {
	paused bool
	// moved says that XGROUP SETID or XREPLAY has been used.
	moved bool
	// parks says that the group may have parked entries, which later steps may have deleted.
	parks bool
	// keyPending is how many entries of a key the group "ordered" may have pending. Above 1 it is a fair group.
	keyPending int
}

// A step draws its arguments, and then calls program.same. It does nothing if the program's state does not allow it.
type step struct {
	weight int
	run    func(*program)
}

var steps = []step{
	{20, (*program).add}, {3, (*program).addDirectly}, {2, (*program).addAndTrim}, {2, (*program).addDelayed},
	{4, (*program).delete}, {2, (*program).trim}, {4, (*program).transaction}, {5, (*program).mark},
	{5, (*program).scan}, {3, (*program).follow}, {1, (*program).compact}, {1, (*program).recreate},
	{6, (*program).createGroup}, {1, (*program).destroyGroup}, {3, (*program).moveGroup}, {1, (*program).pauseGroup},
	{2, (*program).changeConsumer}, {14, (*program).deliver}, {4, (*program).workInOrder}, {3, (*program).readHistory},
	{6, (*program).acknowledge}, {6, (*program).giveBack}, {3, (*program).claim}, {3, (*program).autoClaim},
	{3, (*program).listPending}, {3, (*program).replay}, {2, (*program).misuse}, {8, (*program).describe},
	{1, (*program).workUnderLimits},
}

func newProgram(t *testing.T, s *site, rng *rand.Rand, number uint64) *program {
	p := &program{t: t, site: s, rng: rng, partitions: 1 + rng.IntN(3), converts: number%2 == 1}
	kinds := []string{"ordinary", "partitioned", "ordinary-cold", "partitioned-cold"}
	if number%3 == 2 { // this program may use what tiering excludes
		kinds = kinds[:2]
	}
	conns := s.connect(t)
	for i, kind := range kinds {
		p.twins = append(p.twins, &twin{t: t, site: s, conns: conns, stream: fmt.Sprint(kind, ":", number), grows: i%2 == 1, cold: i >= 2})
	}
	return p
}

func (p *program) tiered() bool { return len(p.twins) > 2 }

// run takes n random steps. Each of the changes that no client should notice comes twice, at random places.
func (p *program) run(n int) {
	var urn []step
	for _, s := range steps {
		urn = append(urn, slices.Repeat([]step{s}, s.weight)...)
	}
	plan := slices.Repeat([]func(*program){(*program).cool, (*program).scaleUnderLimits, (*program).split}, 2)
	if p.converts {
		plan = append(plan, (*program).scaleUnderLimits)
	}
	for range n {
		plan = append(plan, oneOf(p, urn...).run)
	}
	p.rng.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	p.create()
	for _, run := range plan {
		run(p)
	}
	p.describe()
}

// same runs a step on all twins, and fails unless they return the same text.
func (p *program) same(name string, run func(*twin) string) {
	p.t.Helper()
	p.site.total.steps.Add(1)
	want := run(p.twins[0])
	for _, w := range p.twins[1:] {
		if got := run(w); got != want {
			ordinary := p.twins[0].history
			w.fatalf("%s gives\n\t%s\nbut the ordinary stream gives\n\t%s\nafter\n\t%s",
				name, got, want, strings.Join(ordinary[max(len(ordinary)-10, 0):], "\n\t"))
		}
	}
}

func oneOf[T any](p *program, choices ...T) T { return choices[p.rng.IntN(len(choices))] }

// option returns one of several runs of words.
func (p *program) option(choices ...string) []string { return strings.Fields(oneOf(p, choices...)) }

func (p *program) consumer() string { return oneOf(p, "ann", "bob", "eve") }

func (p *program) count() int { return oneOf(p, 1, 3, 10, 10, 1000, 1000) }

func (p *program) someMark() int { return p.rng.IntN(len(p.twins[0].marks)) }

// someGroup returns one of the groups that exist, and false if there is none.
func (p *program) someGroup() (string, bool) {
	if len(p.groups) == 0 {
		return "", false
	}
	return oneOf(p, slices.Sorted(maps.Keys(p.groups))...), true
}

// someEntries returns the names of a few entries. Some may be deleted, repeated or unknown.
func (p *program) someEntries() (names []string) {
	known := append([]string{"unknown"}, p.twins[0].names...)
	for range 1 + p.rng.IntN(6) {
		names = append(names, oneOf(p, known...))
	}
	return names
}

// somePending is someEntries, but most entries are pending in a group.
func (p *program) somePending(group string) []string {
	names := p.someEntries()
	if pending := p.twins[0].pending(group); len(pending) > 0 {
		for i := range names {
			if p.rng.IntN(6) > 0 {
				names[i] = oneOf(p, pending...)[0]
			}
		}
	}
	return names
}

// counted returns the arguments "IDS n id…".
func counted(ids []string) []string { return append([]string{"IDS", strconv.Itoa(len(ids))}, ids...) }

func (p *program) create() {
	p.groups, p.idempotent, p.scaled, p.strays, p.compacted = map[string]*group{}, nil, false, false, false
	for _, w := range p.twins {
		w.forget()
		if w.partitioned = w.grows && !p.converts; w.partitioned {
			w.must("XPART", "CREATE", w.stream, strconv.Itoa(p.partitions), "BY", "k")
		} else {
			w.must("XGROUP", "CREATE", w.stream, "maker", "0", "MKSTREAM")
			w.must("XGROUP", "DESTROY", w.stream, "maker")
		}
		w.must("XCFGSET", w.stream, "IDMP-DURATION", "3600", "IDMP-MAXSIZE", "10000")
		w.countLag()
		if w.cold {
			w.must("XCFGSET", w.stream, "LOCAL-MAXAGE", "1s")
		}
	}
}

// recreate deletes the stream, and sometimes leaves its dead letters to the next one.
func (p *program) recreate() {
	keepsLetters := p.rng.IntN(2) == 0 && !p.converts // an ordinary stream cannot send letters to a partitioned one
	if p.rng.IntN(3) > 0 {
		return
	}
	p.same("DEL", func(w *twin) string {
		deleted := w.text(w.do("DEL", w.stream))
		if !keepsLetters || w.must("XLEN", w.letters()).Int == 0 {
			w.must("DEL", w.letters())
		}
		return deleted + w.text(w.do("EXISTS", w.stream, w.letters()))
	})
	p.create()
}

// cool waits until all entries of the cold twins are in the bucket.
func (p *program) cool() {
	for _, w := range p.twins[2:] {
		w.await("all entries are cold", func() bool {
			return admin.Plain(admin.Field(w.must("XINFO", "STREAM", w.stream, "POLICY"), "local-bytes")) == "0"
		})
	}
}

func (p *program) scale() {
	if !p.mayScale() {
		return
	}
	if p.twins[1].partitioned {
		p.partitions *= oneOf(p, 2, 2, 3)
	}
	for _, w := range p.twins {
		if w.partitioned {
			w.must("XPART", "SCALE", w.stream, strconv.Itoa(p.partitions))
		} else if w.grows {
			p.convert(w)
		}
	}
	p.scaled = true
	p.site.total.scales.Add(1)
}

// convert gives a twin its first partitions.
func (p *program) convert(w *twin) {
	w.must("XPART", "CONVERT", w.stream, strconv.Itoa(p.partitions), "BY", "k")
	w.partitioned = true
	p.convertLetters(w)
	p.keepConsumers(w)
}

func (p *program) split() {
	w := p.twins[len(p.twins)-1]
	p.site.split(w, oneOf(p, append(w.partitionNames(), w.stream)...))
}

func (w *twin) partitionNames() (names []string) {
	if !w.partitioned {
		return nil
	}
	for _, part := range admin.Field(w.must("XPART", "INFO", w.stream), "partitions").Elems {
		names = append(names, string(admin.Field(part, "name").Str))
	}
	return names
}

// describe compares all that can be read without a change.
func (p *program) describe() {
	lags := map[string]int64{} // in the ordinary stream
	p.same("the description", func(w *twin) string {
		entries := w.all()
		info, full := w.must("XINFO", "STREAM", w.stream), w.must("XINFO", "STREAM", w.stream, "FULL", "COUNT", "0")
		w.checkEnds(info, entries)
		out := w.byKey(entries) + w.byKey(w.entries(admin.Field(full, "entries"))) + w.text(w.do("XLEN", w.stream)) + w.text(w.do("TYPE", w.stream)) +
			w.fields(info, "length", "entries-added", "groups") + w.fields(full, "length", "entries-added") + fmt.Sprint(slices.Sorted(maps.Keys(w.letterIDs())))
		for _, g := range admin.Field(full, "groups").Elems {
			out += "\n\tfull: " + w.fields(g, "name", "pel-count") + p.lag(w, g, len(entries), lags) + strconv.Itoa(len(admin.Field(g, "pending").Elems))
		}
		for _, g := range w.must("XINFO", "GROUPS", w.stream).Elems {
			name := string(admin.Field(g, "name").Str)
			out += "\n\t" + w.fields(g, "name", "consumers", "pending") + p.lag(w, g, len(entries), lags) + fmt.Sprint(w.pending(name))
			for _, c := range w.must("XINFO", "CONSUMERS", w.stream, name).Elems {
				out += w.fields(c, "name", "pending")
			}
		}
		return out
	})
}
