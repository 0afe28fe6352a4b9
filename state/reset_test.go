package state_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/timereset"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// The clocks of these tests show rightMS, and were at wrongMS for a moment.
const (
	rightMS = 1_800_000_000_000
	wrongMS = rightMS + 8*3_600_000
)

// resetRig is a shard whose time is ahead.
type resetRig struct {
	*statetest.Rig
	t *testing.T
}

// newResetRig runs some commands at the right time, and then lets the time jump ahead.
func newResetRig(t *testing.T, before ...string) resetRig {
	r := resetRig{statetest.NewRig(t), t}
	r.NowMS = rightMS - 1000
	r.all(before...)
	r.Commit(func(b kv.Batch) error { return r.State.ClockJumped(b, wrongMS-r.NowMS) })
	r.NowMS = wrongMS
	r.pass(0)
	return r
}

func (r resetRig) all(lines ...string) {
	r.t.Helper()
	for _, line := range lines {
		if v := r.Do(line); v.IsErr() {
			r.t.Fatalf("%s: %s", line, v.Str)
		}
	}
}

// tryReset sets the time back without the work that follows.
func (r resetRig) tryReset() (done bool) {
	r.Commit(func(b kv.Batch) (err error) {
		done, err = r.State.ResetTime(b, r.NowMS, rightMS)
		return err
	})
	if done {
		r.NowMS = rightMS
	}
	return done
}

func (r resetRig) reset() {
	r.t.Helper()
	if r.pass(0); !r.tryReset() {
		r.t.Fatal("the reset was refused")
	}
	r.pass(0)
}

// step proposes one command as a leader would, and reports whether one was due.
func (r resetRig) step() bool {
	r.t.Helper()
	argv, _, err := r.State.Overdue(r.Reader(), r.NowMS)
	if argv == nil && err == nil {
		argv, _, err = r.State.Due(r.Reader(), r.NowMS)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	if argv != nil {
		r.Apply(argv)
	}
	return argv != nil
}

// pass lets time pass, and does all work that is due. It returns the number of records.
func (r resetRig) pass(ms int64) (records int) {
	r.t.Helper()
	for r.NowMS += ms; r.step(); records++ {
		if records > 1000 {
			r.t.Fatal("the work does not end")
		}
	}
	r.Check(r.t)
	return records
}

// changesAfter checks that the reply to a command has text after so much time, and not a millisecond earlier.
func (r resetRig) changesAfter(ms int64, line, text string) {
	r.t.Helper()
	if r.pass(ms - 1); strings.Contains(r.Show(line), text) {
		r.t.Fatalf("%s: the reply has %s before %d ms have passed", line, text, ms)
	}
	r.pass(1)
	r.WantShown(line, text)
}

// Each timer that began at the wrong time ends one period after the reset.
func TestTimersAfterAReset(t *testing.T) {
	const read = "XREADGROUP GROUP g c STREAMS s >"
	group := func(options string, then ...string) []string {
		lines := []string{"XGROUP CREATE s g 0 MKSTREAM", "XADD s 1-1 job one"}
		if options != "" {
			lines = append(lines, "XGROUP CFGSET s g "+options)
		}
		return append(append(lines, "XREADGROUP GROUP g first COUNT 1 STREAMS s >"), then...)
	}
	for _, tc := range []struct {
		name         string
		wrong, after []string
		ms           int64
		line, text   string
	}{
		{"a new deadline", nil, []string{"SET k v PX 500"}, 500, "PTTL k", "-2"},
		{"a new absolute deadline", nil, []string{fmt.Sprint("SET k v PXAT ", rightMS+500)}, 500, "PTTL k", "-2"},
		{"a new delay", []string{"XADD s DELAY 1000 * job late"}, []string{"XADD s DELAY 500 * job new"}, 500, "XRANGE s - +", "new"},
		{"a new deadline of an entry", nil, []string{"XADD s PX 500 * job new"}, 500, "XLEN s", "0"},
		{"XAUTOCLAIM", group(""), nil, 500, "XAUTOCLAIM s g c 500 0", "one"},
		{"XCLAIM", group(""), nil, 500, "XCLAIM s g c 500 1-1", "one"},
		{"CLAIM", group(""), nil, 500, "XREADGROUP GROUP g c CLAIM 500 STREAMS s >", "one"},
		{"XPENDING IDLE", group(""), nil, 500, "XPENDING s g IDLE 500 - + 10", "first"},
		{"a consumer's idle time", group(""), nil, 777, "XINFO CONSUMERS s g", "777"},
		{"ACK-TIMEOUT", group("ACK-TIMEOUT 1s BACKOFF 2s"), nil, 3000, read, "one"},
		{"BACKOFF", group("ACK-TIMEOUT 1h BACKOFF 2s", "XNACK s g FAIL IDS 1 1-1"), nil, 2000, read, "one"},
		{"a dead letter", group("ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {s}dead"), nil, 1000, "XRANGE {s}dead - +", "one"},
		{"MAX-PENDING", group("ACK-TIMEOUT 1s BACKOFF 1h MAX-PENDING 1", "XADD s 2-1 job two"), nil, 1000, read, "two"},
		{"RATE", group("RATE 1/2s", "XADD s 2-1 job two"), nil, 2000, read, "two"},
		{"a repeating entry", []string{"XSCHED SET s beat EVERY 10s * job tick"}, nil, 10_000, "XRANGE s - +", "tick"},
		{"IDMP", []string{"XADD s IDMP p 1 * job one"}, nil, 100_000, "XADD s IDMP p 1 * job one", fmt.Sprint(wrongMS, "-1")},
		{"TRIM-MAXAGE", []string{"XADD s * job one", "XCFGSET s TRIM-MAXAGE 8s", "XADD s * job two"}, nil, 8001, "XLEN s", "0"},
		{"TRIM-MAXAGE of new entries", []string{"XADD s MAXLEN 0 * job one", "XCFGSET s TRIM-MAXAGE 8s"}, []string{"XADD s * job two"}, 8001, "XLEN s", "0"},
		{"a lease", []string{"RPUSH q job", "_POP 0123456789abcdef BLPOP q 0"}, nil, 30_000, "LRANGE q 0 -1", "job"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newResetRig(t)
			r.all(tc.wrong...)
			r.reset()
			r.all(tc.after...)
			r.changesAfter(tc.ms, tc.line, tc.text)
		})
	}
}

