package courier_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
)

// commitIf commits in under the conditions of some XADDs.
func (r rig) commitIf(in *intent.Intent, adds ...string) (*intent.Intent, error) {
	var own [][][]byte
	for _, line := range adds {
		own = append(own, fanouttest.Words(line))
		in.Keys = append(in.Keys, own[len(own)-1][1])
	}
	_, err := courier.BeginWith(r, in, own)
	return in, err
}

// event commits an event of a key, which is due in the stream category.
func (r rig) event(key, category string, n int) *intent.Intent {
	r.t.Helper()
	in, err := r.commitIf(intentOf(fmt.Sprintf("XADD %s * k %s n %d", category, key, n)), "XADD "+key+" FENCE 1 * f v")
	r.must(err)
	return in
}

// deliver does what the router does after the commit.
func (r rig) deliver(in *intent.Intent) error {
	_, end, err := courier.Deliver(r, in)
	if err == nil {
		r.Do([]fanout.Call{end})
	}
	return err
}

// numbers returns the last value of each entry of a stream.
func (r rig) numbers(stream string) string {
	var all []string
	for _, e := range r.Run("XRANGE " + stream + " - +").Elems {
		all = append(all, string(e.Elems[1].Elems[3].Str))
	}
	return strings.Join(all, " ")
}

func (r rig) wantNumbers(stream, want string) {
	r.t.Helper()
	if got := r.numbers(stream); got != want {
		r.t.Errorf("%s has %q, want %q", stream, got, want)
	}
}

// countCalls counts the calls by their first command, and refuses those to the shard down.
func (r rig) countCalls(down int) map[string]int {
	counts := make(map[string]int)
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if counts[string(c.Cmds[0][0])]++; int(c.Shard) == down {
			return call.Result{Err: call.ErrTimeout}
		}
		return run()
	}
	return counts
}

// The stale reads of a sweep may reach different replicas, and one of these may be behind.
func TestSweepKeepsTheOrderOnAStaleReplica(t *testing.T) {
	r := newRig(t)
	first := r.event("b", "a", 1)
	r.event("b", "a", 2)
	confirmed := 0
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		argv := c.Cmds[0]
		loadsFirst := string(argv[0]) == intent.CmdLoad && bytes.Equal(argv[intent.HeadWords-1], first.ID.Append(nil))
		if c.Stale && loadsFirst {
			return call.Result{Reply: resp.Encode(intent.Answer{Status: intent.Forgotten}.Value(), 3)}
		}
		if c.Kind == call.Read && !c.Stale {
			confirmed++
		}
		return run()
	}
	r.must(courier.SweepAll(r, 0))
	if confirmed != 1 {
		t.Errorf("%d reads were confirmed, want only that of the missing intent", confirmed)
	}
	r.wantNumbers("a", "1 2")
}

func TestLostConditionStoresNoIntent(t *testing.T) {
	r := newRig(t)
	_, err := r.commitIf(intentOf("XADD a * f v"), "XADD b IFLAST 0-0 1-1 f v", "XADD b{b} IFLAST 1-1 * f v")
	if !strings.HasPrefix(fmt.Sprint(err), "WRONGLAST ") || errors.Is(err, call.ErrInDoubt) || r.open(0) != 0 {
		t.Errorf("got %v, and %d intents", err, r.open(0))
	}
	r.wantLengths(0, "a", "b", "b{b}")
}

// The router knows of the upgrade before the leader does.
func TestOrderedIntentNeedsItsLevel(t *testing.T) {
	r := newRig(t)
	r.Shards[0].State.SetLevel(level.ConditionalIntents - 1)
	if _, err := r.commitIf(intentOf("XADD a * f v"), "XADD b IFLAST 0-0 * f v"); !strings.HasPrefix(fmt.Sprint(err), "TRYAGAIN ") {
		t.Errorf("got %v", err)
	}
	r.settle()
	r.wantLengths(0, "a", "b")
}

// The dump and the consistency check read open intents and their chains. FLUSHALL and a split keep both.
func TestOpenChainOutlastsFlushAndSplit(t *testing.T) {
	r := newRig(t)
	r.event("b", "a", 1)
	r.event("b", "a", 2)
	r.Do([]fanout.Call{{Kind: call.Write, Cmds: [][][]byte{fanouttest.Words("_FLUSH")}, Proto: 3}})
	r.Split(0, kv.SectionSlots)
	var dump strings.Builder
	r.View(func(v kv.Reader) error {
		it, err := v.Iter([]byte{0}, []byte{0xff})
		r.must(err)
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			dump.WriteString(state.PrintRecord(it.Key(), it.Value()) + "\n")
		}
		return state.Check(v, r.Shards[3].First, r.Shards[3].Last)
	})
	for _, want := range []string{"chain slot=3264 ", `keys=["b"] after=`} {
		if !strings.Contains(dump.String(), want) {
			t.Errorf("the dump lacks %s:\n%s", want, &dump)
		}
	}
	r.must(r.deliver(r.event("b", "a", 3)))
	r.wantNumbers("a", "1 2 3")
	r.settle()
}

