package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/replybuf"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state/statetest"
)

// A reply of 100 entries takes less than an allocation for each. The race detector makes pools forget, which costs some.
func TestRangeAllocations(t *testing.T) {
	r := statetest.NewRig(t)
	for range 200 {
		r.Do("XADD s * field value")
	}
	cmds := statetest.Commands("XRANGE s - + COUNT 100")
	n := testing.AllocsPerRun(20, func() {
		if replies, _, err := r.State.Read(r.Reader(), r.NowMS, cmds); err != nil || replies[0].Int != 100 {
			t.Fatal(replies, err)
		}
	})
	if n > 90 {
		t.Errorf("XRANGE of 100 entries takes %v allocations, want at most 90", n)
	}
}

// The replies of an EXEC do not share memory, although the lists of later commands use that of earlier ones.
func TestListsShareMemory(t *testing.T) {
	r := statetest.NewRig(t)
	view := func() pebblekv.Reader { return pebblekv.Reader{R: r.DB, Decoded: new(any)} }
	for i := range 20 {
		r.Do(fmt.Sprintf("XADD a %d-1 f %d", i+1, i))
		r.Do(fmt.Sprintf("XADD b %d-1 f %d", i+101, i))
	}
	lines := []string{"XRANGE a - +", "XRANGE b - +", "XREAD STREAMS a b 3-0 104-0", "XREVRANGE a + - COUNT 3"}
	encoded := func(view pebblekv.Reader, lines ...string) (out []string) {
		replies, _, err := r.State.Read(view, r.NowMS, statetest.Commands(lines...))
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range replies {
			out = append(out, string(resp.Encode(v, 2)))
		}
		return out
	}
	var want []string
	for _, line := range lines {
		want = append(want, encoded(view(), line)...)
	}
	shared := view()
	for range 3 {
		if got := encoded(shared, lines...); !slices.Equal(got, want) {
			t.Errorf("together they answer %q, alone %q", got, want)
		}
	}
}

// Reads on one view share their memory: another XLEN allocates little more than its reply.
func TestReadAllocations(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XADD s * field value")
	view := pebblekv.Reader{R: r.DB, Decoded: new(any)}
	cmds := statetest.Commands("XLEN s")
	n := testing.AllocsPerRun(20, func() {
		if replies, _, err := r.State.Read(view, r.NowMS, cmds); err != nil || replies[0].Int != 1 {
			t.Fatal(replies, err)
		}
	})
	if n > 2 {
		t.Errorf("XLEN takes %v allocations, want at most 2", n)
	}
}

