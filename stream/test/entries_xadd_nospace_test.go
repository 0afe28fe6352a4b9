package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/resp"
	"millrace/state/statetest"
)

// threeEntries returns a rig whose stream s has the entries 1-0 to 3-0, with values of two bytes. Then setup has run.
func threeEntries(t *testing.T, setup string) *statetest.Rig {
	t.Helper()
	r := statetest.NewRig(t)
	for i := range 3 {
		r.Do(fmt.Sprintf("XADD s %d f vv", i+1))
	}
	if setup != "" && r.Do(setup).IsErr() {
		t.Fatal(setup)
	}
	settle(r, 0)
	return r
}

// withoutSpace applies XADDs as one call of a leader that lacks room, and shows the first reply.
func withoutSpace(r *statetest.Rig, lines ...string) string {
	cmds := statetest.Commands(lines...)
	for i := range cmds {
		cmds[i] = op.WithoutSpace(cmds[i], 1)
	}
	return resp.Print(r.Apply(cmds...)[0], 2)
}

func TestXAddWithoutSpace(t *testing.T) {
	const passes, refused = `"4-0"`, "-NOSPACE"
	for _, test := range []struct{ setup, line, want string }{
		{"", "XADD s MAXLEN 3 4 f vv", passes},
		{"", "XADD s MAXLEN ~ 3 4 f vv", passes},
		{"", "XADD s MAXLEN ~ 3 LIMIT 100 4 f vv", passes},
		{"", "XADD s MINID ~ 2 4 f vv", passes},
		{"", "XADD s MAXLEN 2 4 f vvvv", passes},
		{"", "XADD s 4 f vv", refused},
		{"", "XADD s MAXLEN 4 4 f vv", refused},
		{"", "XADD s MAXLEN 3 4 f vvv", passes},
		{"", "XADD s MINID ~ 1 4 f vv", refused},
		{"", "XADD s MAXLEN ~ 1 LIMIT 1 4 f vv", refused}, // the limit is below a chunk
		{"", "XADD new MAXLEN 1 4 f vv", refused},
		{"XGROUP CREATE s g 0", "XADD s ACKED MAXLEN 3 4 f vv", refused},
		{"XGROUP CREATE s g 0", "XADD s DELREF MAXLEN ~ 3 4 f vv", passes},
		{"XCFGSET s TRIM-MAXLEN 3", "XADD s 4 f vv", passes},
		{"XCFGSET s TRIM-MAXLEN 3", "XADD s 4 f vvv", passes},
		{"XCFGSET s TRIM-MAXLEN 3", "XADD s DELAY 10 * f vv", refused},
		{"XCFGSET s TRIM-MAXLEN 4", "XADD s 4 f vv", refused},
		{"XCFGSET s TRIM-MAXBYTES 1mb", "XADD s 4 f vv", refused},
		{"XCFGSET s FULL-BYTES 1mb", "XADD s 4 f vv", refused},
		{"XCFGSET s COMPACT f", "XADD s 4 f vv", passes},
	} {
		r := threeEntries(t, test.setup)
		before := r.Records()
		got := withoutSpace(r, test.line)
		settle(r, 1000)
		if !strings.HasPrefix(got, test.want) || test.want == refused && r.Records() != before || r.Do("XLEN s").Int > 3 {
			t.Errorf("%s; %s: %s, and the length is %s", test.setup, test.line, got, r.Show("XLEN s"))
		}
		r.Check(t)
	}
}

func TestXAddWithoutSpaceBehindManyColdBlocks(t *testing.T) {
	for line, want := range map[string]string{
		"XADD s MAXLEN 2 * f vv": `"`, "XADD s MINID 202 * f vv": `"`,
		"XADD s MAXLEN 3 * f vv": "-NOSPACE", "XADD s MINID 201 * f vv": "-NOSPACE",
	} {
		r := newColdRig(statetest.NewRig(t))
		r.blockEntries = 1
		for i := range 200 {
			r.do(fmt.Sprintf("XADD s %d f vv", i+1))
		}
		r.do("XCFGSET s LOCAL-MAXAGE 1s")
		settle(r.Rig, 5000)
		r.keep(0)
		r.do("XADD s 201 f vv")
		r.do("XADD s 202 f vv")
		if got := withoutSpace(r.Rig, line); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s", line, got)
		}
	}
}

