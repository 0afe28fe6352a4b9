package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// longTrimEntries is the length of the stream in TestLongTrims: 50 chunks.
const longTrimEntries = 5000

// TestLongTrims trims so many entries at once that trims write range tombstones, and then
// goes on with the rest of the stream.
func TestLongTrims(t *testing.T) {
	for _, c := range []struct {
		trim string
		want int // entries that it deletes
	}{
		{"MAXLEN 100", 4900},
		{"MAXLEN 0", 5000},
		{"MAXLEN = 1", 4999},
		{"MAXLEN 3500", 1500},
		{"MINID 4321", 4320},
		{"MINID = 5000", 4999},
		{"MINID 5001", 5000},
		{"MAXLEN ~ 100 LIMIT 0", 4900},
		{"MAXLEN ~ 0 LIMIT 0", 5000},
		{"MAXLEN ~ 0 LIMIT 1234", 1200},
		{"MAXLEN ~ 150", 4800},
		{"MINID ~ 4321 LIMIT 0", 4300},
		{"MINID ~ 4321 LIMIT 4000", 4000},
		{"MINID ~ 9999 LIMIT 0", 5000},
	} {
		for _, forget := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/forget=%v", c.trim, forget), func(t *testing.T) {
				testLongTrim(t, c.trim, c.want, forget)
			})
		}
	}
}

// testLongTrim runs one trim, which must delete want entries. With forget the state drops its
// caches before each trim.
func testLongTrim(t *testing.T, trim string, want int, forget bool) {
	r := statetest.NewRig(t)
	fill(r, "s", 1, longTrimEntries)
	if forget {
		r.State.Reset()
	}
	if got := r.Show("XTRIM s " + trim); got != fmt.Sprintf(":%d", want) {
		t.Fatalf("%s of %d entries were deleted", got, longTrimEntries)
	}
	check := func() {
		t.Helper()
		if err := state.Check(pebblekv.Reader{R: r.DB}, 0, kv.Slots-1); err != nil {
			t.Fatal(err)
		}
	}
	check()
	first := "[]"
	if want < longTrimEntries {
		first = fmt.Sprintf(`[["%d-0", ["f", "v"]]]`, want+1)
	}
	if got := r.Show("XRANGE s - + COUNT 1"); got != first {
		t.Errorf("the first entry is %s, not %s", got, first)
	}
	fill(r, "s", longTrimEntries+1, longTrimEntries+50)
	if forget {
		r.State.Reset()
	}
	if got := r.Show("XTRIM s MAXLEN 20"); got != fmt.Sprintf(":%d", longTrimEntries+50-want-20) {
		t.Errorf("the second trim deleted %s", got)
	}
	check()
	if got := r.Show("DEL s"); got != ":1" {
		t.Error(got)
	}
	check()
	if got := dump(r); len(got) != 1 || !strings.HasPrefix(got[0], "system") {
		t.Errorf("DEL leaves %q", got)
	}
}

// fill adds the entries first-0 to last-0 as one record.
func fill(r *statetest.Rig, key string, first, last int) {
	var cmds [][][]byte
	for i := first; i <= last; i++ {
		cmds = append(cmds, statetest.Argv("XADD", key, fmt.Sprint(i), "f", "v"))
	}
	for _, v := range r.Apply(cmds...) {
		if v.IsErr() {
			r.T.Fatalf("%v", v)
		}
	}
}

