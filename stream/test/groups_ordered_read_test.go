package test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// fillOrdered adds the entries first-0 to last-0 to the stream s, with a key in the field k.
func fillOrdered(r *statetest.Rig, first, last int, key func(n int) string) {
	r.T.Helper()
	var cmds [][][]byte
	for n := first; n <= last; n++ {
		if cmds = append(cmds, statetest.Argv("XADD", "s", strconv.Itoa(n)+"-0", "k", key(n))); len(cmds) == 1000 || n == last {
			r.Apply(cmds...)
			cmds = nil
		}
	}
}

// orderedNumbers returns n for each entry n-0 in a reply of XREADGROUP.
func orderedNumbers(v resp.Value) (numbers []int) {
	v, _, _ = resp.ParseValue(resp.Encode(v, 2))
	for _, s := range v.Elems {
		for _, e := range s.Elems[1].Elems {
			n, _ := strconv.Atoi(strings.TrimSuffix(string(e.Elems[0].Str), "-0"))
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func checkOrdered(r *statetest.Rig) {
	r.T.Helper()
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		r.T.Fatal(err)
	}
}

const orderedRead = "XREADGROUP GROUP g c STREAMS s >"

func wantOrdered(r *statetest.Rig, numbers ...int) {
	r.T.Helper()
	if got := orderedNumbers(r.Do(orderedRead)); !slices.Equal(got, numbers) {
		r.T.Fatalf("the read answers %v, not %v", got, numbers)
	}
}

// wantAvailable checks what a blocked reader of the group g is told.
func wantAvailable(r *statetest.Rig, want int) {
	r.T.Helper()
	b := r.State.Block(statetest.Argv(strings.Fields(orderedRead)...))
	group, _, _ := b.Takes()
	ready, err := b.Ready(r.Reader(), r.NowMS)
	n, err2 := r.State.Stock(r.Reader(), r.NowMS, []byte("s"), group)
	if err != nil || err2 != nil || n != want || ready != (want > 0) {
		r.T.Fatalf("ready %v with %d entries, not %d; errors %v, %v", ready, n, want, err, err2)
	}
}

func oneKey(int) string { return "stuck" }

func TestOrderedStuckKey(t *testing.T) {
	const n = 100_000
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, n, oneKey)
	fillOrdered(r, n+1, n+2, strconv.Itoa)
	wantOrdered(r, 1)
	for left := n - 9999; left > 1; left -= 10_000 { // the first read has examined 1-0 twice: to park it, and to deliver it
		wantAvailable(r, left+2)
		wantOrdered(r)
	}
	wantOrdered(r, n+1, n+2)
	wantAvailable(r, 0)
	for _, line := range []string{"XACK s g 1-0", "XGROUP SETID s g 0", "XGROUP DESTROY s g", "DEL s", "XINFO GROUPS s", "MEMORY USAGE s"} {
		if ops, v := r.WorksOn(statetest.Argv(strings.Fields(line)...)); v.IsErr() || ops > 1000 {
			t.Errorf("%s takes %d operations and answers %v", line, ops, v)
		}
	}
}

// With the longest queues, each acknowledged entry takes the most operations.
func TestOrderedWork(t *testing.T) {
	const keys = 5000
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 3*keys, func(n int) string { return strconv.Itoa(n % keys) })
	r.Do("XREADGROUP GROUP g few COUNT 904 STREAMS s >")
	r.Do(orderedRead)
	r.Do(orderedRead)
	list := func(first, n int) (ids string) {
		for i := range n {
			ids += " " + strconv.Itoa(first+i)
		}
		return ids
	}
	within := func(line string) {
		argv := statetest.Argv(strings.Fields(line)...)
		c, _ := state.Lookup(argv)
		if ops, v := r.WorksOn(argv); v.IsErr() || ops > c.Work.Most(len(argv), 1) {
			t.Errorf("%.40s takes %d operations of %d, and answers %.40s", line, ops, c.Work.Most(len(argv), 1), v.Str)
		}
	}
	spilt := list(keys-499, 500)
	for _, line := range []string{
		"XACK s g" + spilt, "XACKDEL s g DELREF IDS 500" + spilt, "XDELEX s DELREF IDS 500" + spilt, "XDELEX s DELREF IDS 500" + list(2*keys-499, 500),
		"XACKADD s g c IDS 500" + spilt + " ADD {s}out * FIELDS 1 f v", "XTRIM s MAXLEN 0 DELREF", "XGROUP DELCONSUMER s g c", "XGROUP SETID s g 0",
	} {
		within(line)
	}
	r.Do("XACK s g" + list(1, keys))
	checkOrdered(r)
	within(orderedRead)
	r.Do("XTRIM s MAXLEN 0")
	within(orderedRead)
}

func TestOrderedWakesBlockedReaders(t *testing.T) {
	for _, line := range []string{
		"XACK s g 1-0", "XACKDEL s g IDS 1 1-0", "XDELEX s DELREF IDS 1 1-0", "XTRIM s MAXLEN 1 DELREF", "XGROUP DELCONSUMER s g c",
		"XACKADD s g c IDS 1 1-0 ADD {s}out * FIELDS 1 f v",
	} {
		r := statetest.NewRig(t)
		r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
		fillOrdered(r, 1, 2, oneKey)
		wantOrdered(r, 1)
		wantAvailable(r, 0)
		r.State.Touched()
		r.Do(line)
		if names, _ := r.State.Touched(); !slices.ContainsFunc(names, func(name []byte) bool { return string(name) == "s" }) {
			t.Errorf("%s touches only %q", line, names)
		}
		wantAvailable(r, 1)
		wantOrdered(r, 2)
	}
}

