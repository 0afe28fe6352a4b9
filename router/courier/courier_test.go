package courier_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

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

// rig is a cluster of three shards. The keys b, c and a are on the first, the second and the third.
type rig struct {
	*fanouttest.Cluster
	t *testing.T
}

func newRig(t *testing.T) rig { return rig{fanouttest.New(t, 3, 1_000_000), t} }

func (r rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// intentOf returns an intent with a part for each text. Semicolons separate its commands.
func intentOf(parts ...string) *intent.Intent {
	in := &intent.Intent{}
	for _, text := range parts {
		var p intent.Part
		for line := range strings.SplitSeq(text, ";") {
			p.Cmds = append(p.Cmds, fanouttest.Words(line))
		}
		p.Slot = kv.Slot(p.Cmds[0][1])
		in.Parts = append(in.Parts, p)
	}
	return in
}

func transfer() *intent.Intent { return intentOf("XADD b * f v", "XADD c * f v", "XADD a * f v") }

// exec drives an intent as a router does.
func (r rig) exec(in *intent.Intent) ([][]resp.Value, error) {
	if err := courier.Begin(r, in); err != nil {
		return nil, err
	}
	replies, end, err := courier.Deliver(r, in)
	if err == nil {
		r.Do([]fanout.Call{end})
	}
	return replies, err
}

// settle lets the leaders finish and forget everything, and checks that nothing is left.
func (r rig) settle() {
	r.t.Helper()
	r.Intercept = nil
	r.Sleep(time.Minute)
	for _, chore := range []func(fanout.Cluster, uint32) error{courier.Sweep, courier.Forget} {
		for i := range r.Shards {
			r.must(chore(r, uint32(i)))
		}
	}
	for i, s := range r.Shards {
		r.View(func(v kv.Reader) error {
			if has, err := s.State.HasReceipts(v); has || err != nil || r.open(i) > 0 {
				return fmt.Errorf("shard %d has %d intents; receipts: %v, %v", i, r.open(i), has, err)
			}
			return state.Check(v, s.First, s.Last)
		})
	}
}

func (r rig) open(shard int) (n int) {
	r.View(func(v kv.Reader) (err error) {
		n, _, err = r.Shards[shard].State.OpenIntents(v)
		return err
	})
	return n
}

func (r rig) wantLengths(want int64, keys ...string) {
	r.t.Helper()
	for _, key := range keys {
		if got := r.Run("XLEN " + key).Int; got != want {
			r.t.Errorf("%s has %d entries, want %d", key, got, want)
		}
	}
}

func is(c fanout.Call, name string) bool { return string(c.Cmds[0][0]) == name }

// The router dies at each of its calls, which is done or not. That call also arrives again when all is forgotten.
func TestRouterDiesAtEachStep(t *testing.T) {
	for at := range 5 {
		for _, done := range []bool{false, true} {
			r := newRig(t)
			var late []func() call.Result
			calls := 0
			r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
				if calls++; !is(c, intent.CmdBegin) {
					late = append(late, run)
				}
				if calls <= at {
					return run()
				}
				if calls == at+1 && done {
					run()
				}
				return call.Result{Err: call.ErrInDoubt}
			}
			if _, err := r.exec(transfer()); errors.Is(err, call.ErrInDoubt) != (at < 4) {
				t.Errorf("at call %d: %v", at, err)
			}
			r.settle()
			for _, run := range late {
				run()
			}
			want := int64(1)
			if at == 0 && !done {
				want = 0
			}
			r.wantLengths(want, "a", "b", "c")
		}
	}
}

