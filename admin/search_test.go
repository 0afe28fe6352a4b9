package admin

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"sort"
	"strconv"
	"testing"
	"testing/synctest"

	"millrace/resp"
)

// filteringNode answers XREVRANGE and XREAD FILTER for one stream. Like a real node, it ends an XREAD after some entries.
type filteringNode struct {
	ids     []entryID
	matches []bool
	fails   func() bool // whether to close the connection instead of the next reply

	looked, sent int // entries
}

const looksOfRead = 200

func (n *filteringNode) row(i int) resp.Value {
	n.sent++
	return resp.Array(resp.BulkString(n.ids[i].String()), resp.Array(resp.BulkString("f"), resp.BulkString("v")))
}

// above returns the index of the first entry above an ID.
func (n *filteringNode) above(id []byte) int {
	if string(id) == "+" {
		return len(n.ids)
	}
	bound := parseID(string(id))
	return sort.Search(len(n.ids), func(i int) bool { return bound.less(n.ids[i]) })
}

func (n *filteringNode) answer(argv [][]byte) resp.Value {
	var rows []resp.Value
	if string(argv[0]) == "XREVRANGE" {
		count, _ := strconv.Atoi(string(argv[5]))
		for i := n.above(argv[2]) - 1; i >= 0 && len(rows) < count; i-- {
			rows = append(rows, n.row(i))
		}
		return resp.Array(rows...)
	}
	count, _ := strconv.Atoi(string(argv[2]))
	first := n.above(argv[len(argv)-1])
	end := first + looksOfRead
	for i := first; i < min(end, len(n.ids)) && len(rows) < count; i++ {
		if n.looked++; n.matches[i] {
			rows = append(rows, n.row(i))
		} else if i == end-1 {
			rows = append(rows, resp.Array(resp.BulkString(n.ids[i].String()), resp.NullArray()))
		}
	}
	if rows == nil {
		return resp.NullArray()
	}
	return resp.Array(resp.Array(resp.BulkString("s"), resp.Array(rows...)))
}

func (n *filteringNode) dial(t *testing.T) *Conn {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		for in := resp.NewReader(far, resp.DefaultLimits); ; {
			argv, err := in.ReadCommand()
			if err != nil || n.fails != nil && n.fails() {
				return
			}
			far.Write(resp.Encode(n.answer(argv), 2))
		}
	}()
	return NewConn(t.Context(), near, 0)
}

// randomStream returns runs of entries, each with its own distance between IDs and its own share of matches.
func randomStream(r *rand.Rand) (n *filteringNode, matching []string) {
	n = &filteringNode{}
	id := entryID{ms: []uint64{0, firstTimeMS, math.MaxUint64 - 1<<45}[r.IntN(3)]}
	for range r.IntN(6) {
		step := []entryID{{0, 1}, {0, 1000}, {0, 1 << 50}, {1, 0}, {1000, 0}, {1 << 30, 0}}[r.IntN(6)]
		share := []float64{0, 0, 0.002, 0.1, 1}[r.IntN(5)]
		for range 1 + r.IntN([]int{20, 3000}[r.IntN(2)]) {
			if id.seq += step.seq; step.ms > 0 {
				id = entryID{ms: id.ms + step.ms}
			}
			match := r.Float64() < share
			if n.ids, n.matches = append(n.ids, id), append(n.matches, match); match {
				matching = append(matching, id.String())
			}
		}
	}
	return n, matching
}

// Both directions yield each match once, although connections break and searches are begun anew.
func TestFiltersYieldEachMatchOnce(t *testing.T) {
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			n, want := randomStream(r)
			n.fails = func() bool { return r.IntN(30) == 0 }
			c := n.dial(t)
			c.Brief = true
			c.Reconnect(t.Context(), func() (*Conn, error) { return n.dial(t), nil }, func(error) {})
			search := func(filter string) (ids []string) {
				for s := c.Search("s", "+", filter); !s.Done(); {
					entries, err := s.Step()
					if err != nil {
						t.Fatal(err)
					}
					for _, e := range entries {
						ids = append(ids, e.ID)
					}
					if r.IntN(8) == 0 {
						s = c.Search("s", s.Until, filter)
					}
				}
				slices.Reverse(ids)
				return ids
			}
			if got := search("f"); !slices.Equal(got, want) {
				t.Fatalf("seed %d: the search has found %d of %d matches", seed, len(got), len(want))
			}
			if got := search(""); !slices.EqualFunc(got, n.ids, func(a string, b entryID) bool { return a == b.String() }) {
				t.Fatalf("seed %d: the search without a filter has found %d of %d entries", seed, len(got), len(n.ids))
			}
			if len(want) < 2 {
				return
			}
			c.Brief = false
			last := 1 + r.IntN(len(want)-1)
			var got []string
			for e, err := range c.ReplayMatches("s", want[0], want[last], "f", func(string) {}) {
				if got = append(got, e.ID); err != nil {
					t.Fatal(err)
				}
			}
			if !slices.Equal(got, want[1:last+1]) {
				t.Fatalf("seed %d: the replay has %d of %d matches", seed, len(got), last)
			}
		})
	}
}

// The node looks at an entry about once, and keeps nearly all that do not match, whatever the IDs are.
func TestSearchCostsWhatItPasses(t *testing.T) {
	const entries = 50_000
	for name, idOf := range map[string]func(i uint64) entryID{
		"one millisecond": func(i uint64) entryID { return entryID{7, i} },
		"one a minute":    func(i uint64) entryID { return entryID{60_000 * i, 0} },
		"partitions":      func(i uint64) entryID { return entryID{i / 50, i % 50 * 1003} },
		"daily bursts":    func(i uint64) entryID { return entryID{i/5000*86_400_000 + i/100, i % 100} },
	} {
		n := &filteringNode{matches: make([]bool, entries)}
		for i := range uint64(entries) {
			n.ids = append(n.ids, idOf(i+1))
		}
		for s := n.dial(t).Search("s", "+", "f"); !s.Done(); {
			if _, err := s.Step(); err != nil {
				t.Fatal(err)
			}
		}
		if n.looked < entries || n.looked > 2*entries || n.sent > entries/100 {
			t.Errorf("%s: the node has looked at %d entries, and sent %d", name, n.looked, n.sent)
		}
	}
}

func TestPercentAt(t *testing.T) {
	got := fmt.Sprint(PercentAt("10-0", "9-5", "20-0"), PercentAt("10-0", "13-7", "20-0"), PercentAt("7-0", "7-1", "7-4"), PercentAt("7-0", "8-0", "7-4"))
	if want := "0 30 25 100"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
