package test

import (
	"slices"
	"testing"

	"millrace/internal/format/intent"
	"millrace/internal/protocol/call"
	"millrace/router/courier"
	"millrace/router/fanout"
)

// hop delivers the messages between the shards that are under way, but none that follow from them, and runs no duty.
// The _XWANTs of the late accounts stay under way.
func (c *crew) hop(late ...byte) {
	open := make(map[uint32]call.Result) // the intents of each shard before any is delivered
	c.Intercept = func(one fanout.Call, run func() call.Result) call.Result {
		if string(one.Cmds[0][0]) == intent.CmdAbandoned {
			if list, ok := open[one.Shard]; ok {
				return list
			}
			open[one.Shard] = run()
			return call.Result{Err: call.ErrTimeout}
		}
		if d, err := intent.DecodeDelivery(one.Cmds[0][intent.HeadWords-1]); err == nil {
			if argv := d.Cmds[0]; string(argv[0]) == "_XWANT" && slices.Contains(late, argv[4][0]) {
				return call.Result{Err: call.ErrTooLarge} // unlike a timeout, this holds up no other intent
			}
		}
		return run()
	}
	for range 2 {
		for i := range c.Shards {
			_ = courier.Sweep(c, uint32(i))
		}
	}
	c.Intercept = nil
}

// crewAtCut returns workers that hold the last 20 entries before the cut of a change, under MAX-PENDING 20. Later entries of
// their key go to the holder child.
func crewAtCut(t *testing.T, partitions int, change string) (c *crew, key string, child int) {
	c, key = newCrew(t, partitions, "MAX-PENDING 20"), keyIn(3, 4)
	c.put(key, 40)
	c.wantWork(20)
	c.change(change)
	c.ackAll()
	c.wantWork(20)
	return c, key, c.layout("s").Len() - 1
}

// On a busy cluster each message takes several records, and the workers idle meanwhile.
func TestChildGetsItsPlacesInTwoMessages(t *testing.T) {
	for partitions, change := range map[int]string{0: "XPART CONVERT s 2 BY k", 2: "XPART SCALE s 4"} {
		c, key, child := crewAtCut(t, partitions, change)
		c.ack(19) // one job is stuck
		if c.rest(); c.hasIntents() {
			t.Fatalf("%s: the ledger does not come to rest", change)
		}
		c.put(key, 40)
		c.read(child)
		c.hop()
		c.hop()
		if n, _ := c.read(child); n != 19 {
			t.Errorf("%s: the child delivers %d entries, want 19", change, n)
		}
	}
}

func TestLateNewsOfAParentTakesNoPlacesBack(t *testing.T) {
	c, key, child := crewAtCut(t, 2, "XPART SCALE s 4")
	c.ackAll() // the first XACK begins an _XWANT
	c.put(key, 40)
	c.read(child)
	const parentsAccount = 2
	for range 4 {
		c.hop(parentsAccount)
	}
	if !c.hasIntents() {
		t.Fatal("no message is late")
	}
	c.hop()
	c.hop()
	if n, _ := c.read(child); n != 20 {
		t.Errorf("the child delivers %d entries, want 20", n)
	}
}

// The parent has told a greater need before, and is above its new allowance.
func TestWaitingChildGetsAFreePlaceInThreeMessages(t *testing.T) {
	c, key, child := crewAtCut(t, 2, "XPART SCALE s 4")
	c.ack(15)
	c.put(key, 40)
	c.wantWork(15)
	c.ack(1)
	for range 3 {
		c.hop()
	}
	if n, _ := c.read(child); n != 1 {
		t.Errorf("the child delivers %d entries, want 1", n)
	}
}

func TestParentKeepsPlacesForEntriesWithoutAnOwner(t *testing.T) {
	c, _, _ := crewAtCut(t, 2, "XPART SCALE s 4")
	failed := c.held[0].id
	c.send(1, "XNACK @ g FAIL IDS 1 #")
	c.ackAll()
	c.rest()
	const parent = 1
	c.expect(parent, "XCLAIM @s g d 0 "+failed, failed)
}
