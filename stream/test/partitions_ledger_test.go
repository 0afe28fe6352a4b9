package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state/statetest"
	"millrace/stream/protocol"
)

// job is an entry that a worker has got from a holder of s: a partition, the origin, or s itself while it is ordinary.
type job struct{ id, key string }

// crew is the workers of the group g of the stream s. They read as a router does, but from one holder at a time.
type crew struct {
	*changeRig
	held []job
}

// holders returns the number of streams to read.
func (c *crew) holders() int {
	if l := c.layout("s"); l != nil {
		return l.Holders()
	}
	return 1
}

// at runs a command on a holder, for which @ stands.
func (c *crew) at(p int, line string) resp.Value {
	l := c.layout("s")
	if l == nil {
		return c.Run(strings.ReplaceAll(line, "@", "s"))
	}
	return c.RunWords(l.Stamp().Wrap(fanouttest.Words(strings.ReplaceAll(line, "@", string(l.NameOf(p))))))
}

func (c *crew) put(key string, n int) {
	for range n {
		if c.layout("s") == nil {
			c.plain("XADD s * k " + key)
		} else {
			c.add(key)
		}
	}
}

// read takes all that a holder gives, if it is ready. busy is false if it was not.
func (c *crew) read(p int) (n int, busy bool) {
	if c.at(p, "_XREADY GROUP g c STREAMS @ >").Elems[0].Int != 1 {
		return 0, false
	}
	if v := c.at(p, "XREADGROUP GROUP g c STREAMS @ >"); !v.IsNull() {
		for _, e := range v.Elems[1].Elems {
			c.held, n = append(c.held, job{string(e.Elems[0].Str), string(e.Elems[1].Elems[1].Str)}), n+1
		}
	}
	return n, true
}

// work reads until all is at rest, while the clocks stand still. It returns the number of entries.
func (c *crew) work() (total int) {
	c.t.Helper()
	for range 100 {
		c.rest()
		busy := false
		for p := range c.holders() {
			n, ready := c.read(p)
			total, busy = total+n, busy || ready
		}
		if !busy {
			return total
		}
	}
	c.t.Fatal("the holders never come to rest")
	return 0
}

// rest does the work of all leaders for long enough that a ledger comes to rest.
func (c *crew) rest() {
	for range 3 {
		c.settle(0)
	}
}

func (c *crew) wantWork(want int) {
	c.t.Helper()
	if got := c.work(); got != want {
		c.t.Fatalf("the workers get %d entries, want %d", got, want)
	}
}

// send sends a command for each of the first n jobs, for which # stands, and forgets them.
func (c *crew) send(n int, line string) {
	c.t.Helper()
	for _, j := range c.held[:n] {
		p := 0
		if l := c.layout("s"); l != nil {
			var ms, seq uint64
			if _, err := fmt.Sscanf(j.id, "%d-%d", &ms, &seq); err != nil {
				c.t.Fatal(err)
			}
			p = l.OfID(ms, seq)
		}
		if v := c.at(p, strings.ReplaceAll(line, "#", j.id)); v.Int != 1 {
			c.t.Fatalf("%s for %s: %s", line, j.id, changeText(v))
		}
	}
	c.held = c.held[n:]
}

func (c *crew) ack(n int) { c.send(n, "XACK @ g #") }
func (c *crew) ackAll()   { c.ack(len(c.held)) }

func newCrew(t *testing.T, partitions int, options string) *crew {
	c := &crew{changeRig: newChangeRig(t)}
	if partitions == 0 {
		c.plain("XGROUP CREATE s g 0 MKSTREAM " + options)
	} else {
		c.change(fmt.Sprint("XPART CREATE s ", partitions, " BY k"), "XGROUP CREATE s g 0 "+options)
	}
	return c
}

func TestLimitFollowsTheWork(t *testing.T) {
	c := newCrew(t, 4, "MAX-PENDING 10")
	c.put(keyIn(0, 4), 30)
	c.wantWork(10)
	c.put(keyIn(1, 4), 30)
	c.wantWork(0)
	c.expect(1, "XINFO GROUPS @s POLICY", "held-by max-pending")
	c.ack(3)
	c.wantWork(3)
	if got := c.held[9].key; got != keyIn(1, 4) {
		t.Errorf("the free places went to %s", got)
	}
	c.change("XPART SCALE s 16")
	c.ackAll()
	c.wantWork(10)
	c.change("XGROUP CFGSET s g MAX-PENDING 12")
	c.wantWork(2)
	c.change("XGROUP CFGSET s g MAX-PENDING 3")
	c.ack(9)
	c.wantWork(0)
	c.ack(1)
	c.wantWork(1)
}

