package test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/stream/protocol"
)

// 5,000 keys are busy, which is more than the table of a group and ten pages hold.
func TestBusyKeysHoldUpOnlyThemselves(t *testing.T) {
	for _, options := range []string{"ORDERED k", "FAIR k KEY-PENDING 1"} {
		c := newCrew(t, 0, options)
		for i := range 5000 {
			c.put(fmt.Sprint("old", i), 1)
		}
		c.wantWork(5000)
		c.put("old4999", 1)
		c.change("XPART CONVERT s 2 BY k")
		offer := func(free int) {
			for i := range 20 {
				c.put(fmt.Sprint("old", 250*i), 1)
				c.put(fmt.Sprint("new", 100*free+i), 1)
			}
			c.put("old4999", 1)
			c.rest()
			c.wantWork(20)
		}
		offer(1)
		c.change("XPART SCALE s 4")
		offer(2)
		c.ack(251)
		c.wantWork(2)
		c.ack(4749)
		c.rest()
		c.wantWork(18 + 1)
		for _, want := range []int{20 + 1, 1, 0} {
			c.ackAll()
			c.rest()
			c.wantWork(want)
		}
		for p := range c.holders() {
			if got := c.at(p, "_XSTATUS @").Elems[1].Int; got != 0 {
				t.Errorf("%s: holder %d still waits", options, p)
			}
		}
		c.wantQuiet(2)
	}
}

// A _DUE that is used up leaves the retries and delayed entries of all other streams of its shard for later.
func TestFewBusyKeysAreLittleWork(t *testing.T) {
	c, events := newCrew(t, 0, "ORDERED k"), new(protocol.Events)
	for _, s := range c.Shards {
		s.State.CountEvents(events)
	}
	for _, key := range []string{"a", "b", "c"} {
		c.put(key, 1)
	}
	c.wantWork(3)
	c.change("XPART CONVERT s 4 BY k")
	c.put("c", 1)
	c.wantWork(0)
	c.ack(1)
	c.wantWork(0)
	c.ackAll()
	c.wantWork(1)
	if units := events[protocol.DueWork].Load(); units == 0 || units > 200 {
		t.Errorf("three keys take %d units", units)
	}
}

func TestPagesTakeOverFromAList(t *testing.T) {
	c := &crew{changeRig: newSharesRig(t)}
	c.plain("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	for _, key := range []string{"a", "b", "c"} {
		c.put(key, 1)
	}
	c.wantWork(3)
	c.change("XPART CONVERT s 2 BY k")
	for _, key := range []string{"a", "b", "c", "d"} {
		c.put(key, 1)
	}
	c.settle(time.Second)
	c.wantWork(1)
	c.setLevel(level.HeldKeysInPages)
	for _, key := range []string{"a", "b", "c"} {
		c.ack(1)
		if c.wantWork(1); c.held[len(c.held)-1].key != key {
			t.Fatalf("after the XACK of %s, the workers have %v", key, c.held)
		}
	}
}

// From the delivery of the origin's last entry until the partition is ready, some holder says that news are under way.
func TestOutlookCoversARelease(t *testing.T) {
	for _, options := range []string{"", "ORDERED k"} {
		c := newCrew(t, 0, options)
		c.put("a", 1)
		c.change("XPART CONVERT s 1 BY k")
		c.put("b", 1)
		c.read(1)
		for _, step := range []func(){func() {}, c.RunDue} {
			step()
			var o protocol.Outlook
			for p := range 2 {
				o |= protocol.Outlook(-c.at(p, "_XREADY GROUP g c STREAMS @ >").Elems[0].Int)
			}
			if o != protocol.Withheld|protocol.Moving {
				t.Errorf("%q: the outlook is %b", options, o)
			}
		}
		c.wantWork(1)
	}
}