// Calls are lost, repeated and delayed while leaders sweep and forget, clocks drift and shards are split.
func TestTransfersUnderFaults(t *testing.T) {
	for seed := range uint64(5) {
		r, rng := newRig(t), rand.New(rand.NewPCG(seed, 1))
		var late []func() call.Result
		faults := func(c fanout.Call, run func() call.Result) call.Result {
			switch n := rng.IntN(10); {
			case is(c, intent.CmdBegin) || n > 2:
				return run()
			case n == 0:
				run()
			case n == 1:
				late = append(late, func() call.Result {
					if slot, _, _ := intent.Address(c.Cmds[0]); c.Kind == call.Write {
						c.Shard, _ = r.ShardOf(slot)
						return r.Cluster.Do([]fanout.Call{c})[0]
					}
					return call.Result{}
				})
			}
			return call.Result{Err: call.ErrInDoubt}
		}
		const transfers = 60
		for i := range transfers {
			r.Intercept = faults
			in := transfer()
			rng.Shuffle(len(in.Parts), func(i, j int) { in.Parts[i], in.Parts[j] = in.Parts[j], in.Parts[i] })
			r.exec(in)
			shard := rng.IntN(len(r.Shards))
			r.Shards[shard].NowMS += rng.Int64N(2000)
			r.Sleep(time.Duration(rng.IntN(4)) * time.Second)
			courier.Sweep(r, uint32(shard))
			courier.Forget(r, uint32(shard))
			if s := r.Shards[shard]; i%20 == 10 {
				r.Split(shard, (s.First+s.Last)/2/kv.SectionSlots*kv.SectionSlots)
			}
			if r.Intercept = nil; len(late) > 0 {
				late[rng.IntN(len(late))]()
			}
		}
		now := slices.MaxFunc(r.Shards, func(a, b *fanouttest.Shard) int { return int(a.NowMS - b.NowMS) }).NowMS
		for _, s := range r.Shards {
			s.NowMS = now
		}
		r.settle()
		for _, run := range late {
			run()
		}
		r.wantLengths(transfers, "a", "b", "c")
	}
}

// A backup cuts all shards at one time, so no step may be stamped before its cause.
func TestStepsFollowTheirCauses(t *testing.T) {
	for ahead := range 3 {
		r := newRig(t)
		r.Shards[ahead].NowMS += 2000
		first, last := map[string]int64{}, map[string]int64{}
		r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
			res := run()
			v, _ := fanout.Decode(res)
			if a, _ := intent.AnswerIn(v); a.Status == intent.Done {
				name := string(c.Cmds[0][0])
				if last[name] = max(last[name], a.NowMS); first[name] == 0 || a.NowMS < first[name] {
					first[name] = a.NowMS
				}
			}
			return res
		}
		in := transfer()
		r.must(courier.Begin(r, in))
		_, err := courier.Finish(r, intent.Begun(in.Append(nil)))
		r.must(err)
		for range 40 {
			r.Sleep(time.Second)
			for shard := range uint32(3) {
				r.must(courier.Forget(r, shard))
			}
		}
		steps := []string{intent.CmdBegin, intent.CmdDeliver, intent.CmdEnd, intent.CmdForget}
		for i, step := range steps[1:] {
			if first[step] < last[steps[i]] {
				t.Errorf("shard %d is ahead: %s at %d, but %s at %d", ahead, steps[i], last[steps[i]], step, first[step])
			}
		}
	}
}

// The router and the leader both end an intent. Then runs once, with the replies of the parts.
func TestThenRunsOnce(t *testing.T) {
	r := newRig(t)
	in := intentOf("INCRBY b", "INCRBY c;INCRBY c")
	in.Tail, in.Then = fanouttest.Words("5"), fanouttest.Words("XADD b{b} *")
	r.must(courier.Begin(r, in))
	r.Sleep(time.Second)
	r.must(courier.Sweep(r, 0))
	id, err := courier.Finish(r, intent.Begun(in.Append(nil)))
	r.must(err)
	entries := r.Run("XRANGE b{b} - +").Elems
	if len(entries) != 1 || string(entries[0].Elems[0].Str) != string(id.Str) {
		t.Fatalf("the reply is %q, and the entries are %v", id.Str, entries)
	}
	if got := entries[0].Elems[1].Elems; string(got[0].Str) != "*1\r\n:5\r\n" || string(got[1].Str) != "*2\r\n:5\r\n:10\r\n" {
		t.Errorf("Then got %q and %q", got[0].Str, got[1].Str)
	}
	r.settle()
	if _, err := courier.Finish(r, intent.Begun(in.Append(nil))); !errors.Is(err, call.ErrInDoubt) {
		t.Errorf("after the replies are gone: %v", err)
	}
	r.wantLengths(1, "b{b}")
}