// TestDeletedLong deletes a stream with many pending entries, which also had many entries.
func TestDeletedLong(t *testing.T) {
	r := statetest.NewRig(t)
	fill(r, "s", 1, 3000)
	for _, line := range []string{
		"XGROUP CREATE s g 0", "XGROUP CREATE s h 0", "XREADGROUP GROUP g c COUNT 2000 STREAMS s >", "XADD s IDMP p i * f v",
		"XTRIM s MAXLEN 1",
	} {
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	fill(r, "t", 1, 100)
	if got := r.Show("UNLINK s nokey"); got != ":1" {
		t.Error(got)
	}
	for _, rec := range dump(r) {
		if strings.Contains(rec, `"s"`) && !strings.HasPrefix(rec, "system") {
			t.Errorf("left behind: %s", rec)
		}
	}
	if got := r.Show("XLEN t"); got != ":100" {
		t.Error(got)
	}
}

// dump returns all records as text.
func dump(r *statetest.Rig) []string {
	it, err := r.DB.NewIter(nil)
	if err != nil {
		r.T.Fatal(err)
	}
	defer it.Close()
	var out []string
	for ok := it.First(); ok; ok = it.Next() {
		out = append(out, state.PrintRecord(it.Key(), it.Value()))
	}
	return out
}

// TestTrimStepsAreBounded trims more entries with references than one command may. Each of three
// commands deletes as many as it may, the next one the rest, and the last one finds none. No _DUE runs between them.
func TestTrimStepsAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it fills a long stream")
	}
	const entries = 100_000
	for _, refs := range []string{"DELREF", "ACKED"} {
		r := statetest.NewRig(t)
		for from := 0; from < entries; from += 1000 {
			var add [][][]byte
			for i := range 1000 {
				add = append(add, statetest.Argv("XADD", "s", fmt.Sprintf("%d-1", from+i+1), "f", "v"))
			}
			r.Apply(add...)
		}
		r.Do("XGROUP CREATE s g 0")
		r.Do("XREADGROUP GROUP g c COUNT 1000 STREAMS s >")
		if refs == "ACKED" {
			r.Do(fmt.Sprintf("XGROUP SETID s g %d-1", entries)) // the group has read all, and holds the first 1,000
		}
		held, deleted, calls := 0, 0, 0
		if refs == "ACKED" {
			held = 1000
		}
		for n := -1; n != 0; calls++ {
			n = int(r.Do("XTRIM s MAXLEN 0 " + refs).Int)
			deleted += n
		}
		if deleted != entries-held || calls != 5 {
			t.Errorf("%s: %d calls have deleted %d entries", refs, calls, deleted)
		}
		if got := r.Show("XLEN s"); got != fmt.Sprintf(":%d", held) {
			t.Errorf("%s: %s entries are left", refs, got)
		}
		if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
			t.Error(err)
		}
	}
}

// TestGreatestID deletes a stream's entries in every way when one of them has the greatest ID, which
// no end of a range may leave out.
func TestGreatestID(t *testing.T) {
	const greatest = "18446744073709551615-18446744073709551615"
	for _, before := range []int{0, 3, 2000} { // other entries
		for _, commands := range [][]string{
			{"XTRIM s MAXLEN 0"},
			{"XTRIM s MAXLEN 0 DELREF"},
			{"XTRIM s MAXLEN ~ 0 LIMIT 0"},
			{"XDEL s " + greatest, "XTRIM s MAXLEN 0"},
			{"XACK s g " + greatest, "XDELEX s ACKED IDS 1 " + greatest},
			{"XACKDEL s g IDS 1 " + greatest},
			{"XCLAIM s g b 0 " + greatest, "XGROUP DELCONSUMER s g b"},
			{"XAUTOCLAIM s g b 0 0 COUNT 3000", "XGROUP DESTROY s g"},
			{"COPY s {s}t", "XTRIM {s}t MAXLEN 0", "DEL {s}t"},
			{"RENAME s {s}t", "XTRIM {s}t MAXLEN 0", "DEL {s}t"},
		} {
			r := statetest.NewRig(t)
			if before > 0 {
				fill(r, "s", 1, before)
			}
			commands = append([]string{"XADD s " + greatest + " f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g a STREAMS s >"}, commands...)
			for _, line := range append(commands, "DEL s") {
				if got := r.Show(line); strings.HasPrefix(got, "-") {
					t.Fatalf("%s: %s", line, got)
				}
				for due := dueCommand(r); due != ""; due = dueCommand(r) {
					r.Do(due)
				}
				if err := state.Check(pebblekv.Reader{R: r.DB}, 0, kv.Slots-1); err != nil {
					t.Fatalf("%d other entries, %q: after %s: %v", before, commands, line, err)
				}
			}
		}
	}
}
