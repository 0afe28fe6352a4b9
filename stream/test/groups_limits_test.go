package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/state/statetest"
)

// wantWakes checks that a command wakes the blocked readers of s.
func wantWakes(r *statetest.Rig, line string) {
	r.T.Helper()
	r.State.Touched()
	r.Do(line)
	if names := r.Touched(); !slices.Contains(strings.Fields(names), "s") {
		r.T.Fatalf("%s touches only %q", line, names)
	}
}

func TestMaxPendingWakesBlockedReaders(t *testing.T) {
	for _, line := range []string{
		"XACK s g 1-0", "XNACK s g FAIL IDS 1 1-0", "XDELEX s DELREF IDS 1 1-0", "XTRIM s MAXLEN 2 DELREF", "XGROUP DELCONSUMER s g c",
		"XGROUP CFGSET s g MAX-PENDING 2",
	} {
		r := statetest.NewRig(t)
		r.Do("XGROUP CREATE s g 0 MKSTREAM MAX-PENDING 1")
		fillOrdered(r, 1, 3, oneKey)
		wantOrdered(r, 1)
		wantAvailable(r, 0)
		wantWakes(r, line)
		wantAvailable(r, 1)
		wantOrdered(r, 2)
		r.Check(t)
	}
}

// sleepUntilDue moves the clock on to the next _DUE, runs it, and reports whether it has woken the readers of s.
func sleepUntilDue(r *statetest.Rig) bool {
	r.T.Helper()
	_, atMS, err := r.State.Due(r.Reader(), r.NowMS)
	if err != nil {
		r.T.Fatal(err)
	}
	r.NowMS = max(r.NowMS, atMS)
	r.State.Touched()
	r.Do("_DUE")
	return r.Touched() == "s"
}

// The workers here run only when _DUE wakes them, and then take 5 ms to arrive. The leader changes again and again.
func TestRateIsReachedAndNeverExceeded(t *testing.T) {
	for _, c := range []struct{ n, periodMS, count int }{{1, 1000, 1}, {5, 60_000, 1}, {100, 1000, 3}, {3000, 1000, 20}} {
		const periods = 6
		r := statetest.NewRig(t)
		r.Do(fmt.Sprintf("XGROUP CREATE s g 0 MKSTREAM RATE %d/%dms", c.n, c.periodMS))
		fillOrdered(r, 1, periods*c.n+1, oneKey)
		var times []int64
		for len(times) <= periods*c.n {
			r.NowMS += 5
			got := orderedNumbers(r.Do(fmt.Sprintf("XREADGROUP GROUP g c COUNT %d NOACK STREAMS s >", c.count)))
			times = append(times, slices.Repeat([]int64{r.NowMS}, len(got))...)
			if len(got) > 0 {
				continue
			}
			wantAvailable(r, 0)
			r.State = state.New(0, kv.Slots-1)
			woken := sleepUntilDue(r)
			if !woken && !sleepUntilDue(r) { // the first _DUE may have been overdue
				t.Fatalf("%+v: nothing wakes the readers", c)
			}
		}
		for i := c.n; i < len(times); i++ {
			if times[i]-times[i-c.n] < int64(c.periodMS) {
				t.Fatalf("%+v: %d deliveries within %d ms", c, c.n+1, times[i]-times[i-c.n])
			}
		}
		if ms := times[periods*c.n] - times[0]; 95*ms > 100*periods*int64(c.periodMS) {
			t.Errorf("%+v: %d periods have taken %d ms", c, periods, ms)
		}
		r.Check(t)
	}
}

func TestRateSavesNoTokens(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM RATE 2/1s")
	fillOrdered(r, 1, 9, oneKey)
	start := r.NowMS
	wantOrdered(r, 1, 2)
	r.NowMS = start + 3600_000
	wantOrdered(r, 3, 4) // an hour saves up no tokens
	for _, ms := range []int64{-5000, 1000, 3600_999} {
		r.NowMS = start + ms
		wantOrdered(r)
	}
	r.NowMS++
	wantOrdered(r, 5, 6)
}

// The part of the time that the leader calls a jump returns no token, also after a restart, and the readers are woken later.
func TestRateLeavesOutJumps(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM RATE 2/1s")
	fillOrdered(r, 1, 9, oneKey)
	for first := 1; first < 7; first += 2 {
		wantOrdered(r, first, first+1)
		tokenMS := r.NowMS + 3600_000 + 1000
		r.NowMS += 3600_000 + 400
		r.Commit(func(b kv.Batch) error { return r.State.ClockJumped(b, 3600_000) })
		r.State = state.New(0, kv.Slots-1)
		wantAvailable(r, 0)
		wantOrdered(r)
		if sleepUntilDue(r) || !sleepUntilDue(r) || r.NowMS != tokenMS {
			t.Fatalf("the readers are not woken first at %d; it is %d", tokenMS, r.NowMS)
		}
	}
	r.Check(t)
}

