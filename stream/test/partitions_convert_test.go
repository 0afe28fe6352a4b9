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
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/state/statetest"
)

// plain runs commands under their own names, like changeRig.change. A reply need only have the words, and without any it must be no error.
func (r *changeRig) plain(lines ...string) {
	r.t.Helper()
	for _, line := range lines {
		line, want, checked := strings.Cut(line, " -> ")
		v := r.Run(line)
		if got := changeText(v); checked && !strings.Contains(" "+got+" ", " "+want+" ") || !checked && v.IsErr() {
			r.t.Fatalf("%.80s: got %q, want %q", line, got, want)
		}
	}
}

// inOrigin is plain for the origins in the slot of s. Each @ stands for their tag.
func (r *changeRig) inOrigin(lines ...string) {
	r.t.Helper()
	tag := string(partition.Name(nil, partition.OriginNumber, partition.OriginSalt([]byte("s"))))
	for _, line := range lines {
		r.plain(strings.NewReplacer("@s", tag+"s", "@{", tag+"{").Replace(line))
	}
}

func (r *changeRig) wantOrigin(name string, want bool) {
	r.t.Helper()
	if got := r.layout(name).HasOrigin(); got != want {
		r.t.Fatalf("%s has an origin: %t", name, got)
	}
}

func TestConvertRefusals(t *testing.T) {
	const because = "ERR CONVERT is not possible, because "
	origin := partition.Name([]byte("s"), partition.OriginNumber, partition.OriginSalt([]byte("s")))
	last := partition.Name([]byte("s"), 2, partition.Place([]byte("s"), nil, 3, newChangeRig(t).Slots())[2])
	const letters = "XGROUP CFGSET s g DEAD-LETTER {s}:dead;"
	for before, want := range map[string]string{
		"DEL s":                             "ERR no such key",
		"SET s v":                           "WRONGTYPE",
		"XFENCE s 7":                        because + "'s' has a fence",
		"EXPIRE s 100":                      because + "'s' has a time to live",
		"XCFGSET s COMPACT k":               because + "'s' has COMPACT",
		"XSCHED SET s n EVERY 1h * k a":     because + "'s' has a repeating entry",
		"XGROUP CREATE s o 0 ORDERED x":     because + "'s' has the group 'o', which is ordered by another field",
		"XSETID s 9223372036854775807-0":    because + "'s' has IDs too great",
		letters + "SET {s}:dead v":          because + "'{s}:dead' is no ordinary stream",
		"SET " + string(origin) + " v":      "BUSYKEY the name of the origin is taken",
		"XADD " + string(last) + " 1-1 a b": "BUSYKEY the name of partition 2 is taken",

		"XGROUP CREATE s " + strings.Repeat("g", 513) + " 0":                                   because + "'s' has a group whose name is longer",
		letters + "XADD {s}:dead * a b;XFENCE {s}:dead 7":                                      because + "'{s}:dead' has a fence",
		"XGROUP CREATE {s}2 g 0 MKSTREAM;XGROUP CFGSET {s}2 g DEAD-LETTER s":                   because + "'s' takes the dead letters of '{s}2'",
		letters + "XGROUP CREATE {s}:dead g 0 MKSTREAM;XGROUP CFGSET {s}:dead g DEAD-LETTER s": because + "'s' gets dead letters from two streams, or in a circle",
	} {
		r := newChangeRig(t)
		r.plain("XADD s 1-0 k a", "XGROUP CREATE s g 0")
		r.plain(strings.Split(before, ";")...)
		names := r.names()
		r.change("XPART CONVERT s 3 BY k -> " + want)
		if r.wantNames(names); r.layout("s") != nil {
			t.Errorf("after %.40s, the stream is converted", before)
		}
	}

	r := newChangeRig(t)
	for _, s := range r.Shards {
		s.State.SetLevel(level.Three)
	}
	r.plain("XADD s 1-0 k a")
	r.change("XPART CONVERT s 3 BY k -> TRYAGAIN", "XPART CREATE s 3 BY k -> BUSYKEY the key exists, and cannot")
	home, _ := r.ShardOf(kv.Slot([]byte("s")))
	r.Shards[home].State.SetLevel(level.Four)
	r.change("XPART CONVERT s 3 BY k -> TRYAGAIN", "XPART CREATE s 3 BY k -> BUSYKEY the key holds an ordinary stream; XPART CONVERT")
	r.wantNames(1)
}

