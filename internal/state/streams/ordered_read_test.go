package streams_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/internal/state"
	"millrace/internal/state/streams"
	"millrace/kv"
	"millrace/resp"
)

// fillOrdered adds the entries first-0 to last-0 to the stream s, with a key in the field k.
func fillOrdered(r *rig, first, last int, key func(n int) string) {
	r.t.Helper()
	var cmds [][][]byte
	for n := first; n <= last; n++ {
		if cmds = append(cmds, argvOf("XADD", "s", strconv.Itoa(n)+"-0", "k", key(n))); len(cmds) == 1000 || n == last {
			r.apply(cmds...)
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

func checkOrdered(r *rig) {
	r.t.Helper()
	if err := state.Check(r.reader(), 0, kv.Slots-1); err != nil {
		r.t.Fatal(err)
	}
}

const orderedRead = "XREADGROUP GROUP g c STREAMS s >"

func wantOrdered(r *rig, numbers ...int) {
	r.t.Helper()
	if got := orderedNumbers(r.do(orderedRead)); !slices.Equal(got, numbers) {
		r.t.Fatalf("the read answers %v, not %v", got, numbers)
	}
}

// wantAvailable checks what a blocked reader of the group g is told.
func wantAvailable(r *rig, want int) {
	r.t.Helper()
	b := r.state.Block(argvOf(strings.Fields(orderedRead)...))
	group, _, _ := b.Takes()
	ready, err := b.Ready(r.reader(), r.nowMS)
	n, err2 := r.state.Stock(r.reader(), r.nowMS, []byte("s"), group)
	if err != nil || err2 != nil || n != want || ready != (want > 0) {
		r.t.Fatalf("ready %v with %d entries, not %d; errors %v, %v", ready, n, want, err, err2)
	}
}

func oneKey(int) string { return "stuck" }

func TestOrderedStuckKey(t *testing.T) {
	const n = 100_000
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, n, oneKey)
	fillOrdered(r, n+1, n+2, strconv.Itoa)
	wantOrdered(r, 1)
	for left := n - 10_000; left > 0; left -= 10_000 {
		wantAvailable(r, left+2)
		wantOrdered(r)
	}
	wantOrdered(r, n+1, n+2)
	wantAvailable(r, 0)
	for _, line := range []string{"XACK s g 1-0", "XGROUP SETID s g 0", "XGROUP DESTROY s g", "DEL s", "XINFO GROUPS s", "MEMORY USAGE s"} {
		if ops, v := r.worksOn(argvOf(strings.Fields(line)...)); v.IsErr() || ops > 1000 {
			t.Errorf("%s takes %d operations and answers %v", line, ops, v)
		}
	}
}

// With the longest queues, each acknowledged entry takes the most operations.
func TestOrderedWork(t *testing.T) {
	const keys = 5000
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 3*keys, func(n int) string { return strconv.Itoa(n % keys) })
	r.do("XREADGROUP GROUP g few COUNT 904 STREAMS s >")
	r.do(orderedRead)
	r.do(orderedRead)
	list := func(first, n int) (ids string) {
		for i := range n {
			ids += " " + strconv.Itoa(first+i)
		}
		return ids
	}
	within := func(line string) {
		argv := argvOf(strings.Fields(line)...)
		c, _ := state.Lookup(argv)
		if ops, v := r.worksOn(argv); v.IsErr() || ops > c.Work.Most(len(argv), 1) {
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
	r.do("XACK s g" + list(1, keys))
	checkOrdered(r)
	within(orderedRead)
	r.do("XTRIM s MAXLEN 0")
	within(orderedRead)
}

func TestOrderedWakesBlockedReaders(t *testing.T) {
	for _, line := range []string{
		"XACK s g 1-0", "XACKDEL s g IDS 1 1-0", "XDELEX s DELREF IDS 1 1-0", "XTRIM s MAXLEN 1 DELREF", "XGROUP DELCONSUMER s g c",
		"XACKADD s g c IDS 1 1-0 ADD {s}out * FIELDS 1 f v",
	} {
		r := newRig(t)
		r.do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
		fillOrdered(r, 1, 2, oneKey)
		wantOrdered(r, 1)
		wantAvailable(r, 0)
		r.state.Touched()
		r.do(line)
		if names, _ := r.state.Touched(); !slices.ContainsFunc(names, func(name []byte) bool { return string(name) == "s" }) {
			t.Errorf("%s touches only %q", line, names)
		}
		wantAvailable(r, 1)
		wantOrdered(r, 2)
	}
}

func TestOrderedPositionStops(t *testing.T) {
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 2, oneKey)
	wantOrdered(r, 1)
	fillOrdered(r, 3, 4, oneKey)
	fillOrdered(r, 5, 5, strconv.Itoa)
	streams.PretendParked(state.LastCall(r.state), "s", "g", 1_000_000-2)
	wantOrdered(r)
	wantAvailable(r, 0)
	r.do("XACK s g 1-0")
	wantOrdered(r, 2) // and 4-0 is parked
	r.state.Touched()
	r.do("XTRIM s MINID 4")
	if names, _ := r.state.Touched(); len(names) == 0 {
		t.Error("the trim wakes no blocked reader")
	}
	wantAvailable(r, 1)
	wantOrdered(r, 5)
}

// Otherwise the key of a worker that has crashed would stay busy for ever, once its entry is trimmed.
func TestOrderedClaimFreesKeyOfDeletedEntry(t *testing.T) {
	const claim = "XREADGROUP GROUP g other CLAIM 100 STREAMS s >"
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 2, oneKey)
	wantOrdered(r, 1)
	r.do("XTRIM s MAXLEN 1")
	for _, want := range [][]int{nil, {2}} {
		if ready, err := r.state.Block(argvOf(strings.Fields(claim)...)).Ready(r.reader(), r.nowMS); err != nil || ready != (want != nil) {
			t.Errorf("ready %v, error %v; want the entries %v", ready, err, want)
		}
		if got := orderedNumbers(r.do(claim)); !slices.Equal(got, want) {
			t.Errorf("the read answers %v, not %v", got, want)
		}
		r.nowMS += 100
	}
	checkOrdered(r)
}

// The pending entries of a deleted consumer keep their keys busy until _CLEANUP has removed them.
func TestOrderedLeftovers(t *testing.T) {
	const keys = 4200
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 2*keys, func(n int) string { return strconv.Itoa(n % keys) })
	r.do("XREADGROUP GROUP g gone STREAMS s >")
	r.do("XGROUP DELCONSUMER s g gone")
	for range 5 {
		checkOrdered(r)
		r.do("_CLEANUP")
	}
	if got := orderedNumbers(r.do(orderedRead)); len(got) != keys || slices.Min(got) != keys+1 {
		t.Fatalf("the read answers %d entries", len(got))
	}
	r.do("COPY s {s}2")
	r.run([][]byte{[]byte("RESTORE"), []byte("s"), []byte("0"), r.do("DUMP s").Str, []byte("REPLACE")})
	checkOrdered(r)
}