func TestOrderedPositionStops(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 2, oneKey)
	wantOrdered(r, 1)
	fillOrdered(r, 3, 4, oneKey)
	fillOrdered(r, 5, 5, strconv.Itoa)
	PretendParked(r.State.LastCall(), "s", "g", 1_000_000-2)
	wantOrdered(r)
	wantAvailable(r, 0)
	r.Do("XACK s g 1-0")
	wantOrdered(r, 2) // and 4-0 is parked
	r.State.Touched()
	r.Do("XTRIM s MAXLEN 2")
	if names, _ := r.State.Touched(); len(names) == 0 {
		t.Error("the trim wakes no blocked reader")
	}
	wantAvailable(r, 1)
	wantOrdered(r, 5)
}

// Otherwise the key of a worker that has crashed would stay busy for ever, once its entry is trimmed.
func TestOrderedClaimFreesKeyOfDeletedEntry(t *testing.T) {
	const claim = "XREADGROUP GROUP g other CLAIM 100 STREAMS s >"
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 2, oneKey)
	wantOrdered(r, 1)
	r.Do("XTRIM s MAXLEN 1")
	for _, want := range [][]int{nil, {2}} {
		if ready, err := r.State.Block(statetest.Argv(strings.Fields(claim)...)).Ready(r.Reader(), r.NowMS); err != nil || ready != (want != nil) {
			t.Errorf("ready %v, error %v; want the entries %v", ready, err, want)
		}
		if got := orderedNumbers(r.Do(claim)); !slices.Equal(got, want) {
			t.Errorf("the read answers %v, not %v", got, want)
		}
		r.NowMS += 100
	}
	checkOrdered(r)
}

// The pending entries of a deleted consumer keep their keys busy until _CLEANUP has removed them.
func TestOrderedLeftovers(t *testing.T) {
	const keys = 4200
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 2*keys, func(n int) string { return strconv.Itoa(n % keys) })
	r.Do("XREADGROUP GROUP g gone STREAMS s >")
	r.Do("XGROUP DELCONSUMER s g gone")
	for range 5 {
		checkOrdered(r)
		r.Do("_CLEANUP")
	}
	if got := orderedNumbers(r.Do(orderedRead)); len(got) != keys || slices.Min(got) != keys+1 {
		t.Fatalf("the read answers %d entries", len(got))
	}
	r.Do("COPY s {s}2")
	r.Run([][]byte{[]byte("RESTORE"), []byte("s"), []byte("0"), r.Do("DUMP s").Str, []byte("REPLACE")})
	checkOrdered(r)
}

func TestOrderedReadsInOneExec(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 30_000, oneKey)
	for _, v := range r.Apply(slices.Repeat([][][]byte{statetest.Argv(strings.Fields(orderedRead)...)}, 3)...) {
		if v.IsErr() {
			t.Fatalf("%s", v.Str)
		}
	}
}

// BenchmarkOrdered reads and acknowledges 100 entries with 10,000 random keys, each command in a batch of its own. With several
// workers, the others' entries are pending meanwhile, so that more are parked.
func BenchmarkOrdered(b *testing.B) {
	for _, workers := range []int{1, 8} {
		for _, option := range []string{"", "ORDERED k", "FAIR k"} {
			b.Run(fmt.Sprintf("workers=%d/%s", workers, cmp.Or(option, "ordinary")), func(b *testing.B) {
				r, rnd := statetest.NewRig(b), rand.New(rand.NewPCG(1, 2))
				r.Do("XGROUP CREATE s g 0 MKSTREAM " + option)
				fillOrdered(r, 1, 100*b.N+10_000, func(int) string { return "customer" + strconv.Itoa(rnd.IntN(10_000)) })
				read := statetest.Argv(strings.Fields("XREADGROUP GROUP g c COUNT 100 STREAMS s >")...)
				var acks [][][]byte
				b.ResetTimer()
				for range b.N {
					r.NowMS++
					ack := statetest.Argv("XACK", "s", "g")
					for _, e := range r.Apply(read)[0].Elems[1].Elems {
						id, _, _ := resp.ParseValue(e.Str)
						ack = append(ack, id.Str)
					}
					if acks = append(acks, ack); len(acks) == workers {
						if n := r.Apply(acks[0])[0].Int; n != 100 {
							b.Fatalf("%d entries were acknowledged", n)
						}
						acks = acks[1:]
					}
				}
			})
		}
	}
}

// An ordered group parks nothing of an ordinary backlog, and only a part of a flood.
func TestOrderedBacklogIsNotParked(t *testing.T) {
	for keys, most := range map[int]int64{200: 0, 4: 34_000} {
		r := statetest.NewRig(t)
		r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
		fillOrdered(r, 1, 45_000, func(n int) string { return strconv.Itoa(n % keys) })
		for range 40 {
			for _, n := range orderedNumbers(r.Do("XREADGROUP GROUP g c COUNT 2 STREAMS s >")) {
				r.Do(fmt.Sprintf("XACK s g %d-0", n))
			}
		}
		if parked := r.Do("_CENSUSGROUPS s g").Elems[0].Elems[10].Int; parked > most || parked < most/2 {
			t.Errorf("with %d keys, %d entries are parked", keys, parked)
		}
	}
}