func TestRateFollowsTheWork(t *testing.T) {
	c := newCrew(t, 0, "FAIR k KEY-PENDING OFF RATE 13/1m")
	c.put("old", 30)
	c.wantWork(13)
	c.change("XPART CONVERT s 24 BY k")
	c.put("new", 20)
	for _, want := range []int{13, 13, 11, 0} {
		c.wantWork(0)
		c.Sleep(61 * time.Second)
		c.wantWork(want)
	}
	c.wantQuiet(0)
}

// One job is stuck, and the two other places go round.
func TestLimitBelowThePartitions(t *testing.T) {
	for _, options := range []string{"MAX-PENDING 3", "MAX-PENDING 3 RATE 2/1s"} {
		c, served := newCrew(t, 8, options), map[string]bool{}
		c.put(keyIn(0, 8), 1)
		c.wantWork(1)
		c.held = nil
		for p := range 8 {
			c.put(keyIn(p, 8), 20)
		}
		for range 16 {
			c.Sleep(1100 * time.Millisecond)
			c.wantWork(2)
			for _, j := range c.held {
				served[j.key] = true
			}
			c.ackAll()
		}
		if len(served) < 7 {
			t.Errorf("%s: only %v were served", options, served)
		}
	}
}

func TestClaimGetsATokenFromABusyPartition(t *testing.T) {
	c := newCrew(t, 2, "RATE 5/1s")
	c.put(keyIn(0, 2), 1)
	c.wantWork(1)
	c.put(keyIn(1, 2), 50)
	claim := "XCLAIM @s g d 0 " + c.held[0].id
	for range 4 {
		c.Sleep(2 * time.Second)
		c.wantWork(5)
		if got := changeText(c.on("s", 0, claim)); got != "" {
			t.Fatalf("a sixth delivery: %s", got)
		}
		c.rest()
	}
	c.Sleep(2 * time.Second)
	c.wantWork(4)
	c.expect(0, claim, c.held[0].id)
}

func TestLedgerTakesOverFromShares(t *testing.T) {
	c := &crew{changeRig: convertAtLimit(t, "MAX-PENDING 8")}
	c.settle(time.Second)
	before := 1 + c.work()
	for _, s := range c.Shards { // one shard after the other hears of the upgrade
		s.State.SetLevel(level.GroupLedger)
		c.Sleep(time.Second)
		for p := range c.holders() {
			n, _ := c.read(p)
			before += n
		}
		c.RunDue()
	}
	if before += c.work(); before != 8 {
		t.Fatalf("the workers have %d entries", before)
	}
	c.ackAll()
	c.wantWork(7)
}

// A shard without a leader keeps its allowances, and the others go on dividing the rest.
func TestLedgerWithoutAShard(t *testing.T) {
	c := newCrew(t, 3, "MAX-PENDING 30")
	l := c.layout("s")
	c.put(keyIn(0, 3), 1)
	c.wantWork(1)
	c.ackAll()
	var others []int
	down := -1
	for p := range 3 {
		if c.shardOf(l.NameOf(p)) != c.shardOf(l.Name) && down < 0 {
			down = p
		} else {
			others = append(others, p)
		}
	}
	c.Intercept = func(one fanout.Call, run func() call.Result) call.Result {
		if one.Shard == c.shardOf(l.NameOf(down)) {
			return call.Result{Err: call.ErrTimeout}
		}
		return run()
	}
	for _, p := range others {
		c.put(keyIn(p, 3), 25)
		got := 0
		for range 20 {
			n, _ := c.read(p)
			got += n
			c.step()
		}
		if got < 15 || got > 21 {
			t.Errorf("partition %d delivers %d entries", p, got)
		}
		c.ackAll()
	}
	c.Intercept = nil
}

func (c *crew) shardOf(name []byte) uint32 {
	shard, _ := c.ShardOf(kv.Slot(name))
	return shard
}

// step does one round of the work of each leader. Failures of the couriers do not count.
func (c *crew) step() {
	c.RunDue()
	for i := range c.Shards {
		_ = courier.Sweep(c, uint32(i))
	}
}

// hasIntents reports whether a message between the shards is under way.
func (c *crew) hasIntents() (has bool) {
	for _, s := range c.Shards {
		c.View(func(v kv.Reader) error {
			open, _, err := s.State.OpenIntents(v)
			has = has || open > 0
			return err
		})
	}
	return has
}