// The routers of the first events die after their commits.
func TestSuccessorDeliversItsPredecessors(t *testing.T) {
	r := newRig(t)
	first := r.event("b", "a", 1)
	for range 50 {
		r.event("other{b}", "c", 0)
	}
	r.event("b", "a", 2)
	third := r.event("b", "a", 3)
	calls := r.countCalls(-1)
	r.must(r.deliver(third))
	r.wantNumbers("a", "1 2 3")
	if calls[intent.CmdLoad] != 2 || calls[intent.CmdDeliver] != 3 {
		t.Errorf("two predecessors have cost %v", calls)
	}
	r.must(r.deliver(r.event("b", "a", 4))) // its predecessor has ended, while earlier ones are open
	r.must(r.deliver(first))
	r.settle()
	r.wantNumbers("a", "1 2 3 4")
	if in := r.event("b", "a", 5); len(in.After) > 0 {
		t.Errorf("all intents have ended, but the next one follows %v", in.After)
	}
}

func TestIntentFollowsEachOfItsKeys(t *testing.T) {
	r := newRig(t)
	r.event("x{b}", "a", 1)
	r.event("y{b}", "c", 2)
	both, err := r.commitIf(intentOf("XADD a * k x n 3", "XADD c * k y n 3"), "XADD x{b} FENCE 1 * f v", "XADD y{b} FENCE 1 * f v", "XADD y{b} FENCE 1 * f v")
	r.must(err)
	r.must(r.deliver(r.event("y{b}", "c", 4)))
	r.must(r.deliver(both))
	r.wantNumbers("a", "1 3")
	r.wantNumbers("c", "2 3 4")
	r.settle()
}

func TestStuckKeyHoldsUpOnlyItself(t *testing.T) {
	r := newRig(t)
	r.event("b", "a", 0)
	var last *intent.Intent
	for {
		in, err := r.commitIf(intentOf("XADD c * k b n 1"), "XADD b FENCE 1 * f v")
		if strings.HasPrefix(fmt.Sprint(err), "OVERLOADED ") {
			break
		}
		r.must(err)
		last = in
	}
	stuck := r.open(0)
	r.wantLengths(int64(stuck), "b") // the refused one has left no entry
	r.event("other{b}", "c", 2)
	r.Sleep(time.Second)
	calls := r.countCalls(2)
	if err := courier.Sweep(r, 0); !errors.Is(err, call.ErrTimeout) || calls[intent.CmdLoad] != stuck+1 || calls[intent.CmdDeliver] != 2 {
		t.Errorf("a sweep of %d stuck intents: %v, %v", stuck, err, calls)
	}
	if err := r.deliver(last); !errors.Is(err, call.ErrInDoubt) {
		t.Errorf("behind a stuck intent: %v", err)
	}
	r.must(r.deliver(r.event("other{b}", "c", 3)))
	r.wantNumbers("c", "2 3")
	r.settle()
	r.wantLengths(int64(stuck)+1, "c")
}

// A backup cuts all shards at one time. It must not hold an event without the one before it.
func TestDeliveryFollowsThatOfItsPredecessorInTime(t *testing.T) {
	for _, ended := range []bool{false, true} {
		r := newRig(t)
		r.Shards[2].NowMS += 3000
		first, second := r.event("b", "a", 1), r.event("b", "c", 2)
		if ended {
			_, err := courier.Finish(r, intent.Begun(first.Append(nil)))
			r.must(err)
		}
		r.must(r.deliver(second))
		timeOf := func(key string) string { return string(r.Run("XRANGE " + key + " - +").Elems[0].Elems[0].Str) }
		if timeOf("c") < timeOf("a") {
			t.Errorf("the second event came at %s, and the first at %s", timeOf("c"), timeOf("a"))
		}
	}
}

// Routers die, work late and beside sweeps, while calls are lost, the category is scaled and shards are split.
func TestOrderUnderFaults(t *testing.T) {
	for seed := range uint64(4) {
		r, rng := newRig(t), rand.New(rand.NewPCG(seed, 2))
		r.change("CREATE k %v", r.salts(nil, 1))
		layouts := []*partition.Layout{r.layout()}
		var late []*intent.Intent
		rival := func() {
			if len(late) == 0 || rng.IntN(3) == 0 {
				courier.SweepAll(r, uint32(rng.IntN(len(r.Shards))))
				return
			}
			r.deliver(late[len(late)-1-rng.IntN(min(len(late), 6))])
		}
		nested := false
		faults := func(_ fanout.Call, run func() call.Result) call.Result {
			switch n := rng.IntN(12); {
			case n == 0:
				run()
			case n == 1 && !nested:
				nested = true
				rival()
				nested = false
				return run()
			case n > 2:
				return run()
			}
			return call.Result{Err: call.ErrInDoubt}
		}
		const events = 160
		for i := range events {
			r.Intercept = nil
			key, l := fmt.Sprint("key", i%8), layouts[rng.IntN(len(layouts))]
			name := l.NameOf(l.OfKey([]byte(key)))
			add := partition.Stamp{Number: l.Number}.Wrap(fanouttest.Words(fmt.Sprintf("XADD %s * k %s n %d", name, key, i)))
			in, err := r.commitIf(&intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(name), Cmds: [][][]byte{add}}}}, "XADD "+key+" FENCE 1 * f v")
			r.must(err)
			late = append(late, in)
			switch shard := rng.IntN(len(r.Shards)); {
			case i%50 == 30:
				r.scale(2 * layouts[len(layouts)-1].Len())
				layouts = append(layouts, r.layout())
			case i%50 == 45:
				s := r.Shards[shard]
				r.Split(shard, (s.First+s.Last)/2/kv.SectionSlots*kv.SectionSlots)
			}
			if r.Intercept = faults; rng.IntN(4) == 0 {
				r.deliver(in)
			}
			r.Sleep(time.Millisecond)
		}
		r.settle()
		r.wantKeysInOrder(events)
	}
}