// A policy trims single entries only a moment after a write. The next write does not have to wait for that.
func TestXAddsWithoutSpaceFollowEachOther(t *testing.T) {
	r := threeEntries(t, "XCFGSET s TRIM-MAXLEN 3")
	for range 5 {
		if got := withoutSpace(r, "XADD s * f vv"); got[0] == '-' || r.Do("XLEN s").Int > 4 {
			t.Fatalf("%s, and the length is %s", got, r.Show("XLEN s"))
		}
	}
}

func TestXAddWithoutSpaceRefusesItsCall(t *testing.T) {
	r := threeEntries(t, "")
	before := r.Records()
	if got := withoutSpace(r, "XADD s MAXLEN 3 4 f vv", "XADD s 5 f vv"); !strings.HasPrefix(got, "-NOSPACE") || r.Records() != before {
		t.Errorf("%s; the stream has %s", got, r.Show("XRANGE s - +"))
	}
}

func TestNoSpaceMarkNeedsLevelFour(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Three)
	if got := withoutSpace(r, "XADD s 1 f vv"); !strings.HasPrefix(got, "-ERR Invalid stream ID") {
		t.Error(got)
	}
}

// The size of a trimmed chunk is rounded, and entries differ by the bytes of their IDs. A stream at its TRIM-MAXBYTES goes on all the same.
func TestXAddWithoutSpaceAtMaxBytes(t *testing.T) {
	line := "XADD s * k " + strings.Repeat("v", 100)
	for most := 1024; most < 1264; most++ {
		r := statetest.NewRig(t)
		for range 20 {
			r.NowMS += 20
			r.Do(line)
		}
		if v := r.Do(fmt.Sprint("XCFGSET s TRIM-MAXBYTES ", most)); v.IsErr() {
			t.Fatal(v)
		}
		settle(r, 1000)
		length := r.Do("XLEN s").Int
		for i := range 30 {
			r.NowMS += 20
			if got := withoutSpace(r, line); got[0] == '-' {
				t.Errorf("TRIM-MAXBYTES %d, XADD %d: %s", most, i, got)
				break
			}
		}
		if settle(r, 1000); r.Do("XLEN s").Int > length+1 {
			t.Errorf("TRIM-MAXBYTES %d: the stream has grown from %d entries to %s", most, length, r.Show("XLEN s"))
		}
	}
}

func TestLargerEntryIsRefusedAtLevelFour(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Four)
	r.Do("XADD s 1 f vv")
	if got := withoutSpace(r, "XADD s MAXLEN 1 2 f vvv"); !strings.HasPrefix(got, "-NOSPACE") {
		t.Error(got)
	}
}

// Most entries are small, and some are a hundred times as large, or larger than the whole cap.
func TestCappedStreamTakesEntriesOfAnySize(t *testing.T) {
	for _, limit := range []string{"TRIM-MAXBYTES 64kb", "TRIM-MAXLEN 50", "TRIM-MAXBYTES 64kb TRIM-MAXLEN 200"} {
		for _, group := range []bool{false, true} {
			r, random := statetest.NewRig(t), rand.New(rand.NewPCG(1, 2))
			line := func() string {
				r.NowMS += random.Int64N(20)
				size := map[int]int{0: 100_000, 1: 20_000, 2: 20_000, 3: 3000}[random.IntN(100)]
				return "XADD s * k " + strings.Repeat("v", 200+size)
			}
			for range 400 {
				r.Do(line())
			}
			if group {
				r.Do("XGROUP CREATE s g 0")
			}
			r.Do("XCFGSET s " + limit)
			settle(r, 1000)
			for i := range 600 {
				if got := withoutSpace(r, line()); got[0] == '-' {
					t.Fatalf("%s, with a group: %t, XADD %d: %s", limit, group, i, got)
				}
			}
			if n := r.Do("XLEN s").Int; n > 330 {
				t.Errorf("%s: the stream has grown to %d entries", limit, n)
			}
		}
	}
}
