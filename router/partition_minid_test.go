package router

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/op"
)

// readIDs returns the IDs of the next entries of a group of orders.
func (c *client) readIDs(group string, count int) (ids []string) {
	c.t.Helper()
	c.send(fmt.Sprintf("XREADGROUP GROUP %s w COUNT %d STREAMS orders >", group, count))
	v, err := c.read()
	if err != nil || v.IsErr() {
		c.t.Fatalf("XREADGROUP: %s, %v", show(v), err)
	}
	for _, stream := range v.Elems {
		for _, entry := range stream.Elems[1].Elems {
			ids = append(ids, string(entry.Elems[0].Str))
		}
	}
	return ids
}

// trimBy sends commands that semicolons divide as one pipeline, with minID in place of #.
func (c *client) trimBy(form, minID string) {
	c.t.Helper()
	lines := strings.Split(strings.ReplaceAll(form, "#", minID), "; ")
	c.send(lines...)
	for _, line := range lines {
		if reply := c.recv(); reply[0] == '-' {
			c.t.Fatalf("%s: %s", line, reply)
		}
	}
}

func successor(id string) string {
	var ms, seq uint64
	_, _ = fmt.Sscanf(id, "%d-%d", &ms, &seq)
	return fmt.Sprint(ms, "-", seq+1)
}

// minIDForms has the ways to send a MINID. With DELREF, ~ deletes single entries too.
var minIDForms = []string{
	"XTRIM orders MINID #",
	"XTRIM orders DELREF MINID ~ #",
	"XADD orders IDMPAUTO MINID MINID = # * k c1 extra #",
	"XADD orders DELREF MINID ~ # * k c1; XADD orders DELREF MINID ~ # * k c2; XADD orders DELREF MINID ~ # * k c4",
	"MULTI; XTRIM orders MINID #; EXEC",
	"MULTI; XADD orders MINID # * k c1; EXEC",
}

// newTrimRig fills orders with 64 entries for the groups g and abandoned. A change, if there is one, comes after 32 of them.
func newTrimRig(t *testing.T, change string) (g *partRig, c *client, ids []string) {
	g = newPartRig(t, nil)
	c = g.dial()
	if strings.Contains(change, "CONVERT") {
		g.admin.want("DEL orders", ":1")
	}
	c.want("XGROUP CREATE orders g 0 MKSTREAM", "+OK")
	c.want("XGROUP CREATE orders abandoned 0", "+OK")
	ids = c.ids(adds(0, 32, false))
	if change != "" {
		g.admin.want(change, "+OK")
	}
	return g, c, append(ids, c.ids(adds(32, 64, false))...)
}

var layoutChanges = []string{"", "XPART SCALE orders 8", "XPART CONVERT orders 4 BY k"}

func TestTrimBehindAWorker(t *testing.T) { onFakeClock(t, testTrimBehindAWorker) }

func testTrimBehindAWorker(t *testing.T) {
	for _, form := range minIDForms {
		for _, change := range layoutChanges {
			g, c, missing := newTrimRig(t, change)
			oldest := missing[0]
			for round := 0; len(missing) > 0 && round < 100; round++ {
				g.nowMS.Add(1100)
				g.tap.runDuties()
				ids := c.readIDs("g", 5)
				if len(ids) == 0 {
					continue
				}
				missing = slices.DeleteFunc(missing, func(id string) bool { return slices.Contains(ids, id) })
				c.do("XACK orders g " + strings.Join(ids, " "))
				c.trimBy(form, successor(ids[len(ids)-1]))
			}
			if len(missing) > 0 {
				t.Errorf("%s after %q: the worker never got %v", form, change, missing)
			}
			if !strings.Contains(form, "~") {
				c.want("XRANGE orders - "+oldest, "[]")
			}
		}
	}
}

// The worker of the janitor's MINID has a batch of one shard. Another worker gets lower IDs before the trim comes.
func TestTrimSparesLateDeliveries(t *testing.T) { onFakeClock(t, testTrimSparesLateDeliveries) }

