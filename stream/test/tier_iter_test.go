package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

// withDeadBlocks returns a rig whose stream s has a held cold block, so many that a trim with ACKED has removed, and one
// more, which begins with the entry next-0. The two live blocks are loaded, and the group late has read neither.
func withDeadBlocks(t *testing.T, dead int) (r *coldRig, next int) {
	t.Helper()
	next = 4*dead + 5
	r = allCold(t, next+3, 1)
	r.wantReply("XGROUP SETID s g $", "OK")
	for r.show(fmt.Sprint("XTRIM s MINID ", next, " ACKED")) != ":0" {
	}
	r.wantReply("XLEN s", ":8")
	r.wantReply("XGROUP CREATE s late 0", "OK")
	r.applyCold(statetest.Argv("XRANGE", "s", "-", "+"))
	return r, next
}

// Dead blocks stay in the manifest until their segments are rewritten, and there may be any number of them. The test counts
// look-ups, not steps, because Pebble steps over the tombstones of their chunks until it compacts them.
func TestColdLookupsDoNotGrowWithDeadBlocks(t *testing.T) {
	calls := []struct{ line, want string }{ // {a} to {d} are the entries of the last block
		{"XREADGROUP GROUP late c STREAMS s >", `"4-0", ["f", "value-4."]], ["{a}"`},
		{"XREADGROUP GROUP late c COUNT 1 STREAMS s >", `"1-0"`},
		{"XRANGE s 5 + COUNT 1", `[["{a}"`},
		{"XREVRANGE s ({a} - COUNT 1", `[["4-0"`},
		{"XDEL s {a} {b} {c} {d}", ":4"},
	}
	work := func(dead int) (lookups []int) {
		r, next := withDeadBlocks(t, dead)
		id := func(i int) string { return fmt.Sprint(next+i, "-0") }
		ids := strings.NewReplacer("{a}", id(0), "{b}", id(1), "{c}", id(2), "{d}", id(3))
		for _, c := range calls {
			n, reply := r.CountsOn(statetest.Argv(strings.Fields(ids.Replace(c.line))...))
			if got, want := resp.Print(statetest.Opened(reply), 2), ids.Replace(c.want); !strings.Contains(got, want) {
				t.Fatalf("%s with %d dead blocks: got %s, want %s in it", c.line, dead, got, want)
			}
			lookups = append(lookups, n.Lookups)
		}
		return lookups
	}
	few, many := work(300), work(1500)
	for i, c := range calls {
		if many[i] > few[i] {
			t.Errorf("%s: %d look-ups with 300 dead blocks, and %d with 1,500", c.line, few[i], many[i])
		}
	}
}

// A rewrite narrows a block to its live entries, but not its chunk. The last chunk is in the head, and may be cold or hot.
func TestColdReadsPassDeadBlocks(t *testing.T) {
	r := allCold(t, 40, 0)
	live := strings.Fields("1-0 2-0 3-0 4-0 14-0 15-0 25-0 26-0 27-0 28-0 38-0 39-0")
	for i := 1; i <= 40; i++ {
		if id := fmt.Sprint(i, "-0"); !slices.Contains(live, id) {
			r.do("XDEL s " + id)
		}
	}
	compare := func() {
		t.Helper()
		for from := 1; from <= 41; from++ {
			for to := from; to <= 41; to += 3 {
				want := slices.DeleteFunc(slices.Clone(live), func(id string) bool { return msOf(id) < from || to < msOf(id) })
				r.wantEntries(r.do(fmt.Sprint("XRANGE s ", from, " ", to)).Elems, strings.Join(want, " "))
				slices.Reverse(want)
				r.wantEntries(r.do(fmt.Sprint("XREVRANGE s ", to, " ", from)).Elems, strings.Join(want, " "))
			}
		}
	}
	compare()

	r.keep(0)
	r.do("XDEL s 14-0 15-0 38-0 39-0")
	live = strings.Fields("1-0 2-0 3-0 4-0 25-0 26-0 27-0 28-0")
	compare()

	r.do("XADD s 41-0 f v")
	live = append(live, "41-0")
	compare()
}

// The trim must not cross the tombstones of the chunks that it has removed again for each further block.
func TestColdTrimBehindAHeldBlockIsLinear(t *testing.T) {
	r := allCold(t, 4000, 1)
	r.wantReply("XGROUP SETID s g $", "OK")
	ops, reply := r.WorksOn(statetest.Argv("XTRIM", "s", "MINID", "3997", "ACKED"))
	if blocks := int(reply.Int / 4); blocks < 100 || ops > 32*blocks {
		t.Fatalf("%d operations for %d blocks", ops, blocks)
	}
}