func TestConvertKeepsGroups(t *testing.T) {
	r, key := newChangeRig(t), keyIn(1, 2)
	r.plain("XADD s 1-0 k "+key, "XADD s 5000-7 k "+key, "XCFGSET s TRIM-MAXLEN 9 IDMP-DURATION 77",
		"XGROUP CREATE s ahead $", "XGROUP CREATE s behind 1-0", "XGROUP CREATE s ordered 0 ORDERED k",
		"XGROUP CFGSET s ordered ACK-TIMEOUT 7h", "XREADGROUP GROUP ordered c STREAMS s > -> 1-0")
	r.change("XPART CONVERT s 2 BY k", "XPART CONVERT s 2 BY k", "XPART CREATE s 2 BY k", "XPART CONVERT s 3 BY k -> BUSYKEY", "XPART CONVERT s 2 BY x -> BUSYKEY")
	r.wantNames(4)
	if id := r.add(key); id != "5000-1001" {
		t.Fatalf("the first ID behind the cut is %s", id)
	}
	r.expect(1, "XREADGROUP GROUP ahead c STREAMS @s >", "5000-1001")
	r.expect(1, "XINFO STREAM @s POLICY", "trim-maxlen 9")
	r.expect(1, "XINFO STREAM @s", "idmp-duration 77")
	r.expect(1, "XINFO GROUPS @s POLICY", "25200000")
	r.change("XPART SCALE s 4", "XCFGSET s COMPACT k -> ERR COMPACT is not possible")
	r.inOrigin("XADD @s * k a -> WRONGPART", "XPENDING @s ordered -> 1 1-0")
	r.settle(time.Second)
	r.expect(1, "XREADGROUP GROUP behind c STREAMS @s >", "null")
	r.inOrigin("XREADGROUP GROUP behind c STREAMS @s > -> 5000-7", "XACK @s ordered 1-0 -> 1", "XREADGROUP GROUP ordered c STREAMS @s > -> 5000-7")
	r.settle(time.Second)
	r.expect(1, "XREADGROUP GROUP behind c STREAMS @s >", "5000-1001")
	r.expect(1, "XREADGROUP GROUP ordered c STREAMS @s >", "null")
	r.inOrigin("XACK @s ordered 5000-7 -> 1")
	r.settle(0)
	r.expect(1, "XREADGROUP GROUP ordered c STREAMS @s >", "5000-1001")

	r.change("XGROUP SETID s ahead 0")
	r.settle(time.Second)
	r.expect(1, "XREADGROUP GROUP ahead c STREAMS @s >", "null")
	r.inOrigin("XREADGROUP GROUP ahead c STREAMS @s > -> 5000-7")
	r.settle(0)
	r.expect(1, "XREADGROUP GROUP ahead c STREAMS @s >", "5000-1001")
	r.change("DEL s -> 1")
	r.wantNames(0)
}