func TestFlushSparesIntentsAndReceipts(t *testing.T) {
	r := newRig(t)
	in := transfer()
	r.Run("SET b{b} v")
	r.must(courier.Begin(r, in))
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if c.Shard == 2 {
			return call.Result{Err: call.ErrTimeout}
		}
		return run()
	}
	if _, _, err := courier.Deliver(r, in); !errors.Is(err, call.ErrInDoubt) {
		t.Fatalf("with a shard down: %v", err)
	}
	r.Run("PEXPIRE c 1000000")
	for shard := range uint32(2) {
		r.Do([]fanout.Call{{Shard: shard, Kind: call.Write, Cmds: [][][]byte{fanouttest.Words("_FLUSH")}, Proto: 3}})
	}
	r.settle()
	r.wantLengths(0, "b", "c", "b{b}")
	r.wantLengths(1, "a")
}

func TestSweep(t *testing.T) {
	r := newRig(t)
	const many = 150 // more than one answer lists
	for range many {
		r.must(courier.Begin(r, intentOf("XADD b * f v", "XADD a * f v")))
		r.must(courier.Begin(r, intentOf("XADD b{b} * f v", "XADD c * f v")))
	}
	wakes := 0
	r.Shards[0].State.OnUnattended(func() { wakes++ })
	unattended := intentOf("XADD u{b} * f v")
	unattended.Unattended = true
	r.must(courier.Begin(r, unattended))
	r.must(courier.Sweep(r, 0))
	if open := r.open(0); open != 2*many || wakes != 1 {
		t.Errorf("%d intents are open after %d wakes; young ones belong to their routers", open, wakes)
	}
	r.Sleep(time.Second)
	rounds := map[int64]bool{}
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if c.Shard == 2 {
			rounds[int64(r.open(0))] = true
			return call.Result{Err: call.ErrTimeout}
		}
		return run()
	}
	if err := courier.Sweep(r, 0); !errors.Is(err, call.ErrTimeout) || r.open(0) != many || len(rounds) != 1 {
		t.Errorf("with a shard down: %v, %d open, and it was asked in %d rounds", err, r.open(0), len(rounds))
	}
	r.settle()
	r.wantLengths(many, "a", "b", "c", "b{b}")
}

// The intents of a shard whose time stands still never grow old.
func TestSweepAll(t *testing.T) {
	r := newRig(t)
	r.must(courier.Begin(r, transfer()))
	r.must(courier.SweepAll(r, 0))
	r.wantLengths(1, "a", "b", "c")
}

// A raised cut time passes on to all later steps and intents of a shard, also after FLUSHALL and a split, but not to its entries.
func TestCutTimeIsTheCauseOfLaterSteps(t *testing.T) {
	const cutMS = 5_000_000
	r := newRig(t)
	r.RaiseCutTime(0, cutMS)
	r.RaiseCutTime(0, cutMS-1)
	r.Do([]fanout.Call{{Kind: call.Write, Cmds: [][][]byte{fanouttest.Words("_FLUSH")}, Proto: 3}})
	r.Split(0, kv.SectionSlots) // b is in the right half
	in := intentOf("XADD b * f v", "XADD c * f v")
	r.must(courier.Begin(r, in))
	if in.AtMS != cutMS {
		t.Errorf("the intent has the time %d", in.AtMS)
	}
	r.Sleep(time.Second)
	coordinator, _ := r.ShardOf(in.Parts[0].Slot)
	if err := courier.Sweep(r, coordinator); err == nil {
		t.Error("a step ran before its cause")
	}
	r.wantLengths(0, "c")
	other, _ := r.ShardOf(in.Parts[1].Slot)
	r.RaiseCutTime(other, cutMS)
	r.must(courier.Sweep(r, coordinator))
	for _, key := range []string{"b", "c"} {
		if entries := r.Run("XRANGE " + key + " - 1100000").Elems; len(entries) != 1 {
			t.Errorf("%s has %d entries of the present", key, len(entries))
		}
	}
}

