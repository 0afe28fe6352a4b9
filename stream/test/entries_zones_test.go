package test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/lang/cron"
	"millrace/resp"
	"millrace/state/statetest"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// nineOClock returns the times of "0 9 * * *" in a zone whose offsets are those of another.
func nineOClock(t *testing.T, zone, rules, offsetsOf string) string {
	b, err := cron.Compile("0 9 * * *", offsetsOf)
	if err != nil {
		t.Fatal(err)
	}
	times, err := cron.Decode(b)
	if err != nil {
		t.Fatal(err)
	}
	times.Zone, times.Rules = zone, rules
	return string(times.Encode())
}

// vancouver returns 9:00 as an earlier release has stored it, under the old rules, and under the new ones.
// In January the first two are 17:00 UTC, and the last is 16:00 UTC.
func vancouver(t *testing.T) (unnamed, old, current string) {
	unnamed = nineOClock(t, "", "", "America/Los_Angeles")
	return unnamed, nineOClock(t, "V", "2025c", "America/Los_Angeles"), nineOClock(t, "V", "2026d", "Etc/GMT+7")
}

func january(day, hour, minute int) int64 {
	return time.Date(2027, 1, day, hour, minute, 0, 0, time.UTC).UnixMilli()
}

func setTimes(r *statetest.Rig, key, name, times string, options ...string) resp.Value {
	return r.Run(statetest.Argv(slices.Concat([]string{"XSCHED", "SET", key, name, "CRON", "0 9 * * *", "_TIMES", times}, options, []string{"*", "f", "v"})...))
}

func rezone(r *statetest.Rig, key, name, times string) resp.Value {
	return r.Run(statetest.Argv("_REZONE", key, name, times))
}

func wantDue(t *testing.T, r *statetest.Rig, what string, dueMS int64) {
	t.Helper()
	if rows := r.Do("XSCHED LIST s").Elems; len(rows) != 1 || rows[0].Elems[1].Int != dueMS {
		t.Errorf("%s: the schedules are %v, want one at %d", what, rows, dueMS)
	}
	r.Check(t)
}

// outdated returns "key name zone" for all that _OUTDATED finds, and the number of pages.
func outdated(r *statetest.Rig, rules string) (found []string, pages int) {
	for position, name := "", ""; pages == 0 || position != ""; pages++ {
		page := r.Run(statetest.Argv("_OUTDATED", rules, position, name)).Elems
		position, name = string(page[0].Str), string(page[1].Str)
		for _, row := range page[2].Elems {
			found = append(found, fmt.Sprintf("%s %s %s", row.Elems[0].Str, row.Elems[1].Str, row.Elems[2].Str))
		}
	}
	return found, pages
}

func TestNewerRulesMoveTheRun(t *testing.T) {
	_, old, current := vancouver(t)
	for name, correct := range map[string]func(*statetest.Rig, string){
		"_REZONE":    func(r *statetest.Rig, times string) { rezone(r, "s", "report", times) },
		"XSCHED SET": func(r *statetest.Rig, times string) { setTimes(r, "s", "report", times) },
	} {
		r := statetest.NewRig(t)
		r.NowMS = january(15, 16, 30)
		setTimes(r, "s", "report", old)
		correct(r, current)
		wantDue(t, r, name+" with newer rules", january(15, 16, 0))
		r.Do("_DUE")
		for _, times := range []string{old, nineOClock(t, "V", "", "America/Los_Angeles"), current} {
			correct(r, times)
			wantDue(t, r, name+" with older, unknown or the same rules", january(16, 16, 0))
		}
		r.NowMS = january(15, 17, 30)
		r.Do("_DUE")
		r.WantShown("XLEN s", ":1")
		if shown := r.Show("XSCHED LIST s FULL"); !strings.Contains(shown, `"tz", "V", "tz-rules", "2026d"`) {
			t.Errorf("after %s the list is %s", name, shown)
		}
	}
}

func TestAnotherExpressionKeepsNewerRules(t *testing.T) {
	_, old, current := vancouver(t)
	r := statetest.NewRig(t)
	r.NowMS = january(15, 12, 0)
	setTimes(r, "s", "report", current)
	later, err := cron.Compile("30 9 * * *", "")
	if err != nil {
		t.Fatal(err)
	}
	expression, _ := cron.Decode(later)
	oldRules, _ := cron.Decode([]byte(old))
	setTimes(r, "s", "report", string(expression.WithZoneOf(oldRules).Encode()))
	wantDue(t, r, "9:30 through a node with older rules", january(15, 16, 30))
}