func TestOriginRetires(t *testing.T) {
	r := newChangeRig(t)
	r.plain("XADD s 1-0 k a", "XADD s 2-0 k a", "XADD s IDMP p 1 * k a -> 1000-0", "XCFGSET s TRIM-MAXLEN 99", "XGROUP CREATE s g 0",
		"XGROUP CFGSET s g ACK-TIMEOUT 1d DEAD-LETTER {s}:dead", "XREADGROUP GROUP g c STREAMS s >")
	r.change("XPART CONVERT s 2 BY k")
	r.inOrigin("XACK @s g 1-0 -> 1", "XTRIM @s MAXLEN 2 -> 1", "XNACK @s g FATAL IDS 1 2-0")
	r.settle(time.Second)
	r.inOrigin("XRANGE @{s}:dead - + -> 2000-256 k a _dead-stream s _dead-id 2-0", "XTRIM @s MAXLEN 0 -> 1")
	for _, step := range []string{
		"XACK @s g 1000-0 -> 1",
		"XREPLAY @{s}:dead @s READD IDS 1 2000-256 -> 2",
		"XTRIM @s MAXLEN 0 -> 2",
	} {
		r.settle(time.Hour)
		r.wantOrigin("s", true)
		r.wantOrigin("{s}:dead", true)
		r.inOrigin(step)
	}
	r.settle(time.Minute)
	r.settle(time.Minute)
	r.wantOrigin("s", false)
	r.wantOrigin("{s}:dead", false)
	r.wantNames(6)
	r.expect(0, "XINFO STREAM @s", "entries-added 4")
	r.expect(0, "XINFO GROUPS @s POLICY", "dead-letters 1")
	r.add(keyIn(0, 2))
	r.expect(0, "XINFO GROUPS @s", "lag 1")

	r = newChangeRig(t)
	r.plain("XADD s IDMP p 1 * k a", "XTRIM s MAXLEN 0")
	r.change("XPART CONVERT s 2 BY k")
	r.settle(99 * time.Second)
	r.inOrigin("_XKNOWN @s IDMP p 1 * k a -> 1000-0")
	r.settle(time.Minute)
	r.wantOrigin("s", false)
}

// A stream of letters has an origin whenever its source has one.
func TestLettersOfAnOrigin(t *testing.T) {
	r := newChangeRig(t)
	r.plain("XADD s 1-0 k a", "XADD s 2-0 k a", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >")
	r.change("XPART CONVERT s 2 BY k", "XPART CREATE {s}:other 2 BY k", "XGROUP CFGSET s g DEAD-LETTER {s}:other -> BUSYKEY this DEAD-LETTER stream cannot",
		"XGROUP CFGSET s g DEAD-LETTER {s}:dead")
	for _, id := range []string{"1-0", "2-0"} {
		r.settle(time.Hour)
		r.inOrigin("XNACK @s g FATAL IDS 1 " + id)
		r.settle(time.Second)
		r.inOrigin("XLEN @{s}:dead -> 1", "XRANGE @{s}:dead - + -> _dead-id "+id)
		r.change("DEL {s}:dead -> 1")
	}
}

// dieAt makes the call with the number n from now on the last one that runs. Those before it run twice.
func (r *changeRig) dieAt(n int) (reached *bool) {
	reached = new(bool)
	r.Intercept = func(_ fanout.Call, run func() call.Result) call.Result {
		if n--; n >= -1 {
			run()
		}
		if *reached = n < 0; *reached {
			return call.Result{Err: call.ErrInDoubt}
		}
		return run()
	}
	return reached
}

// The router dies at each of its calls in turn, all shards lose their memory, and the leader finishes the change.
func TestConvertSurvivesACrash(t *testing.T) {
	for n, reached := 0, true; reached; n++ {
		r := newChangeRig(t)
		r.plain("XADD s 1-0 k a", "XGROUP CREATE s g 0", "XGROUP CFGSET s g DEAD-LETTER {s}:dead", "XADD s DELAY 1 * k "+keyIn(2, 3))
		died := r.dieAt(n)
		r.finish(r.begin("XPART CONVERT s 3 BY k"))
		reached, r.Intercept = *died, nil
		for _, s := range r.Shards {
			s.State = state.New(s.First, s.Last)
		}
		r.settle(2 * time.Second)
		r.wantNames(10)
		r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 1-0")
		r.settle(0)
		if all := changeText(r.on("s", 2, "XLEN @s")) + changeText(r.Run("XLEN "+string(r.layout("s").OriginName()))); all != "11" && all != "02" {
			t.Fatalf("call %d: partition 2 and the origin have the lengths %s", n, all)
		}
		id := r.add(keyIn(1, 3))
		r.expect(1, "XREADGROUP GROUP g c STREAMS @s >", id)
	}
}

// Before each call of a CONVERT in turn, something else happens to the stream.
func TestConvertMeetsOthers(t *testing.T) {
	others := map[string]func(*changeRig){
		"CONVERT": func(r *changeRig) { r.finish(r.begin("XPART CONVERT s 3 BY k")) },
		"EXPIRE":  func(r *changeRig) { r.Run("EXPIRE s 100") },
		"FLUSH":   func(r *changeRig) { r.flush(0); r.flush(1); r.flush(2) },
	}
	for name, other := range others {
		for n, reached := 0, true; reached; n++ {
			r := newChangeRig(t)
			r.plain("XADD s 1-0 k a")
			met := r.before(n, func() { other(r) })
			got := r.finish(r.begin("XPART CONVERT s 3 BY k"))
			reached, r.Intercept = *met, nil
			switch {
			case name == "FLUSH" && reached:
				if r.layout("s") == nil {
					r.wantNames(0)
				}
			case name == "EXPIRE" && strings.Contains(got, "time to live"):
				r.wantNames(1)
			case got == "OK":
				r.wantNames(5)
				r.add(keyIn(2, 3))
			default:
				t.Fatalf("%s before call %d: %s", name, n, got)
			}
		}
	}
}

func TestWorkOfConvertIgnoresTheLength(t *testing.T) {
	operations := func(entries int) (sum int) {
		r := newChangeRig(t)
		shard, _ := r.ShardOf(kv.Slot([]byte("s")))
		for _, line := range []string{"XADD s * k a", "XADD s DELAY 1h * k a"} {
			r.Do([]fanout.Call{{Shard: shard, Kind: call.Write, Multi: true, Cmds: slices.Repeat([][][]byte{fanouttest.Words(line)}, entries), Proto: 3}})
		}
		r.plain("XGROUP CREATE s g 0", "XGROUP CREATE s o 0 ORDERED k", "XREADGROUP GROUP g c STREAMS s >", "XREADGROUP GROUP o c STREAMS s >")
		r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
			r.View(func(v kv.Reader) error {
				shard, b := r.Shards[c.Shard], &statetest.OpsBatch{Batch: v.(pebblekv.Batch)}
				s := state.New(shard.First, shard.Last)
				if _, _, err := s.Apply(b, shard.NowMS, c.Cmds); err != nil {
					return err
				}
				err := s.Flush(b)
				sum += b.Ops
				return err
			})
			return run()
		}
		r.change("XPART CONVERT s 4 BY k")
		return sum
	}
	if short, long := operations(300), operations(6000); short == 0 || long > short {
		t.Errorf("CONVERT makes %d operations with 300 entries, and %d with 6,000", short, long)
	}
}