func TestBoundOfOpenIntents(t *testing.T) {
	r := newRig(t)
	n := int64(0)
	for ; courier.Begin(r, intentOf("XADD b * f v")) == nil; n++ {
		if n > 10_000 {
			t.Fatal("there is no bound")
		}
	}
	if err := courier.Begin(r, transfer()); !strings.HasPrefix(fmt.Sprint(err), "OVERLOADED ") {
		t.Errorf("got %v", err)
	}
	r.Split(0, 3328) // right after the section of b
	r.must(courier.Begin(r, intentOf("XADD f{4} * f v")))
	r.settle() // more receipts than one step forgets
	r.wantLengths(n, "b")
}

func TestPartBeyondTheBudget(t *testing.T) {
	r := newRig(t)
	r.Run("SETRANGE b 4000000 x")
	deliveries := 0
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if is(c, intent.CmdDeliver) {
			deliveries++
		}
		return run()
	}
	replies, err := r.exec(intentOf(strings.Repeat("APPEND b y;", 4) + "APPEND b y"))
	r.must(err)
	for i, v := range replies[0] {
		if v.Int != int64(4000002+i) {
			t.Errorf("reply %d is %v", i, v)
		}
	}
	if deliveries != 2 {
		t.Errorf("%d deliveries", deliveries)
	}
}

func TestCommandsThatAPartMustNotHold(t *testing.T) {
	r := newRig(t)
	replies, err := r.exec(intentOf("SET b v;NOSUCH b;SET b;SET a v;_WATCHED b 1;_END 3300 0 x;_PART x y;XGROUP"))
	r.must(err)
	for i, v := range replies[0] {
		if v.IsErr() != (i > 0) {
			t.Errorf("reply %d is %v", i, v)
		}
	}
	for _, name := range []string{intent.CmdBegin, intent.CmdDeliver, intent.CmdEnd, intent.CmdForget, intent.CmdAbandoned, intent.CmdLoad} {
		for _, words := range []string{" 0 0 x", " 9000 0 x", " x 0 x", " 0 x x"} {
			if v := r.Run(name + words); !v.IsErr() {
				t.Errorf("%s%s answers %v", name, words, v)
			}
		}
	}
}

// change runs a change of the stream s to its end.
func (r rig) change(format string, args ...any) {
	r.t.Helper()
	v, err := courier.Finish(r, r.Run("_XCHANGE s "+strings.NewReplacer("[", "", "]", "").Replace(fmt.Sprintf(format, args...))))
	if err != nil || v.IsErr() {
		r.t.Fatal(err, string(v.Str))
	}
}

func (r rig) layout() *partition.Layout {
	r.t.Helper()
	l, err := partition.DecodeLayout(r.Run("_XLAYOUT s").Elems[0].Str)
	r.must(err)
	return l
}

func (r rig) salts(old []uint32, n int) []uint32 {
	return partition.Place([]byte("s"), old, n, r.Slots())
}

func (r rig) scale(n int) {
	l := r.layout()
	r.change("SCALE %d %d %v", n, l.Version, r.salts(l.Salts, n))
}