// Events from before the jump keep their times, and so do all deadlines.
func TestResetKeepsRightTimes(t *testing.T) {
	r := newResetRig(t, "XGROUP CREATE s g 0 MKSTREAM", "XADD s 1-1 job one", "XREADGROUP GROUP g c STREAMS s >", "SET day v EX 86400")
	r.all("SET lock v PX 500", "XADD s DELAY 700 * job late", "XADD e PX 900 * job short", "XSCHED SET s beat EVERY 1h * job tick")
	var late timereset.Late
	if err := json.Unmarshal(r.Do("_LATE").Str, &late); err != nil {
		t.Fatal(err)
	}
	want := []timereset.Deadline{
		{Key: "lock", What: "key expires", AtMS: wrongMS + 500}, {Key: "s", What: "delayed entry comes", AtMS: wrongMS + 700},
		{Key: "e", What: "entry expires", AtMS: wrongMS + 900}, {Key: "day", What: "key expires", AtMS: rightMS + 86_399_000},
	}
	if late.Keys != 2 || late.Delayed != 1 || late.Expiring != 1 || !slices.Equal(late.First, want) {
		t.Errorf("the preview is %+v", late)
	}
	r.reset()
	r.WantShown("XPENDING s g - + 10", "1000")
	r.WantShown("PTTL day", "86399000")
	r.changesAfter(wrongMS-rightMS+500, "PTTL lock", "-2")
	r.changesAfter(200, "XRANGE s - +", "late")
}