// SCAN and KEYS read the heads of names only if one of the names may have expired, or for TYPE.
func TestScanReadsNoHeads(t *testing.T) {
	r := statetest.NewRig(t)
	for i := range 30 {
		r.Do(fmt.Sprintf("SET name%d v", i))
	}
	r.Do("SET later v PX 1000")
	base := r.NowMS
	for _, c := range []struct {
		line  string
		after int64 // ms
		names int
		heads bool
	}{
		{"SCAN 0 COUNT 100", 0, 31, false},
		{"_KEYS * 100", 0, 31, false},
		{"SCAN 0 COUNT 100 TYPE stream", 0, 0, true},
		{"SCAN 0 COUNT 100", 1000, 30, true},
		{"_KEYS * 100", 1000, 30, true},
	} {
		view := r.DB.NewIndexedBatch() // only for tally, which wraps batches
		var n counts
		replies, _, err := r.State.Read(tally{pebblekv.NewBatch(view), &n}, base+c.after, statetest.Commands(c.line))
		if err != nil {
			t.Fatal(c.line, err)
		}
		names := replies[0].Elems
		if strings.HasPrefix(c.line, "SCAN") {
			names = names[1].Elems
		}
		if len(names) != c.names || (n.gets > 5) != c.heads {
			t.Errorf("%s after %d ms: %d names with %d gets, want %d names", c.line, c.after, len(names), n.gets, c.names)
		}
		if err := view.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A single XREAD with FILTER or FIELDS encodes its entries as it goes, and answers as it does in a transaction.
func TestSelectedListsEqualValues(t *testing.T) {
	r := statetest.NewRig(t)
	for i := range 400 {
		r.Do(fmt.Sprintf("XADD a %d n %d kind k%d pad %s n again", i+1, i, i%3, strings.Repeat("x", 20<<10)))
		r.Do(fmt.Sprintf("XADD b %d kind k%d", i+1, i%2))
	}
	r.Do("XADD c 1 kind early")
	for i := range 400 {
		r.Do(fmt.Sprintf("XADD c %d kind late pad %s", i+2, strings.Repeat("x", 20<<10)))
	}
	const mustStop = `XREAD FILTER f.kind=="none" STREAMS c 0`
	const stopsAfterAnEntry = `XREAD FILTER f.kind=="early" STREAMS c 0`
	for _, line := range []string{
		`XREAD COUNT 50 FILTER f.kind=="k1" STREAMS a 0`,
		`XREAD COUNT 7 FIELDS 2 n kind STREAMS a b 3 390`,
		`XREAD COUNT 3 FIELDS 1 absent STREAMS a 0`,
		`XREAD MAXSIZE 300 FIELDS 1 kind STREAMS b a 0 0`,
		`XREAD MAXCOUNT 9 FILTER f.kind=="k0" FIELDS 1 kind STREAMS b a 390 0`,
		`XREAD FILTER f.kind=="k2" STREAMS b 0`,
		mustStop, stopsAfterAnEntry,
	} {
		for proto := 2; proto <= 3; proto++ {
			read := func(lists *replybuf.Builder) string {
				replies, _, _, err := r.State.ReadWithin(pebblekv.Reader{R: r.DB}, r.NowMS, statetest.Commands(line), 0, lists)
				if err != nil || replies[0].IsErr() {
					t.Fatal(line, replies, err)
				}
				return string(resp.Encode(replies[0], proto))
			}
			lists := &replybuf.Builder{Most: 32 << 20}
			got, want := read(lists), read(nil)
			if got != want {
				t.Errorf("%s answers %.200q in a list, and otherwise %.200q", line, got, want)
			}
			if hasEntries := strings.Count(want, "-0\r\n*") > 1; hasEntries && lists.Lent() == 0 {
				t.Errorf("%s has not used the lists", line)
			}
			if stops := line == mustStop || line == stopsAfterAnEntry; stops && proto == 3 && !strings.HasSuffix(got, "-0\r\n_\r\n") {
				t.Errorf("%s does not say where to go on: %.200q", line, got)
			}
		}
	}
}

// The buffers that the lists of a reply outgrow take no more than a small multiple of the reply.
func TestListsGrowInFewSteps(t *testing.T) {
	r := statetest.NewRig(t)
	for i := range 1000 {
		r.Do(fmt.Sprintf("XADD a %d f %s", i+1, strings.Repeat("a", 2<<10)))
		r.Do(fmt.Sprintf("XADD b %d f %s", i+1, strings.Repeat("b", 2<<10)))
	}
	for _, line := range []string{"XREAD COUNT 1000 STREAMS a b 0 0", "XREAD STREAMS a b 0 0", "XREAD COUNT 100000 STREAMS a b 0 999", "XRANGE a - +"} {
		lists := &replybuf.Builder{Most: 32 << 20}
		replies, _, _, err := r.State.ReadWithin(pebblekv.Reader{R: r.DB}, r.NowMS, statetest.Commands(line), 0, lists)
		if err != nil {
			t.Fatal(line, err)
		}
		if size := resp.EncodedSize(&replies[0]); size < 2000<<10 || lists.Lent() > 4*size {
			t.Errorf("%s has taken %d bytes for a reply of %d", line, lists.Lent(), size)
		}
	}
}
