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
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/state/statetest"
)

func TestChangeReplies(t *testing.T) {
	r := newChangeRig(t)
	r.Run("SET text v")
	r.change(
		"XPART CREATE s 0 BY k -> ERR partitions must be between 1 and 256",
		"XPART CREATE s 257 BY k -> ERR partitions must be between 1 and 256",
		"XPART CREATE "+strings.Repeat("n", 513)+" 2 BY k -> ERR the name of a partitioned stream",
		"XPART CREATE s 2 BY "+strings.Repeat("f", 257)+" -> ERR the partition field",
		"XPART CREATE text 2 BY k -> BUSYKEY the key exists, and cannot be turned",
		"XPART SCALE text 2 -> ERR not a partitioned stream",
		"XGROUP CREATE text g 0 -> redirect",
		"DEL s -> redirect",
		"XPART CREATE s 2 BY k",
		"XPART CREATE s 2 BY k",
		"XPART CREATE s 4 BY k -> BUSYKEY the stream exists and its number of partitions is 2;",
		"XPART CREATE s 2 BY other -> BUSYKEY the stream exists and is partitioned by 'k'",
		"XGROUP CREATE s g $ MKSTREAM",
		"XGROUP CREATE s g $ -> BUSYGROUP",
		"XGROUP CREATE s h x -> ERR Invalid stream ID",
		"XGROUP CREATE s h 0 ENTRIESREAD 1 -> ERR ENTRIESREAD is not supported on a partitioned stream",
		"XGROUP CREATE s h 0 ORDERED other -> ERR ORDERED must name the partition field: got \"other\"",
		"XGROUP CREATE s "+strings.Repeat("g", 513)+" 0 -> ERR the name of a group",
		"XGROUP SETID s g 0 ENTRIESREAD 1 -> ERR ENTRIESREAD is not supported",
		"XGROUP SETID s h 0 -> NOGROUP No such consumer group 'h' for key name 's'",
		"XGROUP CREATECONSUMER s h c -> NOGROUP",
		"XGROUP CREATECONSUMER s g c -> 1",
		"XGROUP CREATECONSUMER s g c -> 0",
		"XGROUP DELCONSUMER s g "+strings.Repeat("c", 1<<16)+" -> ERR the arguments",
		"XGROUP CFGSET s g ACK-TIMEOUT 1ms -> ERR ACK-TIMEOUT must be",
		"XGROUP DESTROY s h -> 0",
		"XGROUP DESTROY s g -> 1",
		"XCFGSET s COMPACT other -> ERR COMPACT must name the partition field: got \"other\"",
		"XCFGSET s COMPACT k",
		"XCFGSET s TRIM-REFS ACKED -> ERR",
		"XPART SCALE s 4 -> ERR SCALE is not possible with COMPACT",
		"XCFGSET s COMPACT OFF",
		"XPART SCALE s 300 -> ERR partitions must be between 1 and 256",
		"XPART SCALE s 3 -> ERR SCALE needs a multiple of the present partitions",
		"XPART SCALE s 4",
		"XPART SCALE s 4",
		"XPART SCALE s 2 -> ERR SCALE needs a multiple",
		"XPART CREATE s 2 BY k",
		"XLEN s -> ERR syntax error",
	)
	if got := changeText(r.Run("_XCHANGE s SCALE 8 1 1 2 3 4 5 6 7 8")); got != "redirect" {
		t.Errorf("SCALE with an old version: %s", got)
	}
	r.wantNames(6)
	begun := r.begin("UNLINK s")
	r.change("XPART CREATE s 4 BY k -> busy", "DEL s -> busy")
	if got := r.finish(begun); got != "1" {
		t.Errorf("UNLINK: %s", got)
	}
	r.wantNames(1)
}

func TestChangeAtTheLimits(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 1 BY k")
	for i := range 256 {
		r.change(fmt.Sprintf("XGROUP CREATE s g%d 0", i))
	}
	r.change("XGROUP CREATE s more 0 -> ERR a partitioned stream has at most 256", "XGROUP CREATE s g0 0 -> BUSYGROUP", "XPART SCALE s 2", "DEL s -> 1")
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0")
	for n := 2; n <= partition.Max; n *= 2 {
		r.change(fmt.Sprint("XPART SCALE s ", n))
	}
	id := r.add(keyIn(255, 256))
	r.settle(0)
	r.settle(0)
	r.expect(255, "XREADGROUP GROUP g c STREAMS @s >", id)
}