// Random commands must keep the limits, and what blocked readers are told must agree with what a read gets.
func TestLimitsAgainstModel(t *testing.T) {
	const maxPending, rate, periodMS = 4, 6, 1000
	for seed, options := range []string{"", "ACK-TIMEOUT 700 BACKOFF 300", "MAX-DELIVERIES 2 DEAD-LETTER {s}:dead"} {
		r, rnd := statetest.NewRig(t), rand.New(rand.NewPCG(uint64(seed), 55))
		r.Do("XGROUP CREATE s g 0 MKSTREAM")
		fillOrdered(r, 1, 1000, oneKey)
		r.Do("XREADGROUP GROUP g c0 COUNT 3 STREAMS s >")
		r.Do("XNACK s g FAIL IDS 1 1-0")
		set := fmt.Sprintf("XGROUP CFGSET s g MAX-PENDING %d RATE %d/%dms %s", maxPending, rate, periodMS, options)
		r.Do(set)
		var times []int64
		last := 3 // the greatest entry so far
		kept := 0 // the places that the group may keep free for a claim
		for range 400 {
			id, consumer, delivered := last-rnd.IntN(min(last, 6)), "c"+strconv.Itoa(rnd.IntN(3)), 0
			switch p := rnd.IntN(20); {
			case p < 6:
				last, delivered = limitedRead(r, consumer, last, maxPending, kept, strings.HasPrefix(options, "MAX-DELIVERIES 2"))
			case p < 11:
				r.Do(fmt.Sprintf("XACK s g %d-0", id))
			case p < 13:
				r.Do(fmt.Sprintf("XNACK s g FAIL IDS 1 %d-0", id))
			case p < 15:
				delivered = len(r.Do(fmt.Sprintf("XCLAIM s g %s 0 %d-0", consumer, id)).Elems)
				if options == "" {
					kept = 1 - delivered
				}
			case p == 15:
				r.Do("XGROUP DELCONSUMER s g " + consumer)
			case p == 16:
				r.Do(set)
				r.State = state.New(0, kv.Slots-1)
				r.Check(t)
			default:
				r.NowMS += int64(rnd.IntN(500))
				r.Do("_DUE")
			}
			times = append(times, slices.Repeat([]int64{r.NowMS}, delivered)...)
			if n := len(times); n > rate && times[n-1]-times[n-1-rate] < periodMS {
				t.Fatalf("seed %d: deliveries at %v", seed, times[n-1-rate:])
			}
		}
		if last < 30 {
			t.Errorf("seed %d: only %d entries were delivered", seed, last)
		}
	}
}

// limitedRead reads a group whose new entries come after last, and checks the reply against MAX-PENDING.
func limitedRead(r *statetest.Rig, consumer string, last, maxPending, kept int, isolates bool) (newLast, delivered int) {
	r.T.Helper()
	line := "XREADGROUP GROUP g " + consumer + " STREAMS s >"
	group, _, _ := r.State.Block(statetest.Argv(strings.Fields(line)...)).Takes()
	stock, err := r.State.Stock(r.Reader(), r.NowMS, []byte("s"), group)
	wantAvailable(r, stock)
	meetsLast := isolates && slices.ContainsFunc(r.Do("XPENDING s g - + 100").Elems, func(row resp.Value) bool {
		owner, deliveries := string(row.Elems[1].Str), row.Elems[3].Int
		return (owner == "" && deliveries == 1) || (owner == consumer && deliveries == 2)
	})
	got := orderedNumbers(r.Do(line))
	owned := 0
	for _, c := range r.Do("XINFO CONSUMERS s g").Elems {
		owned += int(c.Elems[3].Int)
	}
	newLast = slices.Max(append(got, last))
	heldByRate := strings.Contains(changeText(r.Do("XINFO GROUPS s POLICY")), "held-by rate")
	stockIsWrong := (stock > 0) != (len(got) > 0) && (stock == 0 || !meetsLast) // it is for the group, not for each consumer
	tooMany := newLast > last && owned > maxPending
	tooFew := owned < maxPending-kept && !heldByRate && !meetsLast
	if err != nil || stockIsWrong || tooMany || tooFew {
		r.T.Fatalf("the stock is %d, the read answers %v after %d, and consumers have %d; error %v", stock, got, last, owned, err)
	}
	return newLast, len(got)
}

