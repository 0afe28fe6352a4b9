package list_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"pgregory.net/rapid"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// listModel is a list as a slice.
type listModel []string

// change draws a write on the list k, makes it in the model, and returns it. Few values make many gaps.
func (m *listModel) change(t *rapid.T) string {
	values := rapid.SampledFrom(strings.Fields("a b c d e f g h"))
	v, l := values.Draw(t, "value"), *m
	n, index := rapid.IntRange(0, 3).Draw(t, "count"), rapid.IntRange(0, max(len(l)-1, 0)).Draw(t, "index")
	line := ""
	switch rapid.SampledFrom(strings.Fields("rpush rpush lpush lrem lrem rrem rrem before after lpop rpop ltrim lset rotate copy")).Draw(t, "command") {
	case "rpush":
		more := rapid.SliceOfN(values, 1, 12).Draw(t, "values")
		line, l = "RPUSH k "+strings.Join(more, " "), append(l, more...)
	case "lpush":
		line, l = "LPUSH k "+v, slices.Insert(l, 0, v)
	case "lrem":
		line, l = fmt.Sprint("LREM k ", n, " ", v), withoutFirst(l, n, v)
	case "rrem":
		slices.Reverse(l)
		line, l = fmt.Sprint("LREM k ", -n, " ", v), withoutFirst(l, n, v)
		slices.Reverse(l)
	case "before":
		if line = "LINSERT k BEFORE " + v + " x"; slices.Contains(l, v) {
			l = slices.Insert(l, slices.Index(l, v), "x")
		}
	case "after":
		if line = "LINSERT k AFTER " + v + " a"; slices.Contains(l, v) {
			l = slices.Insert(l, slices.Index(l, v)+1, "a")
		}
	case "lpop":
		line, l = fmt.Sprint("LPOP k ", n), l[min(n, len(l)):]
	case "rpop":
		line, l = "RPOP k", l[:max(len(l)-1, 0)]
	case "ltrim":
		line, l = fmt.Sprint("LTRIM k ", n, " ", index), l[min(n, index+1, len(l)):min(index+1, len(l))]
	case "lset":
		if line = fmt.Sprint("LSET k ", index, " ", v); len(l) > 0 {
			l[index] = v
		}
	case "rotate":
		if line = "LMOVE k k LEFT RIGHT"; len(l) > 0 {
			l = append(l[1:], l[0])
		}
	case "copy":
		line = "COPY k {k}copy REPLACE"
	}
	*m = l
	return line
}

// withoutFirst deletes the first n elements that equal v, or all of them if n is zero.
func withoutFirst(l listModel, n int, v string) listModel {
	removed := 0
	return slices.DeleteFunc(l, func(e string) bool {
		if e == v {
			removed++
		}
		return e == v && (n == 0 || removed <= n)
	})
}

// TestListsAgainstModel runs random writes on one state, and in other batches on a second one. After each, every index has
// the element of the model, and the records agree with each other.
func TestListsAgainstModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		first, second := statetest.OpenRig(rt), &statetest.LazyRig{Rig: statetest.OpenRig(rt)}
		defer first.Close()
		defer second.Close()
		var model listModel
		for range rapid.IntRange(20, 60).Draw(rt, "length") {
			line := model.change(rt)
			if a, b := first.Show(line), resp.Print(second.Run(statetest.Argv(strings.Fields(line)...)), 2); a != b {
				rt.Fatalf("%s answers %s, and in a batch %s", line, a, b)
			}
			first.State.Reset()
			if err := state.Check(first.Reader(), 0, kv.Slots-1); err != nil {
				rt.Fatalf("after %s: %v", line, err)
			}
			var all, each listModel
			for i, e := range first.Do("LRANGE k 0 -1").Elems {
				all, each = append(all, string(e.Str)), append(each, string(first.Do(fmt.Sprint("LINDEX k ", i)).Str))
			}
			if !slices.Equal(all, model) || !slices.Equal(each, model) {
				rt.Fatalf("after %s: LRANGE has %v, LINDEX %v, and the model %v", line, all, each, model)
			}
		}
		second.Commit()
		statetest.SameRecords(rt, first, second.Rig)
	})
}

// TestListsTripWatch checks which commands count as a modification of the list a, b. As in Redis, any LTRIM does.
func TestListsTripWatch(t *testing.T) {
	for line, trips := range map[string]bool{
		"LPUSH l x": true, "RPOP l": true, "LPOP l 2": true, "LSET l 0 a": true, "LREM l 0 a": true, "LINSERT l AFTER a x": true,
		"LTRIM l 0 -1": true, "RPOPLPUSH l l": true, "RPOPLPUSH l {l}other": true, "RPOPLPUSH {l}other l": true,
		"LPOP l 0": false, "LSET l 2 x": false, "LREM l 0 x": false, "LINSERT l AFTER x x": false, "RPOPLPUSH {l}none l": false, "RPOPLPUSH l {l}text": false,
	} {
		r := statetest.NewRig(t)
		expectStarts(r, "RPUSH l a b", ":2", "RPUSH {l}other c", ":1", "SET {l}text v", "+OK")
		before := r.Show("_MODIFIED l")
		if r.Do(line); (r.Show("_MODIFIED l") != before) != trips {
			t.Errorf("%s: a WATCH trips: %v", line, !trips)
		}
	}
}

// TestCheckOfLists loses each element in turn, and puts back each record as it was before an LREM.
func TestCheckOfLists(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("RPUSH l a b c d")
	before := listRecords(r)
	r.Do("LREM l 1 b")
	after := listRecords(r)
	if len(before) != 4 || len(after) != 3 {
		t.Fatalf("%d and %d records", len(before), len(after))
	}
	for key, old := range before {
		for _, damage := range []func(*pebble.Batch) error{
			func(b *pebble.Batch) error { return b.Delete([]byte(key), nil) },
			func(b *pebble.Batch) error { return b.Set([]byte(key), []byte(old), nil) },
		} {
			b := r.DB.NewIndexedBatch()
			if err := damage(b); err != nil {
				t.Fatal(err)
			}
			damaged := pebblekv.NewBatch(b)
			now, _, _ := damaged.Get([]byte(key))
			if err := state.Check(damaged, 0, kv.Slots-1); (err == nil) != (string(now) == after[key]) {
				t.Errorf("with %s: %v", state.PrintRecord([]byte(key), now), err)
			}
			b.Close()
		}
	}
}

// listRecords returns the records of all elements of lists, by their keys.
func listRecords(r *statetest.Rig) map[string]string {
	it, err := r.DB.NewIter(nil)
	if err != nil {
		r.T.Fatal(err)
	}
	defer it.Close()
	records := make(map[string]string)
	for ok := it.First(); ok; ok = it.Next() {
		if strings.HasPrefix(state.PrintKey(it.Key()), "element ") {
			records[string(it.Key())] = string(it.Value())
		}
	}
	return records
}

func TestScanOfLists(t *testing.T) {
	expectStarts(statetest.NewRig(t), "RPUSH l a", ":1", "HSET h f v", ":1", "SCAN 0 TYPE list", `["0", ["l"]]`)
}
