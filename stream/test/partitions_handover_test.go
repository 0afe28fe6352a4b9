package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/stream/protocol"
)

// wantSteps lets some time pass in short steps, and checks the values of the field n in partition p.
func (r *changeRig) wantSteps(d time.Duration, p int, want string) {
	r.t.Helper()
	for ; d > 0; d -= 500 * time.Millisecond {
		r.settle(500 * time.Millisecond)
	}
	var got []string
	for _, e := range r.on("s", p, "XRANGE @s - +").Elems {
		got = append(got, string(e.Elems[1].Elems[3].Str))
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("partition %d has %v, want %s", p, got, want)
	}
}

func TestDelayedEntriesKeepTheirOrder(t *testing.T) {
	key := keyIn(1, 2)
	for _, scaled := range []bool{false, true} {
		r := newChangeRig(t)
		change := "XPART CONVERT s 2 BY k"
		add := func(line string) { r.plain(strings.Replace(line, "@", "", 1)) }
		if scaled {
			r.change("XPART CREATE s 1 BY k")
			change, add = "XPART SCALE s 2", func(line string) { r.on("s", 0, line) }
		}
		for range 1100 { // more than a handover and a question look at
			add("XADD @s AT 4000 * k " + keyIn(0, 2))
		}
		add("XADD @s AT 5000 * k " + key + " n 1")
		add("XADD @s AT 7000 * k " + key + " n 4")
		r.change(change)
		for _, at := range []string{"5000 * k %s n 2", "6000 * k %s n 3", "8000 * k %s n 5"} {
			r.on("s", 1, "XADD @s AT "+fmt.Sprintf(at, key))
		}
		r.Sleep(time.Hour)
		r.wantSteps(3*time.Second, 1, "1 2 3 4 5")
	}
}

func TestCanceledEntryHoldsUpNoOther(t *testing.T) {
	r, key := newChangeRig(t), keyIn(1, 2)
	r.plain("XADD s AT 5000 * k " + key)
	r.change("XPART CONVERT s 2 BY k")
	r.on("s", 1, "XADD @s AT 2000 * k "+key+" n 1")
	r.on("s", 1, "XADD @s AT 5500 * k "+key+" n 2")
	r.wantSteps(2*time.Second, 1, "1")
	r.inOrigin("XSCHED CANCEL @s @5000-1 -> 1")
	r.wantSteps(3*time.Second, 1, "1 2")
}

// The leaders strip all handovers, as they do while their disks are full.
func TestWaitForAnAncestorHasABound(t *testing.T) {
	r, key := newChangeRig(t), keyIn(1, 2)
	r.plain("XADD s AT 2000 * k " + key + " n 1")
	r.change("XPART CONVERT s 2 BY k")
	r.on("s", 1, "XADD @s AT 2001 * k "+key+" n 2")
	var strip func(fanout.Call, func() call.Result) call.Result
	strip = func(c fanout.Call, run func() call.Result) call.Result {
		argv, ok := protocol.WithoutHanded(c.Cmds[0])
		if !ok {
			return run()
		}
		r.Intercept, c.Cmds = nil, [][][]byte{argv}
		defer func() { r.Intercept = strip }()
		return r.Do([]fanout.Call{c})[0]
	}
	r.Intercept = strip
	r.wantSteps(10*time.Second, 1, "")
	r.wantSteps(3*time.Second, 1, "2")
	r.Intercept = nil
	r.wantSteps(2*time.Second, 1, "2 1")
}

// A rule with a local limit skips a stream that has had expiring entries, and so it must skip the new partitions.
func TestNewPartitionsTakeExpiringEntries(t *testing.T) {
	for _, before := range []string{"", "XPART CREATE s 2 BY k"} {
		r := newChangeRig(t)
		if before == "" {
			r.plain("XADD s EX 1 * k a")
		} else {
			r.change(before)
			r.expect(1, "XADD @s EX 1 * k "+keyIn(1, 2), "1000-1")
		}
		for i := range r.Shards {
			setting := [][]byte{[]byte("_SETTING"), []byte("stream-policies"), []byte("s LOCAL-MAXAGE 1h")}
			r.Do([]fanout.Call{{Shard: uint32(i), Kind: call.Write, Cmds: [][][]byte{setting}, Proto: 3}})
		}
		r.settle(0)
		r.settle(time.Minute)
		takes := func(p, n int) bool { return !r.on("s", p, "XADD @s EX 1 * k "+keyIn(p, n)).IsErr() }
		r.change("XPART CONVERT s 2 BY k")
		got := []bool{takes(1, 2)}
		r.change("XPART SCALE s 4")
		got = append(got, takes(3, 4))
		r.settle(time.Minute)
		r.change("XCFGSET s LOCAL-MAXAGE DEFAULT")
		if got = append(got, takes(3, 4)); !slices.Equal(got, []bool{true, true, false}) {
			t.Errorf("%q: after CONVERT, SCALE and XCFGSET, XADD with EX is taken: %v", before, got)
		}
	}
}

// The partition has so many earlier entries of its own that one _XTAKE does not come to the origin's.
func TestHandoverPausesOnlyWithoutProgress(t *testing.T) {
	r, key := newChangeRig(t), keyIn(1, 2)
	for i := range 600 {
		r.plain(fmt.Sprintf("XADD s AT %d * k %s", 5000+i, key))
	}
	r.change("XPART CONVERT s 2 BY k")
	for i := range 4000 {
		r.on("s", 1, fmt.Sprintf("XADD @s AT %d * k %s", 5000+max(i-2500, 0)/3, key))
	}
	r.Sleep(time.Minute)
	for range 5 {
		r.settle(0)
	}
	r.expect(1, "XLEN @s", "4600")
}

func TestFullPartitionSeldomAsksItsAncestors(t *testing.T) {
	r, key := newChangeRig(t), keyIn(1, 2)
	r.plain("XADD s AT 2000 * k " + key + " n 1")
	r.change("XPART CONVERT s 2 BY k")
	r.on("s", 1, "XADD @s AT 2001 * k "+key+" n 2")
	r.on("s", 1, "XADD @s * k "+key+" n "+strings.Repeat("x", 2000))
	r.change("XCFGSET s FULL-BYTES 1024")
	r.wantQuiet(130) // the origin tries once a second too
	r.expect(1, "XLEN @s", "1")
}