func TestLimitsNeedLevelFour(t *testing.T) {
	source := statetest.NewRig(t)
	source.Do("XGROUP CREATE s g 0 MKSTREAM RATE 1/1s")
	r := statetest.NewRig(t)
	r.State.SetLevel(3)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	before := r.Records()
	for _, argv := range append(statetest.Commands(
		"XGROUP CREATE other g 0 MKSTREAM FAIR k", "XGROUP CREATE s h 0 MAX-PENDING 1", "XGROUP CFGSET s g RATE 1/1s", "XGROUP CFGSET s g PAUSED YES RATE OFF",
	), statetest.Argv("RESTORE", "other", "0", string(source.Do("DUMP s").Str))) {
		if got := r.Run(argv); !strings.Contains(string(got.Str), "need feature level 4") || r.Records() != before {
			t.Errorf("%.40q answers %s, or changes the state", argv, got.Str)
		}
	}
}

// The replies are those of the release with level 3.
func TestScriptsKnowNoLimitsAtLevelThree(t *testing.T) {
	source := statetest.NewRig(t)
	source.Do("XGROUP CREATE s g 0 MKSTREAM RATE 1/1s")
	r := statetest.NewRig(t)
	r.State.SetLevel(3)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	call := func(words ...string) string {
		const script = "local v = redis.pcall(unpack(ARGV)) return v.err or v.ok or tostring(#v)"
		argv := statetest.Caller{}.Context.Call(statetest.Argv(append([]string{"EVAL", script, "1", "s"}, words...)...), false)
		return string(statetest.Opened(r.Apply(argv)[0]).Str)
	}
	const unknown = "ERR unknown subcommand or wrong number of arguments for 'CREATE'. Try XGROUP HELP."
	for line, want := range map[string]string{
		"XGROUP CREATE s h 0 FAIR k":                unknown,
		"XGROUP CREATE s h 0 RATE 1/6M":             unknown,
		"XGROUP CREATE s h 0 ORDERED rate":          "OK",
		"XGROUP CFGSET s g FAIR k":                  "ERR syntax error",
		"XGROUP CFGSET s g ORDERED k":               "ERR syntax error",
		"XGROUP CFGSET s g MAX-PENDING 1":           "ERR syntax error",
		"XGROUP CFGSET s none RATE 1/6M PAUSED YES": "ERR syntax error",
		"XGROUP CFGSET s g PAUSED 7 KEY-PENDING 1":  "ERR PAUSED must be YES or NO",
		"XGROUP HELP":                               "35",
	} {
		if got := call(strings.Fields(line)...); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	if got := call("RESTORE", "s", "0", string(source.Do("DUMP s").Str), "REPLACE"); got != "ERR Bad data format" {
		t.Errorf("RESTORE: got %q", got)
	}
}

// readAll reads all partitions of s, and returns the IDs that each has delivered.
func (r *changeRig) readAll() (ids [][]string, total int) {
	for p := range r.layout("s").Len() {
		var own []string
		for word := range strings.FieldsSeq(changeText(r.on("s", p, "XREADGROUP GROUP g c STREAMS @s >"))) {
			if strings.Contains(word, "-") {
				own = append(own, word)
			}
		}
		ids, total = append(ids, own), total+len(own)
	}
	return ids, total
}

// scaleAtLimit lets two partitions use up a limit of 7 with all their entries. Then it gives each of four partitions five more.
func scaleAtLimit(t *testing.T, limit string) (r *changeRig, delivered [][]string) {
	r = newSharesRig(t)
	r.change("XPART CREATE s 2 BY k", "XGROUP CREATE s g 0 "+limit, "XPART SCALE s 8 -> ERR "+limit+" is too low for 8 partitions")
	for i := range 7 {
		r.add(keyIn(i%2, 2))
	}
	delivered, _ = r.readAll()
	r.change("XPART SCALE s 4")
	for i := range 20 {
		r.add(keyIn(i%4, 4))
	}
	return r, delivered
}

func (r *changeRig) wantDelivered(after time.Duration, want int) {
	r.t.Helper()
	r.settle(after)
	if ids, total := r.readAll(); total != want {
		r.t.Fatalf("the partitions deliver %v, not %d entries", ids, want)
	}
}

func TestMaxPendingHoldsDuringScale(t *testing.T) {
	r, delivered := scaleAtLimit(t, "MAX-PENDING 7")
	r.wantDelivered(0, 0)
	r.on("s", 0, "XACK @s g "+strings.Join(delivered[0][:2], " "))
	r.wantDelivered(0, 2) // in its child
	r.on("s", 1, "XACK @s g "+strings.Join(delivered[1], " "))
	r.wantDelivered(0, 3)
	r.change("XGROUP CFGSET s g MAX-PENDING 3 DEAD-LETTER {s}:dead -> ERR MAX-PENDING 3 is too low", "XGROUP CREATE s h 0 FAIR other -> ERR FAIR must name")
	r.wantNames(5)
}

func TestRateHoldsDuringScale(t *testing.T) {
	r, _ := scaleAtLimit(t, "RATE 7/1m")
	r.wantDelivered(30*time.Second, 0)
	r.wantDelivered(31*time.Second, 7)
	r.wantDelivered(30*time.Second, 0)
}

// convertAtLimit converts a stream with three entries, of which the group has one. Then it adds ten for each of two partitions.
func convertAtLimit(t *testing.T, limit string) *changeRig {
	r := newSharesRig(t)
	r.plain("XGROUP CREATE s g 0 MKSTREAM "+limit, "XADD s 1-0 k a", "XADD s 2-0 k a", "XADD s 3-0 k a", "XREADGROUP GROUP g c COUNT 1 STREAMS s >")
	r.change("XPART CONVERT s 9 BY k -> ERR CONVERT is not possible, because 's' has the group 'g', whose", "XPART CONVERT s 2 BY k")
	for i := range 20 {
		r.add(keyIn(i%2, 2))
	}
	r.wantDelivered(time.Second, 0)
	return r
}

func TestStuckJobInOriginTakesOnePlace(t *testing.T) {
	r := convertAtLimit(t, "MAX-PENDING 8")
	r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 3-0")
	r.wantDelivered(time.Second, 5)
	r.inOrigin("XACK @s g 2-0 3-0")
	r.wantDelivered(time.Second, 2)
	r.change("XGROUP CFGSET s g MAX-PENDING 8", "XPART SCALE s 4")
	for i := range 20 {
		r.add(keyIn(i%4, 4))
	}
	r.wantDelivered(time.Second, 0)
	for p := range 2 {
		r.on("s", p, "XTRIM @s MAXLEN 5 DELREF")
	}
	r.wantDelivered(time.Second, 7) // the children know of the loan
	r.inOrigin("XACK @s g 1-0", "XTRIM @s MAXLEN 0")
	r.wantDelivered(time.Second, 1)
	r.settle(time.Minute)
	r.wantOrigin("s", false)
}

func TestOriginBorrowsOnlyFreePlaces(t *testing.T) {
	r := convertAtLimit(t, "MAX-PENDING 4")
	r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 3-0", "XACK @s g 1-0 2-0 3-0")
	r.settle(time.Second)
	delivered, _ := r.readAll()
	r.change("XGROUP SETID s g 0")
	r.settle(time.Second)
	r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> null")
	r.on("s", 0, "XACK @s g "+delivered[0][0])
	r.settle(time.Second)
	r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 1-0", "XREADGROUP GROUP g c STREAMS @s > -> null")
}

func TestRateHoldsDuringConvert(t *testing.T) {
	r := convertAtLimit(t, "RATE 6/1m")
	r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 3-0", "XACK @s g 2-0 3-0")
	r.wantDelivered(time.Second, 3)
	r.wantDelivered(30*time.Second, 0)
	r.wantDelivered(31*time.Second, 5) // the stuck job keeps a token for its retry
	r.inOrigin("XCLAIM @s g d 0 1-0 -> 1-0")
	if got := changeText(r.RunWords(r.layout("s").Stamp().Wrap(fanouttest.Words("XCLAIM " + string(r.layout("s").OriginName()) + " g c 0 1-0")))); strings.Contains(got, "1-0") {
		t.Errorf("a seventh delivery: %s", got)
	}
	r.inOrigin("XACK @s g 1-0")
	r.settle(time.Second)
	r.wantDelivered(61*time.Second, 6)
}

// The origin and two partitions have two tokens between them.
func TestOriginTakesTurnsAtLowestRate(t *testing.T) {
	r := convertAtLimit(t, "RATE 2/1s")
	var times []int
	var got [3]int
	for step := range 80 {
		r.settle(250 * time.Millisecond)
		l := r.layout("s")
		for p := range got {
			line := "XREADGROUP GROUP g c COUNT 1 STREAMS " + string(l.NameOf(p)) + " >"
			if p == l.Len() && step > 10 {
				line = "XCLAIM " + string(l.NameOf(p)) + " g c 0 1-0"
			}
			if strings.Contains(changeText(r.RunWords(l.Stamp().Wrap(fanouttest.Words(line)))), "-") {
				times, got[p] = append(times, step), got[p]+1
			}
		}
		if n := len(times); n > 2 && times[n-1]-times[n-3] < 4 {
			t.Fatalf("deliveries at the steps %v", times)
		}
	}
	if slices.Min(got[:]) < 5 {
		t.Errorf("the partitions and the origin deliver %v", got)
	}
}
