package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
)

// keysIn returns some keys of partition p among n.
func keysIn(p, n, count int) (keys []string) {
	for i := 0; len(keys) < count; i++ {
		if key := fmt.Sprint("k", i); partition.OfKey([]byte(key), n) == p {
			keys = append(keys, key)
		}
	}
	return keys
}

// wantRead lets a second pass, and checks all that the group g then delivers from partition p.
func (r *changeRig) wantRead(p int, want ...string) {
	r.t.Helper()
	r.settle(time.Second)
	var got []string
	if v := r.on("s", p, readAsG); !v.IsNull() {
		for _, e := range v.Elems[1].Elems {
			got = append(got, string(e.Elems[0].Str))
		}
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		r.t.Fatalf("partition %d delivers %v, want %v", p, got, want)
	}
}

// heldRig has three keys that have moved to partition 1. The first two have a pending entry in partition 0.
type heldRig struct {
	*changeRig
	keys, older, newer []string
}

func newHeldRig(t *testing.T, options string) *heldRig {
	r := &heldRig{changeRig: newChangeRig(t), keys: keysIn(3, 4, 3)}
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 "+options)
	r.older = []string{r.add(r.keys[0]), r.add(r.keys[1])}
	r.wantRead(0, r.older...)
	r.change("XPART SCALE s 2")
	for _, key := range r.keys {
		r.newer = append(r.newer, r.add(key))
	}
	return r
}

func TestStuckEntryHoldsOnlyItsKey(t *testing.T) {
	for name, ends := range map[string]string{
		"acknowledged": "XACK @s g ID",
		"deleted":      "XDELEX @s DELREF IDS 1 ID",
		"dead letter":  "XNACK @s g FATAL IDS 1 ID",
	} {
		for _, options := range []string{"ORDERED k", "FAIR k KEY-PENDING 1"} {
			t.Run(name+" "+options, func(t *testing.T) {
				r := newHeldRig(t, options)
				r.change("XGROUP CFGSET s g ACK-TIMEOUT 1h DEAD-LETTER {s}:dead")
				r.wantRead(1, r.newer[2])
				r.expect(1, "XINFO GROUPS @s", "lag 2")
				r.expect(1, "_XSTATUS @s", "3 0")
				r.expect(1, "_XREADY GROUP g c STREAMS @s >", "-1")
				r.wantQuiet(0)
				for i, id := range r.older {
					r.on("s", 0, strings.TrimSuffix(ends, "ID")+id)
					r.settle(time.Second)
					r.wantRead(1, r.newer[i])
				}
			})
		}
	}
}

func TestDeletedStuckEntryKeepsItsKey(t *testing.T) {
	r := newHeldRig(t, "ORDERED k")
	r.expect(0, "XTRIM @s MAXLEN 0", "2")
	r.wantRead(1, r.newer[2])
	r.change("XGROUP DELCONSUMER s g c -> 3")
	r.wantRead(1, r.newer[:2]...)
}

func TestHoldWakesBlockedReader(t *testing.T) {
	r := newHeldRig(t, "ORDERED k")
	r.wantRead(1, r.newer[2])
	name := r.layout("s").NameOf(1)
	shard, _ := r.ShardOf(kv.Slot(name))
	s := r.Shards[shard]
	blocked := s.State.Block(fanouttest.Words("XREADGROUP GROUP g c BLOCK 0 STREAMS " + string(name) + " >"))
	for want := range 2 {
		r.View(func(v kv.Reader) error {
			ready, err := blocked.Ready(v, s.NowMS)
			if stock, _ := s.State.Stock(v, s.NowMS, name, "*g"); ready != (want == 1) || stock != want {
				t.Errorf("with %d free keys the reader is ready: %t, with %d entries", want, ready, stock)
			}
			return err
		})
		r.on("s", 0, "XACK @s g "+r.older[0])
		r.settle(time.Second)
	}
}

func TestKeyStaysHeldDownTheGenerations(t *testing.T) {
	r := newHeldRig(t, "ORDERED k")
	r.wantRead(1, r.newer[2])
	r.change("XPART SCALE s 4")
	var newest []string
	for _, key := range keysIn(3, 4, 4) {
		newest = append(newest, r.add(key))
	}
	r.expect(1, "XDELEX @s DELREF IDS 1 "+r.newer[1], "1") // so only the grandparent has this key
	r.wantRead(3, newest[3])
	r.expect(1, "XACK @s g "+r.newer[2], "1")
	r.wantRead(3, newest[2])
	r.expect(0, "XACK @s g "+r.older[0], "1")
	r.wantRead(1, r.newer[0])
	r.wantRead(3)
	r.expect(1, "XACK @s g "+r.newer[0], "1")
	r.wantRead(3, newest[0])
	r.expect(0, "XACK @s g "+r.older[1], "1")
	r.wantRead(3, newest[1])
}