// wantKeysInOrder checks that the partitions of s have the numbers below n once, and that those of each key rise with their IDs.
func (r rig) wantKeysInOrder(n int) {
	r.t.Helper()
	type entry struct{ ms, seq, number int }
	var all []entry
	l := r.layout()
	for p := range l.Len() {
		for _, v := range r.Run("XRANGE " + string(l.NameOf(p)) + " - +").Elems {
			var e entry
			_, err := fmt.Sscanf(string(v.Elems[0].Str)+" "+string(v.Elems[1].Elems[3].Str), "%d-%d %d", &e.ms, &e.seq, &e.number)
			r.must(err)
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b entry) int {
		return slices.Compare([]int{a.number % 8, a.ms, a.seq}, []int{b.number % 8, b.ms, b.seq})
	})
	if len(all) != n {
		r.t.Fatalf("%d entries, want %d", len(all), n)
	}
	for i, e := range all {
		if want := i%(n/8)*8 + i/(n/8); e.number != want {
			r.t.Fatalf("entry %d stands in the place of %d", e.number, want)
		}
	}
}

// remote is the cluster as the goroutine of one client sees it. Each of its rounds takes delay.
type remote struct {
	rig
	mu    *sync.Mutex
	delay time.Duration
	left  bool // the client has left, so all calls and pauses fail
}

func (c remote) Do(calls []fanout.Call) []call.Result {
	if time.Sleep(c.delay); c.left {
		return slices.Repeat([]call.Result{{Err: call.ErrInDoubt}}, len(calls))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rig.Do(calls)
}

func (c remote) Sleep(d time.Duration) bool { return c.wait(d, nil) }

func (c remote) wait(d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	}
	return !c.left
}

// A key has a chain of open intents, whose clients all go on at about the same time.
func TestChainCostsLinearWork(t *testing.T) {
	const n = 100
	for name, tc := range map[string]struct {
		routers   int
		gap       time.Duration // from the start of one client to that of the next
		first     remote        // the client of the oldest intent
		down      bool          // whether the shard of the category fails
		failures  int
		callsEach int
	}{
		"in order":          {routers: 1, gap: time.Microsecond, callsEach: 1},
		"newest first":      {routers: 1, gap: -time.Second, callsEach: 3},
		"three routers":     {routers: 3, gap: time.Microsecond, callsEach: 5},
		"a client leaves":   {routers: 1, gap: time.Microsecond, first: remote{left: true}, failures: 1, callsEach: 2},
		"a client is stuck": {routers: 1, gap: time.Microsecond, first: remote{delay: time.Hour}, callsEach: 3},
		"a shard is down":   {routers: 1, gap: time.Microsecond, down: true, failures: n, callsEach: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				var chain []*intent.Intent
				var want []string
				for i := range n {
					chain, want = append(chain, r.event("b", "a", i)), append(want, fmt.Sprint(i))
				}
				calls := r.countCalls(-1)
				if tc.down {
					calls = r.countCalls(2)
				}
				var mu sync.Mutex
				var clients sync.WaitGroup
				boards, errs, took := make([]courier.Board, tc.routers), make([]error, n), make([]time.Duration, n)
				for i, in := range chain {
					c := remote{rig: r, mu: &mu, delay: time.Millisecond}
					if i == 0 {
						c.delay, c.left = c.delay+tc.first.delay, tc.first.left
					}
					clients.Go(func() {
						time.Sleep(time.Hour + time.Duration(i)*tc.gap)
						began := time.Now()
						_, _, errs[i] = boards[i%tc.routers].Deliver(c, c.wait, nil, in)
						took[i] = time.Since(began)
					})
				}
				clients.Wait()
				failures := len(slices.DeleteFunc(errs, func(err error) bool { return err == nil }))
				total, longest := calls[intent.CmdLoad]+calls[intent.CmdDeliver], slices.Max(took[1:])
				t.Logf("%d calls", total)
				if failures != tc.failures || total > n*tc.callsEach || longest > 10*time.Second {
					t.Errorf("%d failures, the calls %v, and a wait of %v", failures, calls, longest)
				}
				r.settle()
				r.wantNumbers("a", strings.Join(want, " "))
			})
		})
	}
}