func TestDeclarationsAreNoChanges(t *testing.T) {
	r := newChangeRig(t)
	declarations := []string{"XGROUP CFGSET s g ACK-TIMEOUT 30s BACKOFF 1s,2s DEAD-LETTER {s}:dead", "XCFGSET s TRIM-MAXLEN 0 TRIM-REFS ACKED IDMP-DURATION 5"}
	r.change("XPART CREATE s 4 BY k", "XGROUP CREATE s g 0")
	r.change(declarations...)
	for _, line := range append(declarations, "XGROUP CFGSET s g BACKOFF 1s,3s", "XGROUP CFGSET s g PAUSED YES", "XCFGSET s IDMP-DURATION 6") {
		v := r.begin(line)
		if _, begun := intent.BegunIn(v); begun == strings.Contains(strings.Join(declarations, "\n"), line) || r.finish(v) != "OK" {
			t.Errorf("%s: a change has begun: %t", line, begun)
		}
	}
	ann, bob := r.begin("XGROUP CREATECONSUMER s g ann"), r.begin("XGROUP CREATECONSUMER s g bob")
	r.change("XPART SCALE s 8")
	if got := r.finish(bob) + r.finish(ann); got != "11" {
		t.Errorf("the consumers get %s", got)
	}
	r.change("XGROUP CREATECONSUMER s g ann -> 0", "XGROUP DELCONSUMER s g ann -> 0", "XGROUP CREATECONSUMER s g ann -> 1")
}

func TestCapRemovesTheOriginFirst(t *testing.T) {
	for refs, want := range map[string]string{"KEEPREF": "0", "DELREF": "0", "ACKED": "3"} {
		c := newCrew(t, 0, "")
		c.put("a", 3)
		c.wantWork(3)
		c.change("XPART CONVERT s 1 BY k")
		c.put("a", 2)
		c.wantWork(2)
		c.ack(1)
		c.held = c.held[2:]
		c.ackAll()
		for _, want := range []string{"3", want} { // the second XADD is above the cap
			c.on("s", 0, "XADD @s "+refs+" MAXLEN 3 * k a")
			c.rest()
			c.inOrigin("XLEN @s -> " + want)
		}
	}
}

// A policy removes whole chunks without a look at the groups if it knows that they are free. The origin knows no such thing.
func TestPolicyKeepsTheJobsOfTheOrigin(t *testing.T) {
	for refs, want := range map[string]bool{"ACKED": true, "DELREF": false} {
		c := newCrew(t, 0, "")
		c.plain("XCFGSET s TRIM-MAXLEN 1 TRIM-REFS " + refs)
		c.put("a", 1)
		c.wantWork(1)
		c.held = nil
		c.change("XPART CONVERT s 1 BY k")
		for range 3 {
			c.put("a", 1)
			c.wantWork(1)
			c.ackAll()
			c.settle(2 * time.Second)
		}
		c.expect(0, "XLEN @s", "1")
		if c.wantOrigin("s", want); want {
			c.inOrigin("XLEN @s -> 1")
		}
	}
}

func TestDelayedOrderAcrossTwoChanges(t *testing.T) {
	c, key := newCrew(t, 0, ""), keyIn(1, 2)
	at := c.Shards[0].NowMS + 5000
	schedule := func(ms int64, step int) { c.at(0, fmt.Sprint("XADD @ AT ", at+ms, " * k ", key, " step ", step)) }
	schedule(10, 1)
	schedule(30, 4)
	c.change("XPART CONVERT s 1 BY k")
	schedule(20, 2)
	schedule(30, 5)
	c.change("XPART SCALE s 2")
	c.at(1, fmt.Sprint("XADD @ AT ", at+29, " * k ", key, " step 3"))
	c.at(1, fmt.Sprint("XADD @ AT ", at+30, " * k ", key, " step 6"))
	c.settle(6 * time.Second)
	for range 5 {
		c.settle(200 * time.Millisecond)
	}
	steps := ""
	for _, e := range c.at(1, "XRANGE @ - +").Elems {
		steps += string(e.Elems[1].Elems[3].Str)
	}
	if steps != "123456" {
		t.Errorf("the steps are %s", steps)
	}
}