// The stream changes between the commit and the delivery.
func TestForwarding(t *testing.T) {
	create := func(r rig, n int) { r.change("CREATE k %v", r.salts(nil, n)) }
	for name, change := range map[string]func(rig){
		"scaled":        func(r rig) { r.scale(2); r.scale(6) },
		"deleted":       func(r rig) { r.change("DEL") },
		"created again": func(r rig) { r.change("DEL"); create(r, 4) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			create(r, 1)
			l := r.layout()
			const adds = 40
			part := intent.Part{Slot: kv.Slot(l.NameOf(0))}
			add := func(format string, args ...any) {
				argv := fanouttest.Words(fmt.Sprintf(format, append([]any{l.NameOf(0)}, args...)...))
				part.Cmds = append(part.Cmds, partition.Stamp{Number: l.Number}.Wrap(argv))
			}
			for i := range adds {
				add("XADD %s * k key%d n %d", i%8, i)
			}
			add("XDEL %s 1-0")
			add("XACKDEL %s g IDS 2 1-0 2-0")
			in := &intent.Intent{Parts: []intent.Part{part}}
			r.must(courier.Begin(r, in))
			change(r)
			replies, _, err := courier.Deliver(r, in)
			r.must(err)
			all := resp.Encode(resp.Array(replies[0]...), 2)
			if !strings.HasSuffix(string(all), ":0\r\n*2\r\n:-1\r\n:-1\r\n") || strings.Contains(string(all), "\n-") {
				t.Errorf("the replies are %q", all)
			}
			if again, _, err := courier.Deliver(r, in); err != nil || string(resp.Encode(resp.Array(again[0]...), 2)) != string(all) {
				t.Errorf("a second courier gets %v, %v", again, err)
			}
			r.settle()
			r.wantOrders(adds)
		})
	}
}

// wantOrders checks that s has n entries, each in the partition of its key, and those of a key in their order.
func (r rig) wantOrders(n int) {
	r.t.Helper()
	l, names := &partition.Layout{Salts: []uint32{0}}, []string{"s"}
	if !r.Run("_XLAYOUT s").IsNull() {
		l, names = r.layout(), nil
		for p := range l.Len() {
			names = append(names, string(l.NameOf(p)))
		}
	}
	next := map[string]int{}
	for p, name := range names {
		for _, e := range r.Run("XRANGE " + name + " - +").Elems {
			key, number := string(e.Elems[1].Elems[1].Str), string(e.Elems[1].Elems[3].Str)
			if want := int(key[3]-'0') + 8*next[key]; l.OfKey([]byte(key)) != p || number != fmt.Sprint(want) {
				r.t.Errorf("%s has entry %s of %s", name, number, key)
			}
			next[key]++
			n--
		}
	}
	if n != 0 {
		r.t.Errorf("%d entries are missing", n)
	}
}

// A part for an ordinary stream meets a root that is being created. It waits as a whole, and is then forwarded.
func TestPartWaitsForAChange(t *testing.T) {
	r := newRig(t)
	in := intentOf("INCR n{s};XADD s * k key0 n 0;XADD s * k key1 n 1")
	r.must(courier.Begin(r, in))
	salts := r.salts(nil, 2)
	creating := r.Run(fmt.Sprintf("_XCHANGE s CREATE k %d %d", salts[0], salts[1]))
	if _, _, err := courier.Deliver(r, in); !errors.Is(err, call.ErrInDoubt) || !r.Run("GET n{s}").IsNull() {
		t.Fatalf("while the root is closed: %v, and the counter is %v", err, r.Run("GET n{s}"))
	}
	_, err := courier.Finish(r, creating)
	r.must(err)
	r.settle()
	r.wantOrders(2)
}

// A sweep holds the intents of one list at a time.
func TestSweepLoadsLargeIntentsFewAtATime(t *testing.T) {
	r := newRig(t)
	const n, size = 12, 300 << 10
	for range n {
		r.must(courier.Begin(r, intentOf("XADD b * f "+strings.Repeat("x", size))))
	}
	held, most := 0, 0
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		res := run()
		switch {
		case is(c, intent.CmdAbandoned):
			held = 0
		case is(c, intent.CmdLoad):
			held += len(res.Reply)
			most = max(most, held)
		}
		return res
	}
	r.must(courier.SweepAll(r, 0))
	r.wantLengths(n, "b")
	if most > 1<<20+size {
		t.Errorf("the sweep has held %d bytes", most)
	}
}
