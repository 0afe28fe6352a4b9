package merged

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/stream/streamid"
)

// groupRig has the partitioned stream s and the ordinary stream twin, which get the same entries and have the group g.
type groupRig struct {
	*fanouttest.Cluster
	t      *testing.T
	layout *partition.Layout
	proto  uint8
	ids    []streamid.ID // that the group has yet to deliver, rising
}

func newGroupRig(t *testing.T, partitions int, groupOptions string) *groupRig {
	r := &groupRig{Cluster: fanouttest.New(t, 3, 1000), t: t, proto: 3}
	r.change("CREATE k " + strings.Trim(fmt.Sprint(partition.Place([]byte("s"), nil, partitions, r.Slots())), "[]"))
	r.change("XGROUP CREATE s g 0 " + groupOptions)
	r.Run("XGROUP CREATE twin g 0 MKSTREAM " + groupOptions)
	var err error
	if r.layout, err = partition.DecodeLayout(r.Run("_XLAYOUT s").Elems[0].Str); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, s := range r.Shards {
			r.View(func(v kv.Reader) error { return state.Check(v, s.First, s.Last) })
		}
	})
	return r
}

func (r *groupRig) change(words string) {
	r.t.Helper()
	if v, err := courier.Finish(r, r.Run("_XCHANGE s "+words)); err != nil || v.IsErr() {
		r.t.Fatalf("%s: %s, %v", words, v.Str, err)
	}
}

// both runs a command, in which @ is the stream, on partition p and on the twin.
func (r *groupRig) both(p int, line string) resp.Value {
	r.Run(strings.ReplaceAll(line, "@", "twin"))
	return r.Run(strings.ReplaceAll(line, "@", string(r.layout.NameOf(p))))
}

func (r *groupRig) add(key any, value string) streamid.ID {
	r.Sleep(0)
	k := fmt.Sprint(key)
	id := idInBulk(r.Run(fmt.Sprintf("XADD %s * k %s v %s", r.layout.NameOf(r.layout.OfKey([]byte(k))), k, value)))
	r.Run(fmt.Sprintf("XADD twin %v k %s v %s", id, k, value))
	r.ids = append(r.ids, id)
	return id
}

// deliver gives the next entry to a consumer.
func (r *groupRig) deliver(consumer string) (id streamid.ID) {
	id, r.ids = r.ids[0], r.ids[1:]
	r.both(partition.OfSeq(id.Seq), "XREADGROUP GROUP g "+consumer+" COUNT 1 STREAMS @ >")
	return id
}

// run answers a command on s.
func (r *groupRig) run(line string) ([]byte, error) {
	argv := fanouttest.Words(strings.ReplaceAll(line, "@", "s"))
	req := &Request{Cluster: r, Layout: r.layout, Argv: argv, Proto: r.proto}
	if cmd, _ := state.Lookup(argv); cmd.Name != "xreadgroup" {
		return Funcs[cmd.Name](req)
	}
	a, _ := command.ParseRead(argv, true)
	n, entries, err := History(req, &a, a.IDs[0])
	return resp.Encode(resp.Pairs(resp.BulkString("s"), resp.Raw(append(resp.AppendArrayLen(nil, n), entries...))), int(r.proto)), err
}

func (r *groupRig) value(line string) resp.Value {
	r.t.Helper()
	reply, err := r.run(line)
	v, err := fanout.Decode(call.Result{Reply: reply, Err: err})
	if err != nil {
		r.t.Fatalf("%s: %v", line, err)
	}
	return v
}

// same checks that s answers a command with the same bytes as the twin.
func (r *groupRig) same(line string) {
	r.t.Helper()
	got, err := r.run(line)
	if refusal, ok := errors.AsType[fanout.Refusal](err); ok {
		got, err = resp.Encode(resp.Err(string(refusal)), 2), nil
	}
	argv := fanouttest.Words(strings.ReplaceAll(line, "@", "twin"))
	shard, _ := r.ShardOf(kv.Slot([]byte("twin")))
	reply := r.Do([]fanout.Call{{Shard: shard, Kind: call.Write, Cmds: [][][]byte{argv}, Proto: r.proto}})[0].Reply
	if want := strings.NewReplacer("$4\r\ntwin", "$1\r\ns", "twin", "s").Replace(string(reply)); err != nil || string(got) != want {
		r.t.Fatalf("%s in RESP%d: %v\n got %q\nwant %q", line, r.proto, err, got, want)
	}
}