// Workers, producers, couriers and changes take steps in a random order. The limits always hold, and are reached whenever all is at rest.
func TestLedgerAgainstModel(t *testing.T) {
	for seed := range uint64(60) {
		rnd := rand.New(rand.NewPCG(seed, 76))
		places, tokens := 1+rnd.IntN(12), 1+rnd.IntN(30)
		c := newCrew(t, 0, fmt.Sprintf("MAX-PENDING %d RATE %d/1s", places, tokens))
		changes := []string{"XPART CONVERT s 2 BY k", "XPART SCALE s 4", "XPART SCALE s 8"}
		// A spent token does not age while it is under way. So calmTimes are by a clock that runs only while no message is.
		var times, calmTimes []time.Duration
		var calm time.Duration
		sleep := func(d time.Duration) {
			if c.Sleep(d); !c.hasIntents() {
				calm += d
			}
		}
		now := func() time.Duration { return time.Duration(c.Shards[0].NowMS) * time.Millisecond }
		waiting := 0
		recent := func(within time.Duration) int {
			i, _ := slices.BinarySearch(times, now()-within+1)
			return len(times) - i
		}
		got := func(n int) {
			calmTimes = append(calmTimes, slices.Repeat([]time.Duration{calm}, n)...)
			times, waiting = append(times, slices.Repeat([]time.Duration{now()}, n)...), waiting-n
			if len(c.held) > places || recent(time.Second) > tokens {
				t.Fatalf("seed %d: %d of %d places and %d of %d tokens are in use", seed, len(c.held), places, recent(time.Second), tokens)
			}
		}
		for step := range 300 {
			switch op := rnd.IntN(20); {
			case op < 3:
				n := 1 + rnd.IntN(10)
				c.put(fmt.Sprint("k", rnd.IntN(1+rnd.IntN(20))), n)
				waiting += n
			case op < 9:
				n, _ := c.read(rnd.IntN(c.holders()))
				got(n)
			case op < 12:
				c.ack(rnd.IntN(len(c.held) + 1))
			case op < 14:
				c.RunDue()
			case op < 16:
				_ = courier.Sweep(c, uint32(rnd.IntN(len(c.Shards))))
			case op < 19:
				sleep(time.Duration(rnd.IntN(400)) * time.Millisecond)
			case len(changes) > 0 && step > 30 && rnd.IntN(2) == 0:
				c.change(changes[0])
				changes = changes[1:]
			default:
				sleep(50 * time.Millisecond) // for the partitions to look at their tokens
				got(c.work())
				back, _ := slices.BinarySearch(calmTimes, calm-1100*time.Millisecond+1)
				if waiting > 0 && len(c.held) < places && len(calmTimes)-back < tokens*9/10 {
					t.Fatalf("seed %d, step %d: %d entries wait, with %d of %d places and %d of %d tokens in use",
						seed, step, waiting, len(c.held), places, recent(time.Second), tokens)
				}
			}
		}
	}
}

func TestRetriesNeedPlaces(t *testing.T) {
	for _, partitions := range []int{0, 4} {
		c := newCrew(t, partitions, "MAX-PENDING 3")
		c.configure("ACK-TIMEOUT 1m BACKOFF 5s")
		for i := range 12 {
			c.put(fmt.Sprint("k", i), 1)
		}
		for range 4 {
			c.wantWork(3)
			c.send(3, "XNACK @ g FAIL IDS 1 #")
		}
		c.Sleep(6 * time.Second)
		for range 4 {
			c.wantWork(3)
			c.ackAll()
		}
	}
}

func TestDeadWorkersKeepNoPlaces(t *testing.T) {
	for _, partitions := range []int{0, 4} {
		for _, options := range []string{"BACKOFF 1h", "BACKOFF 2h,1h,3h", "MAX-DELIVERIES 1"} {
			c := newCrew(t, partitions, "MAX-PENDING 3")
			c.configure("ACK-TIMEOUT 30s " + options)
			for i := range 9 {
				c.put(fmt.Sprint("k", i), 1)
			}
			for range 3 {
				c.wantWork(3)
				c.Sleep(29 * time.Second)
				c.wantWork(0)
				c.Sleep(2 * time.Second)
			}
			c.ackAll() // late, and they still count
		}
	}
}

