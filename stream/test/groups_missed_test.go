package test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
)

// missed returns the sum of the entries that the group g has missed in all holders.
func (c *crew) missed() (n int64) {
	c.t.Helper()
	for p := range c.holders() {
		row := c.at(p, "XINFO GROUPS @ POLICY").Elems[0].Elems
		if name := string(row[len(row)-2].Str); name != "missed" {
			c.t.Fatalf("the last field is %s", name)
		}
		n += row[len(row)-1].Int
	}
	return n
}

func (c *crew) wantMissed(want int64) {
	c.t.Helper()
	if got := c.missed(); got != want {
		c.t.Fatalf("the group has missed %d entries, want %d", got, want)
	}
}

func TestMissedEntries(t *testing.T) {
	const from0, read = "XGROUP CREATE s g 0; ", "XREADGROUP GROUP g c COUNT 3 STREAMS s >; "
	for _, tc := range []struct {
		name, script string // on the entries 1-0 to 10-0, which have one key
		want         int64
	}{
		{"never read", from0 + "XTRIM s MAXLEN 4", 6},
		{"only finished entries", from0 + read + "XACK s g 1-0 2-0 3-0; XTRIM s MINID 4", 0},
		{"pending entries", from0 + read + "XACK s g 1-0; XTRIM s MINID 3; XTRIM s MINID 4; XTRIM s MINID 4", 2},
		{"pending after the position", from0 + read + "XGROUP SETID s g 1; XTRIM s MINID 5", 4},
		{"two trims", from0 + read + "XTRIM s MAXLEN 8; XTRIM s MAXLEN 3", 7},
		{"reads between trims", from0 + "XTRIM s MAXLEN 8; " + read + "XTRIM s MAXLEN 4; " + read + "XTRIM s MAXLEN 0", 10},
		{"XADD", from0 + read + "XADD s MAXLEN 5 11-0 k a; XADD s MINID 9 12-0 k a", 8},
		{"DELREF", from0 + read + "XTRIM s MAXLEN 3 DELREF", 7},
		{"ACKED", from0 + read + "XACK s g 2-0; XTRIM s MAXLEN 0 ACKED", 0},
		{"after ACKED", from0 + read + "XACK s g 2-0; XTRIM s MAXLEN 0 ACKED; XTRIM s MAXLEN 5", 4},
		{"policy", from0 + read + "XCFGSET s TRIM-MAXLEN 0", 10},
		{"earlier trims", "XGROUP CREATE s h 0; XTRIM s MAXLEN 4; " + from0 + "XTRIM s MAXLEN 3", 1},
		{"created at the end", "XGROUP CREATE s g $; XADD s 11-0 k a; XTRIM s MAXLEN 0", 1},
		{"created in the middle", "XGROUP CREATE s g 4; XTRIM s MAXLEN 5", 1},
		{"created beyond the end", "XGROUP CREATE s g 12; XADD s 11-0 k a; XADD s 13-0 k a; XTRIM s MAXLEN 1", 0},
		{"moved on", from0 + "XTRIM s MAXLEN 8; XGROUP SETID s g 7; XTRIM s MAXLEN 2", 3},
		{"moved with ENTRIESREAD", from0 + "XGROUP SETID s g 7 ENTRIESREAD 7; XTRIM s MAXLEN 2", 1},
		{"moved back", "XGROUP CREATE s g $; XTRIM s MAXLEN 4; XGROUP SETID s g 0", 0},
		{"moved by LASTID", from0 + "XCLAIM s g c 0 1-0 LASTID 7-0; XTRIM s MAXLEN 3", 0},
		{"XDEL alone", from0 + "XDEL s 1-0 2-0", 0},
		{"XDEL ahead", from0 + read + "XDEL s 5-0; XTRIM s MINID 8", 6},
		{"XDEL behind", from0 + read + "XACKDEL s g IDS 2 2-0 3-0; XTRIM s MINID 8", 5},
		{"XSETID", from0 + read + "XSETID s 10-0 ENTRIESADDED 99; XTRIM s MAXLEN 3", 7},
		{"RENAME", from0 + "XTRIM s MAXLEN 4; RENAME s {s}2; RENAME {s}2 s", 6},
		{"parked before an XACKDEL", "XGROUP CREATE s g 0 ORDERED k; XADD s 11-0 k b; " + read + "XACKDEL s g IDS 1 11-0; XACK s g 1-0; " +
			"XTRIM s MAXLEN 0; XADD s 12-0 k c; " + read, 9},
		{"parked", "XGROUP CREATE s g 0 ORDERED k; " + read + "XTRIM s MAXLEN 4; " + read, 6},
		{"parked, DELREF", "XGROUP CREATE s g 0 ORDERED k; " + read + "XTRIM s MAXLEN 4 DELREF", 6},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := &crew{changeRig: newChangeRig(t)}
			for i := range 10 {
				c.plain(fmt.Sprint("XADD s ", i+1, "-0 k a"))
			}
			c.plain(strings.Split(strings.TrimSuffix(tc.script, "; "), "; ")...)
			c.settle(2 * time.Second)
			c.wantMissed(tc.want)
			for _, s := range c.Shards {
				s.State.Reset() // so that the records are decoded again
			}
			c.wantMissed(tc.want)
		})
	}
}

func TestMissedEntriesAfterAnUpgrade(t *testing.T) {
	c := &crew{changeRig: newChangeRig(t)}
	setLevel := func(n uint8) {
		for _, s := range c.Shards {
			s.State.SetLevel(n)
		}
	}
	setLevel(level.Four)
	c.put("a", 10)
	c.plain("XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 3 STREAMS s >", "XTRIM s MAXLEN 9")
	if text := changeText(c.Run("XINFO GROUPS s POLICY")); strings.Contains(text, "missed") {
		t.Fatalf("level 4 answers %s", text)
	}
	setLevel(level.TrimsAreCounted)
	c.plain("XTRIM s MAXLEN 5")
	c.wantMissed(2)
	c.plain("XREADGROUP GROUP g c COUNT 1 STREAMS s >", "XTRIM s MAXLEN 0")
	c.wantMissed(6)
}

// A worker has read one partition, and trims to its last ID. The other partition has older entries.
func TestTrimToAWorkersLastID(t *testing.T) {
	c := newCrew(t, 2, "")
	c.put(keyIn(0, 2), 5)
	c.settle(time.Second)
	c.put(keyIn(1, 2), 3)
	c.read(1)
	for p := range c.holders() {
		c.at(p, "XTRIM @ MINID "+c.held[2].id)
	}
	c.wantMissed(5 + 2) // the worker has not acknowledged its entries
}

// The count of an origin goes to partition 0 when the origin retires.
func TestMissedEntriesOfAnOrigin(t *testing.T) {
	c := newCrew(t, 0, "")
	c.put("a", 6)
	c.plain("XREADGROUP GROUP g c NOACK COUNT 1 STREAMS s >", "XTRIM s MAXLEN 4")
	c.change("XPART CONVERT s 1 BY k")
	c.wantMissed(1)
	c.put("a", 2)
	c.on("s", 0, "XADD @s MAXLEN 2 * k a")
	c.rest()
	c.wantMissed(6)
	c.settle(time.Minute)
	c.settle(time.Minute)
	c.wantOrigin("s", false)
	c.wantMissed(6)
}