func TestRezoneKeepsZoneAndEnd(t *testing.T) {
	unnamed, old, current := vancouver(t)
	r := statetest.NewRig(t)
	r.NowMS = january(15, 12, 0)
	for _, times := range []string{unnamed, nineOClock(t, "Other", "2025c", "America/Los_Angeles")} {
		setTimes(r, "s", "report", times)
		rezone(r, "s", "report", current)
		wantDue(t, r, "a schedule of another zone", january(15, 17, 0))
	}

	r.Do("DEL s")
	setTimes(r, "s", "report", old, "UNTIL", strconv.FormatInt(january(15, 17, 30), 10))
	rezone(r, "s", "report", nineOClock(t, "V", "2026d", "Etc/GMT+9"))
	r.WantShown("XSCHED LIST s", "[]")
	r.Check(t)
}

// A program sends its XSCHED SET at each start, also to a stream with a fence.
func TestEarlierScheduleGetsItsZone(t *testing.T) {
	unnamed, old, current := vancouver(t)
	r := statetest.NewRig(t)
	r.NowMS = january(15, 16, 30)
	setTimes(r, "s", "report", unnamed)
	if reply := r.Do("XFENCE s 5"); reply.IsErr() {
		t.Fatal(reply)
	}
	for _, times := range []string{old, current, old} {
		if reply := setTimes(r, "s", "report", times); reply.IsErr() {
			t.Error(reply)
		}
	}
	wantDue(t, r, "a fenced stream", january(15, 16, 0))
	if reply := setTimes(r, "s", "report", nineOClock(t, "Other", "2026d", "Asia/Tokyo")); !reply.IsErr() {
		t.Error("another zone has passed the fence")
	}
}

func TestOutdatedFindsEachScheduleOnce(t *testing.T) {
	unnamed, old, current := vancouver(t)
	r := statetest.NewRig(t)
	r.NowMS = january(15, 12, 0)
	var want []string
	for i := range 700 {
		setTimes(r, "a", strconv.Itoa(i), old)
		for _, key := range []string{"a", "b", "s"} {
			want = append(want, fmt.Sprintf("%s %d V", key, i))
		}
	}
	r.Do("COPY a b")
	r.Restore(r.Do("DUMP a").Str)
	setTimes(r, "c", "unnamed", unnamed)
	setTimes(r, "c", "current", current)
	r.Do("XSCHED SET c period EVERY 1h * f v")
	setTimes(r, "mirrored", "report", old)
	r.Do("_MIRROR m following mirrored host:1 c")

	found, pages := outdated(r, "2026d")
	slices.Sort(found)
	slices.Sort(want)
	if !slices.Equal(found, want) || pages != 2 {
		t.Errorf("%d schedules in %d pages, want %d in 2", len(found), pages, len(want))
	}
	if found, _ := outdated(r, "2025c"); len(found) > 0 {
		t.Errorf("%d schedules are older than their own rules", len(found))
	}
	if reply := rezone(r, "mirrored", "report", current); !reply.IsErr() {
		t.Errorf("the copy of a mirror is corrected: %v", reply)
	}
}

// Release 1.2 cannot read times that name their zone.
func TestZonesAreNamedFromTheirLevelOn(t *testing.T) {
	_, old, _ := vancouver(t)
	older, newer := statetest.NewRig(t), statetest.NewRig(t)
	older.State.SetLevel(level.Six)
	setTimes(newer, "a", "report", old)
	setTimes(older, "s", "report", old)
	older.Restore(newer.Do("DUMP a").Str)
	older.WantShown("EXISTS s", ":0")

	value, err := rdb.Decode(newer.Do("DUMP a").Str, rdb.Budget{Left: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	payload := value.Stream
	named := payload.Scheduled[0].Record
	protocol.DropZoneNames(payload)
	older.Restore(rdb.EncodeStream(payload))
	older.WantShown("XSCHED LIST s", newer.Show("XSCHED LIST a"))
	if !protocol.SameSchedule(payload.Scheduled[0].Record, named) || protocol.SameSchedule(nil, named) {
		t.Error("a schedule must equal itself without the name of its zone, and differ from none")
	}
}