func TestJumpOfTheClockFreesNoPlace(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM MAX-PENDING 2")
	r.Do("XGROUP CFGSET s g ACK-TIMEOUT 30s BACKOFF 10h")
	fillOrdered(r, 1, 9, oneKey)
	wantOrdered(r, 1, 2)
	jump := func(ms int64) {
		r.NowMS += ms
		r.Commit(func(b kv.Batch) error { return r.State.ClockJumped(b, ms) })
	}
	for range 2 {
		jump(3600_000)
		wantOrdered(r)
	}
	for range 3 { // small jumps do not prolong the wait
		wantOrdered(r)
		jump(100)
		r.NowMS += 10_000
	}
	wantOrdered(r, 3, 4)
	r.Check(t)
}

// Without MAX-PENDING, a worker may send its heartbeat until the entry is delivered again. A limit that is not reached changes nothing of that.
func TestLateHeartbeatKeepsAnEntry(t *testing.T) {
	c := newCrew(t, 0, "MAX-PENDING 2")
	c.configure("ACK-TIMEOUT 30s BACKOFF 1h")
	c.put("k", 2)
	c.wantWork(2)
	failed, late := c.held[0].id, c.held[1].id
	c.send(1, "XNACK @ g FAIL IDS 1 #")
	wantClaimed := func(consumer, id string, want int) {
		t.Helper()
		if v := c.at(0, "XCLAIM @ g "+consumer+" 0 "+id+" JUSTID"); len(v.Elems) != want {
			t.Fatalf("the heartbeat of %s for %s: %s", consumer, id, changeText(v))
		}
	}
	c.Sleep(31 * time.Second)
	c.rest()
	wantClaimed("c", failed, 0)
	wantClaimed("other", late, 0)
	wantClaimed("c", late, 1)
	c.put("k", 3)
	c.wantWork(1)
	c.Sleep(31 * time.Second)
	c.wantWork(2)
	wantClaimed("c", late, 0) // its place is taken
}

func (c *crew) configure(options string) {
	if line := "XGROUP CFGSET s g " + options; c.layout("s") == nil {
		c.plain(line)
	} else {
		c.change(line)
	}
}

