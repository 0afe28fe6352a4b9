package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

// wantLag fails unless XINFO GROUPS, XINFO STREAM FULL and the census give the first group of a stream this lag.
func wantLag(r *statetest.Rig, key string, want int) {
	r.T.Helper()
	full := r.Do("XINFO STREAM " + key + " FULL COUNT 1").Elems
	for source, got := range map[string]resp.Value{
		"XINFO GROUPS": r.Do("XINFO GROUPS " + key).Elems[0].Elems[11],
		"XINFO STREAM": full[len(full)-1].Elems[0].Elems[7],
		"the census":   r.Do("_CENSUSGROUPS " + key + " a").Elems[0].Elems[3],
	} {
		if got.IsNull() || got.Int != int64(want) {
			r.T.Fatalf("%s gives %s the lag %s, not %d", source, key, resp.Print(got, 2), want)
		}
	}
}

// TestLagOfStreamsThatDeleteEntries compares the lag with XRANGE, also after COPY, RENAME and RESTORE.
func TestLagOfStreamsThatDeleteEntries(t *testing.T) {
	for _, test := range []struct{ options, add string }{
		{"COMPACT k", ""},
		{"COMPACT k TRIM-MAXLEN 12", ""},
		{"IDMP-MAXSIZE 5", "PX"},
		{"TRIM-MAXLEN 0 TRIM-REFS ACKED", "PX"},
	} {
		r, rnd := statetest.NewRig(t), rand.New(rand.NewPCG(3, 4))
		r.Do("_SETTING stream-node-max-entries 5")
		r.Do("XGROUP CREATE s g 0 MKSTREAM")
		expect(r, "XCFGSET s "+test.options, "+OK")
		for range 30 {
			for range rnd.IntN(12) {
				end := ""
				if test.add != "" && rnd.IntN(2) == 0 {
					end = "PX 10"
				}
				r.Do(fmt.Sprintf("XADD s %s * k %d", end, rnd.IntN(30)))
			}
			settle(r, 1000)
			r.Do(fmt.Sprintf("XREADGROUP GROUP g c COUNT %d STREAMS s >", 1+rnd.IntN(2)))
			position := r.Do("XINFO GROUPS s").Elems[0].Elems[7].Str
			want := len(r.Do(fmt.Sprintf("XRANGE s (%s +", position)).Elems)
			wantLag(r, "s", want)
			r.Do("COPY s {s}copy")
			r.Do("RENAME {s}copy {s}moved")
			wantLag(r, "{s}moved", want)
			if v := r.Run([][]byte{[]byte("RESTORE"), []byte("t"), []byte("0"), r.Do("DUMP s").Str, []byte("REPLACE")}); v.IsErr() {
				t.Fatal(v)
			}
			wantLag(r, "t", want)
		}
		r.Check(t)
	}
}

func TestLagOutlivesTheSetting(t *testing.T) {
	for _, lines := range []string{
		"XCFGSET s COMPACT k; XADD s 5-0 k 3; XCFGSET s COMPACT OFF",
		"XCFGSET s TRIM-MAXLEN 99; XADD s PX 1 5-0 k 5; XCFGSET s TRIM-MAXLEN DEFAULT",
	} {
		r := statetest.NewRig(t)
		for line := range strings.SplitSeq("XADD s 1 k 1; XADD s 2 k 2; XADD s 3 k 3; XADD s 4 k 4; XGROUP CREATE s g 1;"+lines, ";") {
			r.Do(line)
			settle(r, 10)
		}
		wantLag(r, "s", 3)
	}
}

// TestLagOfAMirror deletes an entry as a mirror does after its source has compacted it.
func TestLagOfAMirror(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("_MIRROR m following s host:1 c")
	mirrored := func(last, line string) {
		r.Apply(statetest.Argv("_MIRRORED", "s", "1000000", last, "5"), statetest.Argv(strings.Fields(line)...))
	}
	for i := range 4 {
		mirrored(fmt.Sprintf("%d-0", i), fmt.Sprintf("XADD s %d-0 f v", i+1))
	}
	mirrored("4-0", "XGROUP CREATE s g 1")
	mirrored("4-0", "XDEL s 3")
	r.Do("_MIRROR m promoted")
	expect(r, "XLEN s", ":3")
	wantLag(r, "s", 2)
	r.Do("XFENCE s") // the stream forgets its origin
	wantLag(r, "s", 2)
}

func TestLagAfterXDELIsThatOfRedis(t *testing.T) {
	r := statetest.NewRig(t)
	fill(r, "s", 1, 4)
	r.Do("XGROUP CREATE s g 0")
	r.Do("XDEL s 3")
	if lag := r.Do("XINFO GROUPS s").Elems[0].Elems[11]; !lag.IsNull() {
		t.Errorf("the lag is %v", lag)
	}
}

// TestLagIsBounded gives a stream so many groups that are far behind that the last ones get its length.
func TestLagIsBounded(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("_SETTING stream-node-max-entries 1")
	fill(r, "s", 1, 1000)
	r.Do("XCFGSET s COMPACT none")
	for i := range 60 {
		r.Do(fmt.Sprintf("XGROUP CREATE s g%02d 5", i))
	}
	r.Do("XGROUP CREATE s last 1000")
	groups := r.Do("XINFO GROUPS s").Elems
	for i, want := range map[int]int64{0: 995, 59: 1000, 60: 0} {
		if got := groups[i].Elems[11]; got.IsNull() || got.Int != want {
			t.Errorf("group %d has the lag %v, not %d", i, got, want)
		}
	}
}