func TestOldEntriesCountTowardKeyPending(t *testing.T) {
	r, key := newChangeRig(t), keyIn(1, 2)
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 FAIR k KEY-PENDING 3")
	older := []string{r.add(key), r.add(key), r.add(key), r.add(key)}
	r.wantRead(0, older[:3]...)
	r.change("XPART SCALE s 2")
	newer := []string{r.add(key), r.add(key), r.add(key)}
	r.expect(0, "XACK @s g "+older[1]+" "+older[2], "2")
	r.wantRead(1) // the parent has yet to deliver one
	r.wantRead(0, older[3])
	r.wantRead(1, newer[0])
	r.expect(0, "XACK @s g "+older[3], "1")
	r.wantRead(1, newer[1])
	r.change("XGROUP CFGSET s g KEY-PENDING 4")
	r.wantRead(1, newer[2])
}

func TestHoldsMayArriveInAnyOrder(t *testing.T) {
	r := newHeldRig(t, "ORDERED k")
	parent, _ := r.ShardOf(kv.Slot(r.layout("s").NameOf(0)))
	var late []fanout.Call
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if c.Shard == parent {
			return run()
		}
		for i := range c.Cmds {
			one := c
			one.Cmds = c.Cmds[i : i+1]
			late = append(late, one)
		}
		return call.Result{Err: call.ErrTimeout}
	}
	for _, line := range []string{"XLEN @s", "XACK @s g " + r.older[0]} {
		r.on("s", 0, line)
		r.Sleep(time.Second)
		r.RunDue()
	}
	if courier.Sweep(r, parent) == nil {
		t.Fatal("no HOLD was held back")
	}
	r.Intercept = nil
	slices.Reverse(late)
	r.Do(late)
	r.wantRead(1, r.newer[0], r.newer[2])
}

func TestHoldNeedsLevelFour(t *testing.T) {
	r, keys := newChangeRig(t), keysIn(1, 2, 2)
	for _, s := range r.Shards {
		s.State.SetLevel(level.Three)
	}
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 ORDERED k")
	r.wantRead(0, r.add(keys[0]))
	r.change("XPART SCALE s 2")
	free := r.add(keys[1])
	r.wantRead(1)

	parent, _ := r.ShardOf(kv.Slot(r.layout("s").NameOf(0)))
	r.Shards[parent].State.SetLevel(level.Four)
	r.on("s", 0, "XADD @s * k "+keyIn(0, 2))
	r.on("s", 0, readAsG)
	r.Sleep(time.Second)
	if r.RunDue(); courier.Sweep(r, parent) == nil {
		t.Error("a child at level 3 has taken a HOLD")
	}
	for _, s := range r.Shards {
		s.State.SetLevel(level.Four)
	}
	r.wantRead(1, free)
}

func TestSetIDEndsHolds(t *testing.T) {
	r := newHeldRig(t, "ORDERED k")
	r.wantRead(1, r.newer[2])
	r.expect(1, "XACK @s g "+r.newer[2], "1")
	r.expect(0, "XACK @s g "+r.older[0], "1")
	r.Sleep(time.Second)
	r.RunDue() // this HOLD arrives after the SETID
	r.change("XGROUP SETID s g 0")
	r.wantRead(1)
	r.wantRead(0, r.older...)
	r.wantRead(1, r.newer[2])

	r.change("XGROUP SETID s g " + r.older[1]) // the list is the same again
	r.wantRead(1, r.newer[2])
	r.change("XGROUP DESTROY s g -> 1", "XGROUP CREATE s g "+r.older[1]+" ORDERED k")
	r.wantRead(1, r.newer...)
}

func TestHoldWaitsForTheChildsSetID(t *testing.T) {
	r := newHeldRig(t, "ORDERED k")
	parent, _ := r.ShardOf(kv.Slot(r.layout("s").NameOf(0)))
	reached := r.before(locateCalls+1, func() { // the parent has had its part, and the child has not
		r.Sleep(200 * time.Millisecond)
		r.RunDue()
		if courier.Sweep(r, parent) == nil {
			t.Error("the HOLD has not waited")
		}
	})
	r.change("XGROUP SETID s g " + r.older[1])
	if r.wantRead(1, r.newer[2]); !*reached {
		t.Error("there was no race")
	}
}