func TestOrderedReadsInOneExec(t *testing.T) {
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 30_000, oneKey)
	for _, v := range r.apply(slices.Repeat([][][]byte{argvOf(strings.Fields(orderedRead)...)}, 3)...) {
		if v.IsErr() {
			t.Fatalf("%s", v.Str)
		}
	}
}

// BenchmarkOrdered reads and acknowledges 100 entries with 10,000 random keys, each command in a batch of its own. With several
// workers, the others' entries are pending meanwhile, so that more are parked.
func BenchmarkOrdered(b *testing.B) {
	for _, workers := range []int{1, 8} {
		for _, option := range []string{"", "ORDERED k"} {
			b.Run(fmt.Sprintf("workers=%d/ordered=%v", workers, option != ""), func(b *testing.B) {
				r, rnd := newRig(b), rand.New(rand.NewPCG(1, 2))
				r.do("XGROUP CREATE s g 0 MKSTREAM " + option)
				fillOrdered(r, 1, 100*b.N+10_000, func(int) string { return "customer" + strconv.Itoa(rnd.IntN(10_000)) })
				read := argvOf(strings.Fields("XREADGROUP GROUP g c COUNT 100 STREAMS s >")...)
				var acks [][][]byte
				b.ResetTimer()
				for range b.N {
					r.nowMS++
					ack := argvOf("XACK", "s", "g")
					for _, e := range r.apply(read)[0].Elems[1].Elems {
						id, _, _ := resp.ParseValue(e.Str)
						ack = append(ack, id.Str)
					}
					if acks = append(acks, ack); len(acks) == workers {
						if n := r.apply(acks[0])[0].Int; n != 100 {
							b.Fatalf("%d entries were acknowledged", n)
						}
						acks = acks[1:]
					}
				}
			})
		}
	}
}