func TestClaimsNeedPlaces(t *testing.T) {
	c := newCrew(t, 0, "MAX-PENDING 1")
	c.plain("XADD s 1-0 k a", "XADD s 2-0 k a", "XREADGROUP GROUP g c STREAMS s > -> 1-0", "XNACK s g FAIL IDS 1 1-0", "XREADGROUP GROUP g c STREAMS s > -> 2-0")
	for line, want := range map[string]string{
		"XCLAIM s g d 0 1-0": "", "XCLAIM s g d 0 1-0 JUSTID": "", "XAUTOCLAIM s g d 0 0 JUSTID": "0-0 2-0 ", "XREADGROUP GROUP g d CLAIM 0 STREAMS s >": "s 2-0",
	} {
		if got := changeText(c.Run(line)); !strings.HasPrefix(got, want) || strings.Contains(got, "1-0") {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
	c.plain("XACK s g 2-0", "XCLAIM s g d 0 1-0 -> 1-0")
}

func TestMaxPendingAfterAYearOfNames(t *testing.T) {
	c := newCrew(t, 0, "")
	for i := range 4200 {
		c.plain(fmt.Sprint("XGROUP CREATECONSUMER s g w", i))
	}
	c.put("a", 5)
	c.wantWork(5)
	c.send(4, "XNACK @ g FAIL IDS 1 #")
	c.configure("MAX-PENDING 3")
	c.put("a", 5)
	c.wantWork(2)
}

// A sweep every 3 s meets a group whose workers take each free place at once. It gets all entries that were given back, and the workers
// lose little.
func TestBacklogDoesNotStarveAClaim(t *testing.T) {
	for _, partitions := range []int{0, 4} {
		c := newCrew(t, partitions, "MAX-PENDING 3")
		for p := range 3 {
			c.put(keyIn(p, 4), 1)
		}
		c.wantWork(3)
		c.send(3, "XNACK @ g FAIL IDS 1 #")
		c.put(keyIn(3, 4), 200)
		const sweeps = 30
		claimed, worked := 0, 0
		for range sweeps {
			worked += c.work()
			for p := range c.holders() {
				for _, id := range c.at(p, "XAUTOCLAIM @ g d 60000 0 JUSTID").Elems[1].Elems {
					claimed += int(c.at(p, "XACK @ g "+string(id.Str)).Int)
				}
			}
			c.rest()
			c.Sleep(3 * time.Second)
			c.ackAll()
		}
		if claimed != 3 || 10*worked < 9*3*sweeps {
			t.Errorf("%d partitions: %d entries were claimed, and %d delivered", partitions, claimed, worked)
		}
	}
}

func TestBacklogLeavesATokenForAClaim(t *testing.T) {
	for _, partitions := range []int{0, 1} {
		c := newCrew(t, partitions, "RATE 10/1s")
		c.put("a", 100)
		c.wantWork(10)
		claim := func() string { return changeText(c.at(0, "XCLAIM @ g d 0 "+c.held[0].id)) }
		for _, fresh := range []int{10, 9} {
			if got := claim(); got != "" {
				t.Fatalf("%d partitions: one delivery too many: %s", partitions, got)
			}
			c.Sleep(1100 * time.Millisecond)
			c.wantWork(fresh)
		}
		if claim() == "" {
			t.Errorf("%d partitions: the claim gets nothing", partitions)
		}
		c.Sleep(1100 * time.Millisecond)
		c.wantWork(10)
	}
}

func TestClaimsGetPlacesThatNobodyWants(t *testing.T) {
	c := newCrew(t, 4, "MAX-PENDING 1")
	for p := range 4 {
		c.put(keyIn(p, 4), 1)
		c.wantWork(1)
		c.send(1, "XNACK @ g FAIL IDS 1 #")
	}
	claimed := 0
	for range 8 {
		for p := range 4 {
			for _, id := range c.at(p, "XAUTOCLAIM @ g d 60000 0 JUSTID").Elems[1].Elems {
				claimed += int(c.at(p, "XACK @ g "+string(id.Str)).Int)
			}
		}
		c.rest()
		c.rest()
	}
	if claimed != 4 {
		t.Errorf("%d entries were claimed", claimed)
	}
}

// heldBy returns the held-by of the whole group.
func (c *crew) heldBy() (sum string) {
	for p := range c.holders() {
		row := c.at(p, "XINFO GROUPS @ POLICY").Elems[0].Elems
		i := slices.IndexFunc(row, func(v resp.Value) bool { return string(v.Str) == "held-by" })
		sum = protocol.SumHeldBy(sum, string(row[i+1].Str))
	}
	return sum
}

// A partition that has just used up its allowance, and has yet to tell the root, is held by its busy key.
func TestBusyKeyNeedsNoAllowance(t *testing.T) {
	c := newCrew(t, 2, "ORDERED k RATE 3/1h")
	c.put(keyIn(0, 2), 5)
	c.put(keyIn(1, 2), 5)
	for range 5 {
		c.rest()
		c.read(0)
		c.read(1)
		if got := c.heldBy(); len(c.held) == 2 && got != "key-pending" {
			t.Errorf("it is held by %q", got)
		}
	}
	if len(c.held) != 2 {
		t.Errorf("%d entries were delivered", len(c.held))
	}
}

func TestHeldByNeedsAReader(t *testing.T) {
	c := newCrew(t, 2, "RATE 1/1s")
	c.put(keyIn(0, 2), 5)
	c.put(keyIn(1, 2), 5)
	heldBy := c.heldBy
	if c.wantWork(1); heldBy() != "rate" {
		t.Errorf("after a delivery it is held by %q", heldBy())
	}
	c.Sleep(1500 * time.Millisecond)
	if c.rest(); heldBy() != protocol.HeldByNothing {
		t.Errorf("without readers it is held by %q", heldBy())
	}
}

func TestClaimThatIsNotRepeatedFreesItsPlace(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM MAX-PENDING 1")
	fillOrdered(r, 1, 3, oneKey)
	wantOrdered(r, 1)
	r.Do("XNACK s g FAIL IDS 1 1-0")
	wantOrdered(r, 2)
	for range 10 {
		r.NowMS += 1000
		r.Do("XCLAIM s g d 0 1-0")
	}
	r.Do("XACK s g 2-0")
	wantAvailable(r, 0)
	refusedMS := r.NowMS
	if woken := sleepUntilDue(r); !woken && !sleepUntilDue(r) { // the first _DUE may have been overdue
		t.Fatal("nothing wakes the readers")
	}
	if r.NowMS > refusedMS+3000 {
		t.Errorf("the place was idle for %d ms", r.NowMS-refusedMS)
	}
	wantOrdered(r, 3)
	r.Check(t)
}

func TestRaisedLimitNeedsNoNewAllowance(t *testing.T) {
	c := newCrew(t, 2, "MAX-PENDING 4")
	c.put(keyIn(0, 2), 20)
	c.wantWork(4)
	c.change("XGROUP CFGSET s g MAX-PENDING 6") // the root's duty does not run, so its new ledger stays closed
	c.ackAll()
	if n, _ := c.read(0); n != 4 {
		t.Fatalf("the partition delivers %d entries", n)
	}
	c.wantWork(2)
}