// A transaction that was committed for the ordinary stream is delivered after the CONVERT.
func TestTransactionAcrossConvert(t *testing.T) {
	r := newChangeRig(t)
	r.plain("XADD s IDMP p 1 * k a", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >")
	in := &intent.Intent{Parts: []intent.Part{{Slot: kv.Slot([]byte("s")), Cmds: [][][]byte{
		fanouttest.Words("XACK s g 1000-0"), fanouttest.Words("XADD s IDMP p 1 * k a"), fanouttest.Words("XADD s * k " + keyIn(1, 2)),
	}}}}
	if err := courier.Begin(r, in); err != nil {
		t.Fatal(err)
	}
	r.change("XPART CONVERT s 2 BY k")
	replies, _, err := courier.Deliver(r, in)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(changeText(replies[0][0]), " ", changeText(replies[0][1]), " ", changeText(replies[0][2])); got != "1 1000-0 1000-1" {
		t.Errorf("the replies are %s", got)
	}
}

func TestDelayedEntriesFollowTheirKeys(t *testing.T) {
	for n, reached := 0, true; reached; n++ {
		r, key := newChangeRig(t), keyIn(3, 4)
		r.plain("XADD s DELAY 1h * k "+key+" n 1", "XADD s DELAY 3h * k "+key+" -> @10801000-2")
		r.change("XPART CONVERT s 2 BY k")
		r.expect(1, "XADD @s DELAY 2h * k "+key+" n 2", "@7201000-1001")
		r.expect(1, "XADD @s DELAY 2h * k "+key+" n 3", "@7201000-2001")
		r.expect(1, "XADD @s DELAY 2h * k "+keyIn(1, 4), "@7201000-3001")
		r.change("XPART SCALE s 4")
		r.Sleep(time.Hour)
		r.RunDue()
		r.inOrigin("XSCHED CANCEL @s @3601000-1 @10801000-2 -> 1") // the first is on its way
		r.settle(0)
		r.Sleep(time.Hour)
		r.RunDue()
		died := r.dieAt(n)
		for i := range r.Shards {
			_ = courier.Sweep(r, uint32(i)) // it dies
		}
		reached, r.Intercept = *died, nil
		r.settle(time.Minute)
		got := strings.Fields(changeText(r.on("s", 3, "XRANGE @s - +")))
		if len(got) != 15 || got[4]+got[9]+got[14] != "123" {
			t.Fatalf("call %d: partition 3 has %v", n, got)
		}
		r.expect(1, "XLEN @s", "1")
		r.expect(1, "XINFO STREAM @s POLICY", "scheduled 0")
	}
}

// An entry stays delayed while the partition of its key is full, and follows a SCALE that comes between.
func TestHandoverIsRepeated(t *testing.T) {
	r, key := newChangeRig(t), keyIn(3, 4)
	r.plain("XADD s DELAY 1h * k " + key)
	r.change("XPART CONVERT s 2 BY k", "XCFGSET s FULL-BYTES 1048576")
	r.expect(1, "XADD @s * k "+keyIn(1, 4)+" v "+strings.Repeat("v", 1<<20), "1000-1")
	r.settle(time.Hour)
	r.settle(time.Minute)
	r.expect(1, "XLEN @s", "1")
	r.inOrigin("XSCHED LIST @s -> @3601000-1")
	r.Sleep(time.Minute)
	r.RunDue()
	r.change("XPART SCALE s 4")
	r.settle(time.Minute)
	r.settle(time.Minute)
	r.expect(1, "XLEN @s", "1")
	r.expect(3, "XLEN @s", "1")
	r.settle(time.Minute)
	r.wantOrigin("s", false)
}

// The shard of partition 0 does not take INHERIT, so the origin stays closed.
func TestRetiringOriginHoldsUpNoDelivery(t *testing.T) {
	r, key := newChangeRig(t), keyIn(1, 2)
	r.plain("XGROUP CREATE s g 0 MKSTREAM")
	r.change("XPART CONVERT s 2 BY k")
	for range 3 {
		r.Sleep(time.Minute)
		r.RunDue()
	}
	l, id := r.layout("s"), r.add(key)
	names := strings.NewReplacer("@o", string(l.OriginName()), "@1", string(l.NameOf(1)))
	want := func(line, want string) {
		t.Helper()
		if got := changeText(r.RunWords(l.Stamp().Wrap(fanouttest.Words(names.Replace(line))))); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	want("XLEN @o", "busy") // it needs partition 0 anyway
	for _, line := range []string{"XACK @o g 1-1", "XDEL @o 1-1", "XNACK @o g FAIL IDS 1 1-1"} {
		want(line, "0")
	}
	want("XACKDEL @o g IDS 1 1-1", "-1")
	want("_XREADY GROUP g c STREAMS @o >", "0")
	want("XREADGROUP GROUP g c STREAMS @o >", "null")
	want("_XKNOWN @o IDMP p 1 * k a", "0")
	want("XREADGROUP GROUP g c STREAMS @1 >", id)
	r.settle(time.Minute)
	r.wantOrigin("s", false)
	want("XREADGROUP GROUP g c STREAMS @o >", "redirect")
}

func TestCourierDeletesNoOrigin(t *testing.T) {
	r := newChangeRig(t)
	r.plain("XADD s 1-0 k a")
	in := &intent.Intent{Parts: []intent.Part{{Slot: kv.Slot([]byte("s")), Cmds: [][][]byte{
		fanouttest.Words("DEL s"), fanouttest.Words("XADD s 9-9 k a"),
	}}}}
	if err := courier.Begin(r, in); err != nil {
		t.Fatal(err)
	}
	r.change("XPART CONVERT s 2 BY k")
	replies, _, err := courier.Deliver(r, in)
	if err != nil {
		t.Fatal(err)
	}
	if got := changeText(replies[0][0]) + ", " + changeText(replies[0][1]); got != "redirect, ERR a partitioned stream takes only * as ID" {
		t.Errorf("the replies are %s", got)
	}
	r.inOrigin("XLEN @s -> 1")
}