func testTrimSparesLateDeliveries(t *testing.T) {
	g, c, _ := newTrimRig(t, "")
	finished := c.readIDs("g", 64)
	c.do("XACK orders g " + strings.Join(finished, " "))
	late := c.readIDs("g", 1)[0]
	hasLate := func() bool { return c.do("XRANGE orders "+late+" "+late) != "[]" }
	if c.trimBy("XTRIM orders MINID #", slices.Max(finished)); !hasLate() {
		t.Fatal("the trim has taken an entry that was delivered after its MINID")
	}

	// A trim by age does not wait for ever for an entry that nobody acknowledges.
	g.nowMS.Add(5000)
	newest := c.ids(adds(64, 65, false))[0]
	for len(c.readIDs("g", 64)) > 0 {
	}
	if c.trimBy("XTRIM orders MINID #", newest); hasLate() {
		t.Error("the trim has spared an entry that was delivered long before its MINID")
	}
}

func TestTrimByAgeBesideAnAbandonedGroup(t *testing.T) {
	onFakeClock(t, testTrimByAgeBesideAnAbandonedGroup)
}

func testTrimByAgeBesideAnAbandonedGroup(t *testing.T) {
	for _, form := range minIDForms {
		for _, change := range layoutChanges {
			_, c, ids := newTrimRig(t, change)
			c.readIDs("g", 1)
			minID := slices.Max(ids[:32])
			c.trimBy(form, minID)
			if got := c.do("XRANGE orders - (" + minID); got != "[]" {
				t.Errorf("%s after %q: it leaves %.100s", form, change, got)
			}
		}
	}
}

// A MINID in the future empties the stream. It must not let a later XADD take the entries that have come since.
func TestEarlierTrimDoomsNoNewEntry(t *testing.T) { onFakeClock(t, testEarlierTrimDoomsNoNewEntry) }

func testEarlierTrimDoomsNoNewEntry(t *testing.T) {
	_, c, _ := newTrimRig(t, "")
	c.want("XTRIM orders MINID 99999999999999", ":64")
	ids := c.ids(adds(0, 64, false))
	delivered := c.readIDs("g", 64)
	other := slices.IndexFunc(ids, func(id string) bool { return !slices.Contains(delivered, id) })
	c.trimBy(fmt.Sprint("XADD orders MINID # * k c", other%16), slices.Max(delivered))
	if c.do("XRANGE orders "+ids[other]+" "+ids[other]) == "[]" {
		t.Error("the XADD has taken an undelivered entry of its own partition")
	}
}

func TestAddMakesRoomByItsMinID(t *testing.T) { onFakeClock(t, testAddMakesRoomByItsMinID) }

func testAddMakesRoomByItsMinID(t *testing.T) {
	g, c, _ := newTrimRig(t, "")
	c.ids([]string{"XADD orders * k c1 picture " + strings.Repeat("x", 1024)})
	c.want("XCFGSET orders FULL-BYTES 1024", "+OK")
	g.wantAll(c, "XADD orders * k c1", "-FULL", fmt.Sprint("XADD orders MINID ", g.nowMS.Add(1000), " * k c1"), `"`, "XLEN orders", ":1")
}

func TestPositionsAreReadRarely(t *testing.T) { onFakeClock(t, testPositionsAreReadRarely) }

func testPositionsAreReadRarely(t *testing.T) {
	g, c, _ := newTrimRig(t, "")
	c.ids(slices.Repeat([]string{"XADD orders MINID ~ 1 * k a"}, 50))
	c.want("XTRIM orders MINID 1 ACKED", ":0")
	if n := g.tap.count(op.NameXPositions); n == 0 || n > 15 {
		t.Errorf("50 XADDs have read the positions of %d shards", n)
	}
}

func TestTrimWithoutPositions(t *testing.T) { onFakeClock(t, testTrimWithoutPositions) }

func testTrimWithoutPositions(t *testing.T) {
	g, c, ids := newTrimRig(t, "")
	g.tap.answerFor(op.NameXPositions, -1, errorReply("ERR no positions"))
	g.wantAll(c, "XTRIM orders MINID "+ids[40], "-ERR no positions", "XADD orders MINID "+ids[40]+" * k a", `"`, "XLEN orders", ":65")
}