func TestIDsAndFencesAfterAReset(t *testing.T) {
	r := newResetRig(t)
	r.all("XADD old * f v", "XADD gone * f v", "DEL gone", "XFENCE f 7", "XGROUP CREATE {a}in g 0 MKSTREAM", "XADD {a}in 1-1 f v", "XREADGROUP GROUP g c STREAMS {a}in >")
	r.reset()
	r.WantShown("XADD old * f v", fmt.Sprint(wrongMS, "-1"))
	r.WantShown("XADD gone * f v", fmt.Sprint(wrongMS, "-0"))
	r.WantShown("XFENCE f", "8")
	r.all("XADD delayed DELAY 5 * f v")
	r.pass(5)
	r.WantShown("XRANGE delayed - +", fmt.Sprint(wrongMS, "-0"))
	if cutMS, err := r.State.CutTime(r.Reader()); cutMS != wrongMS || err != nil {
		t.Errorf("the cut time is %d, %v", cutMS, err)
	}
	r.NowMS += 60_000 // a second and smaller slip
	r.reset()
	r.WantShown("XADD new * f v", fmt.Sprint(wrongMS, "-0"))
	r.NowMS = wrongMS + 1
	r.WantShown("XADD old * f v", fmt.Sprint(wrongMS+1, "-0"))
}

func TestResetRevivesNoKey(t *testing.T) {
	r := newResetRig(t)
	r.all("SET k v PX 1")
	r.NowMS++
	if r.tryReset() {
		t.Fatal("the time was reset although an expired key is stored")
	}
	r.reset()
	r.WantShown("EXISTS k", "0")
}

// A pause that a worker asks for before the walk has come to its stream is not cut short.
func TestDelayDuringTheWalk(t *testing.T) {
	r := newResetRig(t)
	r.all("XGROUP CREATE s g 0 MKSTREAM", "XGROUP CFGSET s g ACK-TIMEOUT 1s", "XADD s 1-1 job one", "XREADGROUP GROUP g c STREAMS s >")
	r.tryReset()
	r.all("XNACK s g FAIL IDS 1 1-1 DELAY 60000")
	r.pass(0)
	r.changesAfter(60_000, "XREADGROUP GROUP g c STREAMS s >", "one")
}

// A confirmation that was on its way during the reset still ends its lease.
func TestConfirmationFromBeforeAReset(t *testing.T) {
	r := newResetRig(t)
	r.all("RPUSH q job")
	confirmation := r.Do("_POP 0123456789abcdef BLPOP q 0").Elems[0].Str
	r.reset()
	if n := r.Run([][]byte{[]byte("_CONFIRM"), confirmation}).Int; n != 1 {
		t.Errorf("%d leases are confirmed", n)
	}
	r.pass(60_000)
	r.WantShown("LLEN q", "0")
}

// An intent gets a number from before the reset, which tells no age. Couriers find it all the same.
func TestIntentAfterAReset(t *testing.T) {
	r := newResetRig(t)
	begin := func() {
		in := intent.Intent{Parts: []intent.Part{{Slot: kv.Slot([]byte("k")), Cmds: statetest.Commands("DEL k")}}}
		r.Apply(intent.Command(intent.CmdBegin, 0, 0, in.Append(nil)))
	}
	begin()
	r.reset()
	begin()
	a, err := intent.AnswerIn(r.Read(intent.Command(intent.CmdAbandoned, 0, 0, nil))[0])
	if ids, _ := intent.DecodeIDs(a.Payload); err != nil || len(ids) != 2 || a.NowMS != wrongMS {
		t.Errorf("the abandoned intents are %v at the cut time %d: %v", ids, a.NowMS, err)
	}
	ids, _ := intent.DecodeIDs(a.Payload)
	if first, err := r.State.FirstIntents(r.Reader()); err != nil || !slices.Equal(first, ids[:1]) {
		t.Errorf("the first intents are %v: %v", first, err)
	}
}

// fillForWalk makes more of each kind of record than one step of the walk takes. It returns the names of the streams.
func fillForWalk(r resetRig) (names []string) {
	for i := range 300 {
		name := fmt.Sprint("s", i)
		names = append(names, name)
		r.Apply(statetest.Commands("XGROUP CREATE "+name+" g 0 MKSTREAM", "XADD "+name+" * f v", "XREADGROUP GROUP g c STREAMS "+name+" >", "RPUSH q"+name+" job")...)
		r.all(fmt.Sprintf("_POP %016d BLPOP q%s 0", i, name))
	}
	r.all("XGROUP CREATE s0 second 0")
	for i := range 600 {
		r.Apply(statetest.Commands(fmt.Sprintf("XADD s0 IDMP p%d 1 * f v", i), fmt.Sprintf("XREADGROUP GROUP g c%d STREAMS s0 >", i), fmt.Sprintf("XREADGROUP GROUP second c%d STREAMS s0 >", i))...)
	}
	for i := range 40 {
		r.all(fmt.Sprintf("XSCHED SET s0 beat%d EVERY 1h * f v", i))
	}
	return names
}