func TestChangeReachesAllPartitions(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 2 BY k", "XGROUP CREATE s old 0")
	r.add(keyIn(0, 2))
	r.add(keyIn(1, 2))
	r.change("XGROUP CREATE s g $ ORDERED k", "XGROUP CFGSET s g ACK-TIMEOUT 7s FILTER true",
		"XCFGSET s TRIM-MAXLEN 9 IDMP-DURATION 77", "XPART SCALE s 4")
	for p := range 4 {
		r.expect(p, "XINFO STREAM @s POLICY", "trim-maxlen 9")
		r.expect(p, "XINFO STREAM @s", "idmp-duration 77")
		r.expect(p, "XINFO GROUPS @s POLICY", "7000")
		r.expect(p, "XINFO GROUPS @s POLICY", "filter true")
		r.expect(p, "XINFO GROUPS @s POLICY", "ordered k")
		r.expect(p, "XREADGROUP GROUP g c STREAMS @s >", "null")
		r.on("s", p, "XREADGROUP GROUP old c STREAMS @s >")
	}
	r.on("s", 3, "XREADGROUP GROUP old once STREAMS @s >")
	r.change("XGROUP DELCONSUMER s old c -> 2", "XGROUP CREATECONSUMER s old once -> 0")
}

// With a retry policy, one DELCONSUMER gives back 8,192 entries at most.
func TestDelConsumerOfManyEnds(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0", "XGROUP CFGSET s g ACK-TIMEOUT 1h")
	name := r.layout("s").NameOf(0)
	shard, _ := r.ShardOf(kv.Slot(name))
	adds := slices.Repeat([][][]byte{fanouttest.Words("XADD " + string(name) + " * k v")}, 9000)
	r.Do([]fanout.Call{{Shard: shard, Kind: call.Write, Multi: true, Cmds: adds, Proto: 3}})
	r.on("s", 0, "XREADGROUP GROUP g c STREAMS @s >")
	r.change("XGROUP DELCONSUMER s g c -> 9000", "XGROUP CREATECONSUMER s g c -> 1")
}

func TestTakenNameCancelsChange(t *testing.T) {
	r := newChangeRig(t)
	salts := partition.Place([]byte("s"), nil, 4, r.Slots())
	r.Run("XADD " + string(partition.Name([]byte("s"), 3, salts[3])) + " 1-1 a b")
	r.change("XPART CREATE s 4 BY k -> BUSYKEY the name of partition 3 is taken")
	r.wantNames(1)
	r.change("XPART CREATE s 2 BY k", "XPART SCALE s 4 -> BUSYKEY")
	r.wantNames(4)
	if v := r.on("s", 0, "XADD @s DELAY 1h * k "+keyIn(0, 2)); v.IsErr() {
		t.Fatalf("a delayed entry after a cancelled SCALE: %s", v.Str)
	}
	r.Run("DEL " + string(partition.Name([]byte("s"), 3, salts[3])))
	r.change("XPART SCALE s 4")
}

func TestDelayedEntriesBlockScaleAtLevelThree(t *testing.T) {
	r := newChangeRig(t)
	for _, s := range r.Shards {
		s.State.SetLevel(level.Three)
	}
	r.change("XPART CREATE s 2 BY k")
	r.on("s", 0, "XADD @s DELAY 1h * k "+keyIn(0, 2))
	r.change("XPART SCALE s 4 -> ERR SCALE is not possible with COMPACT or delayed entries")
	r.wantNames(3)
	r.settle(time.Hour)
	r.change("XPART SCALE s 4")
}

var allChanges = []string{"XPART CREATE s 3 BY k", "XGROUP CREATE s g 0", "XGROUP CFGSET s g DEAD-LETTER {s}:dead", "XPART SCALE s 6"}

// The router dies before each of its calls in turn, and the leader finishes the change.
func TestChangeSurvivesItsRouter(t *testing.T) {
	for n, reached := 0, true; reached; n++ {
		r := newChangeRig(t)
		reached = false
		for _, line := range allChanges {
			left := n
			r.Intercept = func(_ fanout.Call, run func() call.Result) call.Result {
				if left--; left == -1 {
					run()
				}
				if left < 0 {
					reached = true
					return call.Result{Err: call.ErrInDoubt}
				}
				run()
				return run()
			}
			r.finish(r.begin(line))
			r.Intercept = nil
			r.settle(2 * time.Second)
		}
		r.wantNames(14)
		r.expect(5, "XREADGROUP GROUP g c STREAMS @s >", "null")
		id := r.add(keyIn(5, 6))
		r.expect(5, "XREADGROUP GROUP g c STREAMS @s >", id)
	}
}

// A shard is flushed before each call in turn. The change ends, and DEL or CREATE deals with all that is left.
func TestChangeMeetsFlush(t *testing.T) {
	for shard := range uint32(3) {
		for n, reached := 0, true; reached; n += 2 {
			r := newChangeRig(t)
			flushed := r.before(n, func() { r.flush(shard) })
			for _, line := range append(allChanges, "DEL s") {
				if got := r.finish(r.begin(line)); got == "INDOUBT" || got == "busy" {
					t.Fatalf("shard %d before call %d: %s: %s", shard, n, line, got)
				}
			}
			reached, r.Intercept = *flushed, nil
			r.finish(r.begin("DEL {s}:dead"))
			r.change(allChanges...)
			r.wantNames(14)
			r.change("DEL s -> 1", "DEL {s}:dead -> 1")
			r.wantNames(0)
		}
	}
}