func TestGroupsAnswerLikeAnOrdinaryStream(t *testing.T) {
	for seed, partitions := range []int{1, 3, 7, 40} {
		rnd := rand.New(rand.NewPCG(uint64(seed), 0))
		r := newGroupRig(t, partitions, "")
		for _, line := range []string{"XPENDING @ g", "XINFO GROUPS @", "XINFO CONSUMERS @ g", "XAUTOCLAIM @ g c0 0 0"} {
			r.proto = uint8(2 + seed%2)
			r.same(line)
		}
		var all []streamid.ID
		for range 150 {
			r.add(rnd.IntN(1+rnd.IntN(30)), "x")
			all = append(all, r.deliver(fmt.Sprint("c", rnd.IntN(3))))
		}
		r.add(0, "undelivered")
		r.same("XINFO GROUPS @")
		for range 60 {
			r.Sleep(0)
			r.proto = uint8(2 + rnd.IntN(2))
			id, c, n, idle := all[rnd.IntN(len(all))], fmt.Sprint("c", rnd.IntN(4)), 1+rnd.IntN(1+rnd.IntN(60)), rnd.IntN(200)
			r.both(partition.OfSeq(id.Seq), fmt.Sprintf([]string{"XACK @ g %v", "XDEL @ %v", "XNACK @ g FAIL IDS 1 %v"}[rnd.IntN(3)], id))
			from := all[rnd.IntN(len(all))]
			r.same([]string{
				fmt.Sprintf("XAUTOCLAIM @ g %s %d %v COUNT %d", c, idle, from, n),
				fmt.Sprintf("XAUTOCLAIM @ g %s %d (%v COUNT %d JUSTID", c, idle, from, n),
				fmt.Sprintf("XREADGROUP GROUP g %s COUNT %d FIELDS 1 k STREAMS @ %v", c, n, from),
				fmt.Sprintf("XREADGROUP GROUP g %s MAXSIZE %d STREAMS @ 0", c, 20*n),
				fmt.Sprintf("XREADGROUP GROUP g %s STREAMS @ 0", c),
				fmt.Sprintf("XPENDING @ g IDLE %d RETRY (%v + %d %s", idle, from, n, c),
				fmt.Sprintf("XPENDING @ g - %v %d", from, n-1),
			}[rnd.IntN(7)])
			r.same("XPENDING @ g - + 1000") // so only the entries in the reply were changed
			r.same("XPENDING @ g")
			r.same("XINFO CONSUMERS @ g")
		}
		for _, line := range []string{
			"XINFO GROUPS @ POLICY", "XPENDING @ no", "XPENDING @ no - + 0", "XAUTOCLAIM @ no c 0 0", "XINFO CONSUMERS @ no",
			"XREADGROUP GROUP no c STREAMS @ 0", "XAUTOCLAIM @ g c 0 0 COUNT 68719476736",
		} {
			r.same(line)
		}
	}
}

func TestLastDeliveredIDHoldsLater(t *testing.T) {
	for _, options := range []string{"", "ORDERED k"} {
		rnd, r := rand.New(rand.NewPCG(1, 2)), newGroupRig(t, 5, options)
		r.Shards[1].NowMS += 2000
		waiting, promised := map[streamid.ID]bool{}, streamid.ID{}
		read := func(p int) int {
			v := r.Run(fmt.Sprintf("XREADGROUP GROUP g c COUNT 2 STREAMS %s >", r.layout.NameOf(p)))
			if v.IsNull() {
				return 0
			}
			for _, e := range v.Elems[1].Elems {
				delete(waiting, idOfEntry(e))
				r.Run(fmt.Sprintf("XACK %s g %v", r.layout.NameOf(p), idOfEntry(e)))
			}
			return len(v.Elems[1].Elems)
		}
		check := func() {
			row := r.value("XINFO GROUPS @").Elems[0]
			last := idInBulk(*mapField(row, "last-delivered-id"))
			if last.Less(promised) || mapField(row, "lag").Int != int64(len(waiting)) {
				t.Fatalf("%v after %v, lag %d of %d", last, promised, mapField(row, "lag").Int, len(waiting))
			}
			promised = last
		}
		for range 200 {
			if rnd.IntN(2) == 0 {
				waiting[r.add(rnd.IntN(8), "x")] = true
			} else {
				read(rnd.IntN(5))
			}
			check()
			for id := range waiting {
				if !promised.Less(id) {
					t.Fatalf("%q: %v is not delivered, but last-delivered-id is %v", options, id, promised)
				}
			}
		}
		for p := range 5 {
			for read(p) > 0 {
			}
		}
		if check(); promised != slices.MaxFunc(r.ids, streamid.ID.Compare) {
			t.Errorf("%q: all is delivered, but last-delivered-id is %v", options, promised)
		}
	}
}