// More keys than the table has are busy, and the last of them, which are spilt, get stuck.
func TestChildWaitsWhileTooManyKeysAreBusy(t *testing.T) {
	for _, options := range []string{"ORDERED k", "FAIR k KEY-PENDING 1"} {
		r, keys := newSharesRig(t), keysIn(1, 2, 4200)
		r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 "+options)
		var older []string
		for _, key := range keys {
			older = append(older, r.add(key))
		}
		r.wantRead(0, older...)
		parked := r.add(keys[4199])
		r.wantRead(0)
		r.change("XPART SCALE s 2")
		free, pending, ready := r.add(keys[0]), r.add(keys[4198]), r.add(keys[4199])
		r.expect(0, "XACK @s g "+older[4199], "1")
		r.expect(0, "XACK @s g "+strings.Join(older[:3199], " "), "3199")
		r.wantRead(1)
		r.wantQuiet(0)
		r.expect(0, "XACK @s g "+older[3199], "1")
		r.wantRead(1, free)
		r.expect(0, "XACK @s g "+older[4198], "1")
		r.wantRead(1, pending)
		r.wantRead(0, parked)
		r.expect(0, "XACK @s g "+parked, "1")
		r.wantRead(1, ready)
	}
}

func TestAllGroupsGetTheirHolds(t *testing.T) {
	r, keys := newChangeRig(t), keysIn(1, 2, 2)
	r.change("XPART CREATE s 1 BY k")
	r.add(keys[0])
	for i := range 12 {
		r.change(fmt.Sprintf("XGROUP CREATE s g%d 0 ORDERED k", i))
		r.on("s", 0, fmt.Sprintf("XREADGROUP GROUP g%d c STREAMS @s >", i))
	}
	r.change("XPART SCALE s 2")
	r.settle(time.Second)
	r.expect(1, "_XSTATUS @s", "0 0")
}

// The children of the second SCALE get a list that is equal to the last one for those of the first.
func TestEqualListForALaterCut(t *testing.T) {
	r, stays := newChangeRig(t), keyIn(0, 4)
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 FAIR k KEY-PENDING 2")
	first := r.add(stays)
	r.wantRead(0, first)
	r.change("XPART SCALE s 2")
	r.wantRead(0, r.add(stays))
	r.change("XPART SCALE s 4")
	r.expect(0, "XACK @s g "+first, "1")
	r.wantRead(2, r.add(keyIn(2, 4)))
}

func TestRefusedHoldsWait(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 1 BY k")
	r.add(keyIn(1, 2))
	for i := range 12 {
		r.change(fmt.Sprintf("XGROUP CREATE s g%d 0 ORDERED k", i))
		r.on("s", 0, fmt.Sprintf("XREADGROUP GROUP g%d c STREAMS @s >", i))
	}
	r.change("XPART SCALE s 2")
	slot := kv.Slot(r.layout("s").NameOf(0))
	for courier.Begin(r, &intent.Intent{Parts: []intent.Part{{Slot: slot, Cmds: [][][]byte{fanouttest.Words("DEL x")}}}}) == nil {
		continue // until the shard has too many open intents
	}
	r.Sleep(200 * time.Millisecond)
	parent, _ := r.ShardOf(slot)
	s := r.Shards[parent]
	for range 10 {
		var due [][]byte
		r.View(func(v kv.Reader) (err error) {
			due, _, err = s.State.Due(v, s.NowMS)
			return err
		})
		if due == nil {
			return
		}
		r.Do([]fanout.Call{{Shard: parent, Kind: call.Write, Cmds: [][][]byte{due}, Proto: 2}})
	}
	t.Error("the duty stays due")
}

// The origin keeps one place for its stuck entry, and retires once that has gone.
func TestStuckEntryOfOrigin(t *testing.T) {
	r, keys := newChangeRig(t), keysIn(1, 2, 2)
	r.plain("XGROUP CREATE s g 0 MKSTREAM ORDERED k MAX-PENDING 5", "XADD s 1-0 k "+keys[0], "XADD s 2-0 k "+keys[0], "XREADGROUP GROUP g c STREAMS s >")
	r.change("XPART CONVERT s 2 BY k")
	held, free := r.add(keys[0]), r.add(keys[1])
	r.settle(time.Second)
	r.wantRead(1, free)
	r.inOrigin("XACK @s g 1-0")
	r.wantRead(1)
	r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 2-0")
	r.wantRead(1)
	r.inOrigin("XACK @s g 2-0", "XTRIM @s MAXLEN 0")
	r.wantRead(1, held)
	r.settle(time.Minute)
	r.settle(time.Minute)
	r.wantOrigin("s", false)
}