// The walk takes many records. A replica that begins from a snapshot after any of them ends with the same state.
func TestWalkAfterAResetInSteps(t *testing.T) {
	r := newResetRig(t)
	names := fillForWalk(r)
	r.pass(0)
	r.tryReset()
	restarted := resetRig{r.FromSnapshot(t), t}
	if records := r.pass(0); records < 10 {
		t.Errorf("the walk took only %d records", records)
	}
	for restarted.step() {
		restarted.State.Reset()
	}
	statetest.SameRecords(t, r.Rig, restarted.Rig)
	for line := range strings.Lines(r.Records()) {
		for _, field := range []string{"time=", "seenMS=", "activeMS=", "recordedMS="} {
			if strings.Contains(line, fmt.Sprint(field, wrongMS)) {
				t.Fatalf("a record has the wrong time: %.200s", line)
			}
		}
	}
	r.pass(3_600_000)
	for _, name := range names {
		r.WantShown("XPENDING "+name+" g IDLE 3600000 - + 1", "3600000")
		r.WantShown("LLEN q"+name, "1")
	}
	r.WantShown("XLEN s0", "641")
	if got := r.Do("XPENDING s0 second IDLE 3600000 - + 1000"); len(got.Elems) != 601 {
		t.Errorf("%d entries are idle", len(got.Elems))
	}
}

// A stream cannot escape the walk by a new name that the walk has passed.
func TestRenameDuringTheWalk(t *testing.T) {
	r := newResetRig(t)
	const streams = 600
	for i := range streams {
		name := fmt.Sprint("{a}old", i)
		r.Apply(statetest.Commands("XGROUP CREATE "+name+" g 0 MKSTREAM", "XADD "+name+" * f v", "XREADGROUP GROUP g c STREAMS "+name+" >")...)
	}
	r.tryReset()
	r.step()
	for i := range streams {
		r.all(fmt.Sprintf([]string{"RENAME {a}old%d {a}new%d", "COPY {a}old%d {a}new%d"}[i%2], i, i))
	}
	r.pass(0)
	r.pass(500)
	for i := range streams {
		if v := r.Do(fmt.Sprintf("XPENDING {a}new%d g IDLE 500 - + 1", i)); len(v.Elems) != 1 {
			t.Fatalf("the entry of stream %d is not idle: %s", i, resp.Print(v, 2))
		}
	}
}

func TestWalkEndsDespiteRenames(t *testing.T) {
	r := newResetRig(t)
	for i := range 300 { // so that a pass takes several steps
		r.all(fmt.Sprintf("XADD s%d * f v", i))
	}
	r.tryReset()
	for steps := 0; r.step(); steps++ {
		if steps > 100 {
			t.Fatal("the walk does not end")
		}
		r.all("XADD {a}new * f v", "RENAME {a}new {a}old")
	}
	r.Check(t)
}

// A mirror that is promoted after a reset gets a floor that lies ahead. Each restore still gives fences above those of the cluster before.
func TestFencesOfARestoreAfterAReset(t *testing.T) {
	r := newResetRig(t)
	r.reset()
	r.all("_MIRROR m following a host:1 c", "_MIRROR m promoted")
	copies := []*statetest.Rig{r.FromSnapshot(t), r.FromSnapshot(t)}
	given := r.Do("XFENCE a").Int + 100
	for i, restored := range copies {
		restored.Commit(func(b kv.Batch) error {
			return state.TakeOver(b, 0, kv.Slots-1, rightMS+int64(i+1)*60_000, level.TimeResets)
		})
		restored.State.Reset()
		n := restored.Do("XFENCE a").Int
		if n <= given || n >= 1<<53 {
			t.Errorf("restore %d gives the fence %d after %d", i, n, given)
		}
		given = n + 100
	}
}