func TestClaimsWithAFailingShard(t *testing.T) {
	r := newGroupRig(t, 6, "")
	for i := range 30 {
		r.add(i, "x")
		r.deliver("a")
	}
	failure := call.ErrOverloaded
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if c.Kind == call.Write && c.Shard == 1 {
			return call.Result{Err: failure}
		}
		return run()
	}
	if _, err := r.run("XREADGROUP GROUP g a STREAMS @ 0"); !errors.Is(err, call.ErrInDoubt) {
		t.Errorf("a history with a gap: %v", err)
	}
	r.Sleep(1e9)
	first := r.value("XAUTOCLAIM @ g b 500 0")
	failure = call.ErrInDoubt
	if _, err := r.run("XAUTOCLAIM @ g b 500 0"); !errors.Is(err, call.ErrInDoubt) {
		t.Errorf("a claim in doubt: %v", err)
	}
	r.Intercept = nil
	rest := r.value("XAUTOCLAIM @ g b 500 " + string(first.Elems[0].Str))
	if a, b := len(first.Elems[1].Elems), len(rest.Elems[1].Elems); a == 0 || b == 0 || a+b != 30 {
		t.Errorf("claimed %d and then %d of 30", a, b)
	}
}

func TestHistoryOfLargeEntriesOnManyPartitions(t *testing.T) {
	r := newGroupRig(t, partition.Max, "")
	for i := range 12 {
		r.add(i, strings.Repeat("x", 300<<10))
		r.deliver("a")
	}
	moved := 0
	r.Intercept = func(_ fanout.Call, run func() call.Result) call.Result {
		res := run()
		moved += len(res.Reply)
		return res
	}
	r.value("XREADGROUP GROUP g a COUNT 1 STREAMS @ 0")
	if r.Run("XREADGROUP GROUP g a COUNT 1 STREAMS twin 0"); moved > 320<<10 {
		t.Errorf("one entry took %d bytes from the shards", moved)
	}
	if n := len(r.value("XREADGROUP GROUP g a STREAMS @ 0").Elems[1].Elems); n != 12 {
		t.Errorf("the history has %d entries", n)
	}
	r.same("XPENDING @ g")
}

func TestReplayOnPartitions(t *testing.T) {
	r := newGroupRig(t, 4, "")
	r.change("XGROUP CFGSET s g ACK-TIMEOUT 100 MAX-DELIVERIES 1 DEAD-LETTER {s}:dead")
	for i := range 8 {
		r.add(i, "x")
		r.deliver("a")
	}
	r.Sleep(1e9)
	r.RunDue()
	policy := r.value("XINFO GROUPS @ POLICY").Elems[0]
	if name, n := mapField(policy, "dead-letter").Str, mapField(policy, "dead-letters").Int; string(name) != "{s}:dead" || n != 8 {
		t.Fatalf("%d letters in %q", n, name)
	}
	line := "XREPLAY {@}:dead @ READD IDS 9 1-999"
	for p := range 4 {
		for _, e := range r.Run(fmt.Sprintf("XRANGE %s - +", partition.Name([]byte("{s}:dead"), p, r.layout.Salts[p]))).Elems {
			line += " " + idOfEntry(e).String()
		}
	}
	if got := string(resp.Encode(r.value(line), 2)); got != "*9\r\n:-1\r\n"+strings.Repeat(":1\r\n", 8) {
		t.Errorf("%s: %q", line, got)
	}
	if n := r.value("XPENDING @ g").Elems[0].Int; n != 8 {
		t.Errorf("%d entries are pending again", n)
	}
}
