package router

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/format/database"
	"millrace/internal/format/ownerror"
	"millrace/router/dispatch"
	"millrace/router/room"
)

// In a numbered database, a refusal could fall between the take of a job and its keep.
func TestRateOfUserDelaysInNumberedDatabase(t *testing.T) {
	onFakeClock(t, testRateOfUserDelaysInNumberedDatabase)
}

func testRateOfUserDelaysInNumberedDatabase(t *testing.T) {
	g := newRig(t, 1, nil)
	g.dial().want("ACL SETUSER joe on nopass ~* +@all limit:bytes=100000", "+OK")
	joe := g.dialDatabase("1")
	joe.wantAll("AUTH joe x => +OK", "RPUSH jobs "+strings.Repeat("v", 130_000)+" => :1", "LLEN jobs => :1")
	if n := g.r.stats.beyondQuota.Load(); n > 0 {
		t.Errorf("%d refusals", n)
	}
}

func TestStageOfUser(t *testing.T) { onFakeClock(t, testStageOfUser) }

func testStageOfUser(t *testing.T) {
	var used atomic.Int64
	g := newRig(t, 1, func(c *Config) { c.DiskUsed = used.Load })
	g.dial().want("ACL SETUSER joe on nopass ~* +@all limit:disk=70", "+OK")
	r := &Router{access: g.r.access, start: time.Now()}
	q := &request{db: database.Number(1), quota: g.r.access.users().Get("joe").Quota}
	for i, step := range []struct {
		used  int64
		after time.Duration
		want  room.Stage
	}{
		{70, 0, room.Enough}, {71, 0, room.Low}, {86, 0, room.Scarce}, {86, room.HandOverTime / 2, room.Scarce}, {86, room.HandOverTime, room.Exhausted},
		{85, 0, room.Low}, {86, 0, room.Scarce},
	} {
		used.Store(step.used)
		r.start = r.start.Add(-step.after)
		if got := r.userStage(q); got != step.want {
			t.Errorf("step %d: stage %d, want %d", i, got, step.want)
		}
	}
	q.db = 0
	for line, want := range map[string]room.Stage{"_EVAL source 0 context": room.Low, "RPOP q": room.Enough} {
		sent := &dispatch.Job{Owner: &job{req: q}, Cmds: [][][]byte{bytes.Fields([]byte(line))}}
		if got := room.Stage(r.userStageOf(sent)); got != want {
			t.Errorf("%s in database 0: stage %d, want %d", line, got, want)
		}
	}
}

// The router itself refuses these commands, so it must not send the pop before them.
func TestOwnRefusalDiscardsExec(t *testing.T) { onFakeClock(t, testOwnRefusalDiscardsExec) }

func testOwnRefusalDiscardsExec(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dialDatabase("1")
	c.want("RPUSH jobs a", ":1")
	for _, line := range []string{"MOVE jobs 2", "FLUSHALL", "MSET" + strings.Repeat(" k v", 10_001), "XGROUP CREATE s " + strings.Repeat("g", 5000) + " 0"} {
		for _, watch := range []string{"UNWATCH", "WATCH jobs"} {
			c.want(watch, "+OK")
			if got := show(c.transact("LPOP jobs", line)); !strings.HasPrefix(got, "-"+textExecRefused) {
				t.Errorf("%.20s after %s: %s", line, watch, got)
			}
			c.want("LLEN jobs", ":1")
		}
	}
	c.wantAll("SORT jobs => ~unknown command", "FROB => ~unknown command", "GET jobs => ~WRONGTYPE")
	if missing, limit := g.r.stats.refusals[ownerror.Missing].total.Load(), g.r.stats.refusals[ownerror.Limit].total.Load(); missing != 5 || limit != 4 {
		t.Errorf("%d missing commands and %d limits are counted", missing, limit)
	}
}