func TestLateCreateSparesNewerStream(t *testing.T) {
	r := newChangeRig(t)
	late := r.begin("XPART CREATE s 3 BY k")
	shard, _ := r.ShardOf(kv.Slot([]byte("s")))
	r.flush(shard)
	r.change("XPART CREATE s 3 BY k")
	id := r.add(keyIn(1, 3))
	r.finish(late)
	r.wantNames(4)
	r.expect(1, "XRANGE @s - +", id)
}

func TestMirrorRefusesChanges(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 2 BY k")
	begun := r.begin("XGROUP CREATE s g 0")
	for i := range r.Shards {
		r.Do([]fanout.Call{{Shard: uint32(i), Kind: call.Write, Cmds: [][][]byte{fanouttest.Words("_MIRROR m following s from cluster")}, Proto: 3}})
	}
	if got := r.finish(begun); got != "OK" {
		t.Errorf("a change from before the mirror: %s", got)
	}
	r.expect(1, "XINFO GROUPS @s", "name g")
	r.change("DEL s -> MIRRORED", "XPART SCALE s 4 -> MIRRORED", "XGROUP DESTROY s g -> MIRRORED", "XPART CREATE s2 2 BY k -> MIRRORED")
}

// No plan and no reply of a part may halt a shard.
func FuzzChangePlan(f *testing.F) {
	for i := range 15 {
		f.Add(uint8(i), uint16(i*5), []byte{byte(i)}, []byte("*1\r\n$2\r\n\x01\x01\r\n"))
	}
	f.Fuzz(func(t *testing.T, step uint8, at uint16, patch, reply []byte) {
		r := newChangeRig(t)
		r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0")
		encoded, _ := intent.BegunIn(r.begin("XPART SCALE s 2"))
		in, err := intent.Decode(encoded)
		if err != nil {
			t.Fatal(err)
		}
		plan := in.Tail[0]
		copy(plan[int(at)%len(plan):], patch)
		word := []byte([]string{"CREATE", "DROP", "COMMAND", "PREPARE", "CANCEL", "CUT", "START", "RELEASE", "INSPECT", "CLEAR", "ADOPT", "OPEN", "RESERVE", "SEED", "INHERIT"}[step%15])
		for _, p := range in.Parts {
			r.RunWords([][]byte{[]byte("_XAPPLY"), p.Cmds[0][1], word, reply, plan})
		}
		r.RunWords([][]byte{[]byte("_XSTEP"), []byte("s"), word, plan, reply})
		r.RunDue()
	})
}

// TestWorkOfChanges counts the operations of each step of a SCALE of the largest family.
func TestWorkOfChanges(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE {t}0 1 BY k")
	for i := range 32 {
		for g := range 256 {
			r.change(fmt.Sprintf("XGROUP CREATE {t}%d %d 0", i, g))
		}
		if i < 31 {
			r.change(fmt.Sprintf("XGROUP CFGSET {t}%d 0 DEAD-LETTER {t}%d", i, i+1))
		}
	}
	step, _ := state.Lookup(fanouttest.Words("_XSTEP name step plan"))
	most := 0
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		r.View(func(v kv.Reader) error {
			shard, b := r.Shards[c.Shard], &statetest.OpsBatch{Batch: v.(pebblekv.Batch)}
			s := state.New(shard.First, shard.Last)
			if _, _, err := s.Apply(b, shard.NowMS, c.Cmds); err != nil {
				return err
			}
			err := s.Flush(b)
			most = max(most, b.Ops)
			return err
		})
		return run()
	}
	r.change("XPART SCALE {t}0 2")
	if most < 32*256 || most > step.Work.Fixed {
		t.Errorf("the greatest step makes %d operations, and the bound is %d", most, step.Work.Fixed)
	}
}

// The root has no entries, so the partitions must refuse the options that theirs forbid.
func TestPartitionsRefuseOptions(t *testing.T) {
	const mixed = " -> ERR tiering cannot be combined"
	for _, option := range []string{"PX 5000", "PX 5000 DELAY 5000"} {
		r := newChangeRig(t)
		r.change("XPART CREATE s 2 BY k")
		r.on("s", 1, "XADD @s "+option+" * k "+keyIn(1, 2))
		r.change("XCFGSET s TRIM-MAXLEN 7 LOCAL-MAXBYTES 1048576"+mixed, "XCFGSET s LOCAL-MAXAGE 1000"+mixed, "XCFGSET s LOCAL-MAXAGE OFF")
		r.expect(0, "XINFO STREAM @s POLICY", "trim-maxlen null")
	}

	r := newChangeRig(t)
	r.change("XPART CREATE s 2 BY k")
	old := r.add(keyIn(3, 4))
	r.change("XPART SCALE s 4", "XCFGSET s COMPACT k -> ERR COMPACT is not possible while", "XCFGSET s COMPACT OFF")
	r.expect(0, "XINFO STREAM @s POLICY", "compact null")
	r.add(keyIn(1, 4))
	r.expect(1, "XDEL @s "+old, "1")
	r.change("XCFGSET s COMPACT k", "XCFGSET s COMPACT k")
	r.expect(3, "XINFO STREAM @s POLICY", "compact k")
}
