package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

// idsByStream returns the IDs in the reply to a read, and the names in their order.
func idsByStream(t *testing.T, reply resp.Value) (ids map[string][]string, names []string) {
	t.Helper()
	if reply.IsErr() {
		t.Fatalf("%s", reply.Str)
	}
	ids = make(map[string][]string)
	for pair := range slices.Chunk(statetest.Opened(reply).Elems, 2) {
		name := string(pair[0].Str)
		names = append(names, name)
		for _, e := range pair[1].Elems {
			ids[name] = append(ids[name], string(e.Elems[0].Str))
		}
	}
	return ids, names
}

// addSized gives a stream the group g, and the entries 1-0 to n-0 with values of a size.
func addSized(r *statetest.Rig, name string, n, size int) {
	r.Do("XGROUP CREATE " + name + " g 0 MKSTREAM")
	value := strings.Repeat("x", size)
	var adds [][][]byte
	for i := range n {
		adds = append(adds, statetest.Argv("XADD", name, fmt.Sprint(i+1, "-0"), "k", value))
	}
	for some := range slices.Chunk(adds, 100) {
		r.Apply(some...)
	}
}

func TestStreamsShareTheReply(t *testing.T) {
	const group = "XREADGROUP GROUP g w"
	for _, tc := range []struct {
		name, read          string
		busy, entries, size int    // streams before the quiet one, and their entries
		first               string // runs on each stream before its entries are added
		calls               int    // after which all streams were served
	}{
		{"bytes", group + " COUNT 100", 1, 100, 12_000, "", 1},
		{"entries", group, 1, 10_001, 2, "", 1},
		{"NOACK", group + " NOACK", 3, 100, 12_000, "", 1},
		{"CLAIM", group + " CLAIM 0", 2, 100, 12_000, "", 1},
		{"entries beyond the bound", group, 2, 3, 1 << 20, "", 3},
		{"more streams than fit", group, 25, 3, 110_000, "", 3},
		{"busy keys", group, 2, 10_001, 2, "XGROUP CREATE %s g 0 MKSTREAM ORDERED k", 1},
		{"filter", "XREAD FILTER f.k==f.k&&size(f.k)==1", 2, 10_001, 2, "", 1},
		{"blocked XREAD", "XREAD BLOCK 1", 3, 100, 12_000, "", 1},
		{"blocked XREAD with FIELDS", "XREAD BLOCK 1 FIELDS 1 k", 3, 100, 12_000, "", 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := statetest.NewRig(t)
			var names []string
			for i := range tc.busy + 1 {
				names = append(names, fmt.Sprintf("s%02d", i))
				if tc.first != "" {
					r.Do(fmt.Sprintf(tc.first, names[i]))
				}
			}
			for _, name := range names[:tc.busy] {
				addSized(r, name, tc.entries, tc.size)
			}
			addSized(r, names[tc.busy], 1, 1)
			id := " 0"
			if strings.HasPrefix(tc.read, group) {
				id = " >"
			}
			served := make(map[string]bool)
			for range tc.calls {
				r.NowMS++
				reply := readAfterWait(r, tc.read+" STREAMS "+strings.Join(names, " ")+strings.Repeat(id, len(names)))
				if size := len(resp.Encode(reply, 2)); size > 1<<20+tc.size+1000 {
					t.Errorf("a reply has %d bytes", size)
				}
				ids, order := idsByStream(t, reply)
				if !slices.IsSorted(order) {
					t.Errorf("a reply has the order %v", order)
				}
				for name, list := range ids {
					served[name] = true
					if len(slices.Compact(slices.Sorted(slices.Values(list)))) != len(list) {
						t.Errorf("%s repeats an entry: %v", name, list)
					}
				}
			}
			if len(served) != len(names) {
				t.Errorf("%d calls served only %v", tc.calls, served)
			}
		})
	}
}

// readAfterWait runs a read. One with BLOCK runs as if it had waited.
func readAfterWait(r *statetest.Rig, line string) resp.Value {
	if !strings.Contains(line, "BLOCK") {
		return r.Do(line)
	}
	v, err := r.State.Block(statetest.Argv(strings.Fields(line)...)).Read(r.Reader(), r.NowMS, nil)
	if err != nil {
		r.T.Fatal(err)
	}
	return v
}

func TestSharesShortenNoReplyThatFits(t *testing.T) {
	r := statetest.NewRig(t)
	addSized(r, "a", 45, 12_000)
	addSized(r, "b", 45, 12_000)
	var want []string
	for i := range 42 {
		want = append(want, fmt.Sprint(i+1, "-0"))
	}
	for _, name := range []string{"c", "d", "e"} {
		addSized(r, name, 1, 1)
	}
	for _, line := range []string{
		"XREAD BLOCK 1 COUNT 42 STREAMS a c b d e 0 0 0 0 0",
		"XREAD BLOCK 1 COUNT 42 FIELDS 1 k STREAMS a c b d e 0 0 0 0 0",
		"XREADGROUP GROUP g w COUNT 42 STREAMS a c b d e > > > > >",
		"XREADGROUP GROUP g w COUNT 42 STREAMS a c b d e 0 0 0 0 0",
	} {
		ids, names := idsByStream(t, readAfterWait(r, line))
		if !slices.Equal(ids["a"], want) || !slices.Equal(ids["b"], want) || len(names) != 5 {
			t.Errorf("%s: %v", line, ids)
		}
	}
}

func TestCapsKeepPriorities(t *testing.T) {
	r := statetest.NewRig(t)
	addSized(r, "urgent", 200, 12_000)
	addSized(r, "normal", 1, 1)
	for _, option := range []string{"MAXCOUNT 1000", "MAXSIZE 9000000"} {
		r.NowMS++
		if _, names := idsByStream(t, r.Do("XREADGROUP GROUP g w "+option+" STREAMS urgent normal > >")); !slices.Equal(names, []string{"urgent"}) {
			t.Errorf("%s serves %v", option, names)
		}
	}
}

// A stream may give far fewer entries than COUNT, because of its share or, as here, because the reader is near its end.
func TestReadOfManyStreamsReservesLittle(t *testing.T) {
	const streams = 100
	r := statetest.NewRig(t)
	var names string
	for i := range streams {
		addSized(r, fmt.Sprint("s", i), 100, 600)
		names += fmt.Sprint(" s", i)
	}
	reply := r.Read(statetest.Commands("XREAD COUNT 2000 STREAMS" + names + strings.Repeat(" 90", streams))...)[0]
	var used, reserved int
	for _, v := range reply.Elems {
		used += len(v.Str)
		reserved += cap(v.Str)
	}
	if used < streams*6000 || reserved > 2<<20 {
		t.Errorf("a reply of %d bytes holds %d", used, reserved)
	}
}
