package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/router/courier"
)

// wantRound lets a period of a second pass, in which no leader does any work. Only at its end may the holders deliver.
func (c *crew) wantRound(want int) {
	c.t.Helper()
	for _, step := range []struct {
		pause time.Duration
		want  int
	}{{990 * time.Millisecond, 0}, {10 * time.Millisecond, want}} {
		c.Sleep(step.pause)
		got := 0
		for p := range c.holders() {
			n, _ := c.read(p)
			got += n
		}
		if got != step.want {
			c.t.Fatalf("after %v more, the workers get %d entries, want %d", step.pause, got, step.want)
		}
	}
}

// No round waits for a message between the shards, because on a busy cluster a few of these in a row take as long as a round.
func TestRateLosesNoRoundAtACut(t *testing.T) {
	hot := []string{keyIn(3, 4)}
	even := []string{keyIn(0, 4), keyIn(1, 4), keyIn(2, 4), keyIn(3, 4)}
	for _, keys := range [][]string{hot, even} {
		c := newCrew(t, 0, "RATE 100/1s")
		fill := func(n int) {
			for _, key := range keys {
				c.put(key, n/len(keys))
			}
		}
		fill(200)
		c.wantWork(100)
		c.change("XPART CONVERT s 2 BY k")
		fill(200)
		c.wantRound(100) // the last of the origin
		c.wantWork(0)
		c.wantRound(100)
		c.change("XPART SCALE s 4")
		fill(400)
		for range 4 {
			c.wantWork(0)
			c.wantRound(100)
		}
	}
}

func TestOriginKeepsItsPlaces(t *testing.T) {
	c := newCrew(t, 0, "MAX-PENDING 5")
	c.put("k", 20)
	c.wantWork(5)
	c.change("XPART CONVERT s 2 BY k")
	c.ack(3)
	if n, _ := c.read(2); n != 3 {
		t.Fatalf("the origin delivers %d entries", n)
	}
	c.wantWork(0)
}

// Spent tokens are under way while the limit changes, and while one shard after the other hears of an upgrade.
func TestMovingTokensKeepTheLimit(t *testing.T) {
	const tokens = 12
	for seed := range uint64(30) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		c := &crew{changeRig: newChangeRig(t)}
		c.setLevel(level.LimitsFollowTheCut - uint8(seed%2))
		c.plain(fmt.Sprintf("XGROUP CREATE s g 0 MKSTREAM RATE %d/1s", tokens))
		changes := []string{"XPART CONVERT s 2 BY k", "XPART SCALE s 4"}
		var times []int64
		for step := range 500 {
			shard := rnd.IntN(len(c.Shards))
			switch op := rnd.IntN(40); {
			case op < 5:
				c.put(keyIn(rnd.IntN(4), 4), 1+rnd.IntN(tokens))
			case op < 20:
				n, _ := c.read(rnd.IntN(c.holders()))
				times = append(times, slices.Repeat([]int64{c.Shards[0].NowMS}, n)...)
			case op < 24:
				c.RunDue()
			case op < 34:
				_ = courier.Sweep(c, uint32(shard))
			case op < 38:
				c.Sleep(time.Duration(rnd.IntN(400)) * time.Millisecond)
			case op < 39:
				c.Shards[shard].State.SetLevel(level.LimitsFollowTheCut)
			case len(changes) > 0:
				if c.finish(c.begin(changes[0])) == "OK" { // the root is busy while it removes the origin
					changes = changes[1:]
				}
			case rnd.IntN(3) == 0: // the root begins a new ledger
				c.finish(c.begin(fmt.Sprint("XGROUP CFGSET s g MAX-PENDING ", 10_000+step)))
			}
			if i := len(times) - 1 - tokens; i >= 0 && times[i+tokens]-times[i] < 1000 {
				t.Fatalf("seed %d, step %d: deliveries at %v", seed, step, times[i:])
			}
		}
		c.setLevel(level.LimitsFollowTheCut)
		c.put(keyIn(0, 4), 3*tokens)
		c.work()
		c.Sleep(time.Second)
		if got := c.work(); got != tokens {
			t.Errorf("seed %d: the last round has %d deliveries", seed, got)
		}
	}
}
