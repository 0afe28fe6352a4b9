package merged

import (
	"fmt"
	"slices"
	"testing"

	"millrace/resp"
)

// sameFields compares two maps, except for the values of some fields.
func sameFields(t *testing.T, got, want resp.Value, except ...string) {
	t.Helper()
	if got.Kind != resp.KindMap || len(got.Elems) != len(want.Elems) {
		t.Fatalf("got %v, want %v", got, want)
	}
	for i := 0; i < len(want.Elems); i += 2 {
		name := string(want.Elems[i].Str)
		if string(got.Elems[i].Str) != name || got.Elems[i+1].String() != want.Elems[i+1].String() && !slices.Contains(except, name) {
			t.Errorf("got %v %v, want %s %v", got.Elems[i], got.Elems[i+1], name, want.Elems[i+1])
		}
	}
}

func TestInfoStream(t *testing.T) {
	r := newReadRig(t, 3, 4)
	r.Run("XADD e MAXLEN 0 * a b")
	sameFields(t, r.ask("XINFO STREAM s"), r.Run("XINFO STREAM e"), "radix-tree-nodes", "last-generated-id", "entries-added")
	for i := range 30 {
		r.add(i, "")
		r.Sleep(0)
	}
	r.twin()
	r.change("XGROUP CREATE s g 0")
	r.Run("XGROUP CREATE o g 0")
	r.change("XCFGSET s TRIM-MAXBYTES 100000")
	r.Run("XCFGSET o TRIM-MAXBYTES 100000")
	r.RunDue()
	for p := range 4 {
		r.on(p, 5, "XREADGROUP GROUP g c STREAMS s >")
	}
	r.Run("XREADGROUP GROUP g c STREAMS o >")
	for _, id := range []int{0, 9} {
		r.on(int(r.added[id].Seq), 1, fmt.Sprint("XDEL s ", r.added[id]))
		r.Run(fmt.Sprint("XDEL o ", r.added[id]))
	}
	for _, form := range []string{"", "FULL", "FULL COUNT 3", "FULL COUNT 0", "POLICY"} {
		want := r.Run("XINFO STREAM o " + form)
		if form == "POLICY" {
			want.Elems = append(want.Elems, resp.BulkString("partitions"), resp.Int(4))
		}
		sameFields(t, r.ask("XINFO STREAM s "+form), want, "radix-tree-keys", "radix-tree-nodes", "bytes", "local-bytes")
	}
	if v := r.try("XINFO STREAM s FULL 3"); v.String() != r.Run("XINFO STREAM o FULL 3").String() {
		t.Errorf("got %v", v)
	}
	if got, one := r.ask("MEMORY USAGE s SAMPLES 0").Int, r.on(0, 2, "MEMORY USAGE s SAMPLES 0").Int; got < 3*one || got > 5*one {
		t.Errorf("four partitions take %d bytes, and one %d", got, one)
	}
}

func TestPartInfo(t *testing.T) {
	r := newReadRig(t, 2, 1)
	r.change("XGROUP CREATE s g 0")
	r.add("a", "")
	r.scale(2)
	info := r.ask("XPART INFO s")
	got := fmt.Sprintf("%s %d %s", mapField(info, "field").Str, mapField(info, "version").Int, mapField(info, "state").Str)
	shards := int64(0)
	for p, row := range mapField(info, "partitions").Elems {
		got += fmt.Sprintf(", %d: %d %d", mapField(row, "number").Int, mapField(row, "length").Int, mapField(row, "waiting-groups").Int)
		if shards += mapField(row, "shard").Int; string(mapField(row, "name").Str) != string(r.layout.NameOf(p)) {
			t.Errorf("got %v", row)
		}
	}
	if want := "k 2 ready, 0: 1 0, 1: 0 1"; got != want || shards != 1 {
		t.Errorf("got %q, want %q on two shards: %v", got, want, info)
	}
	r.Run("_XCHANGE s XGROUP CREATE s h 0")
	if state := mapField(r.ask("XPART INFO s"), "state"); string(state.Str) != "changing" {
		t.Errorf("the state is %v during a change", state)
	}
}
