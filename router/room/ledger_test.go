package room

import (
	"strings"
	"testing"
	"time"

	"millrace/internal/format/database"
	"millrace/internal/format/growth"
)

const reserve = 128 << 20

var start = time.Unix(1e9, 0)

func diskWith(freeBytes uint64) Disk { return Disk{FreeBytes: freeBytes, ReserveBytes: reserve} }

// ledgerAt returns a ledger whose disk has just reached a stage.
func ledgerAt(stage Stage) *Ledger {
	l := new(Ledger)
	l.Measure(start, diskWith(stage.Below(reserve)-1))
	return l
}

// passes reports whether a call may run as it is.
func (l *Ledger) passes(p Profile, lane uint32, stage Stage) bool {
	v := l.Judge(p, lane, stage).Verdict
	return v == Pass || v == Share
}

// writes runs a call that has this report if its limit allows it, and reports whether that is so.
func (l *Ledger) writes(p Profile, lane uint32, stage Stage, report growth.Report) bool {
	r := l.Judge(p, lane, stage)
	if r.Verdict == Refuse {
		return false
	}
	done := r.Limit.Allows(report)
	if !done {
		report = growth.Report{}
	}
	l.Settle(&r, report)
	return done
}

// left returns the disk as the calls since the last Measure have left it.
func (l *Ledger) left() Disk { return diskWith(l.disk.FreeBytes - l.chargedBytes) }

func TestHandOverTime(t *testing.T) {
	l, keep := ledgerAt(Low), profile("ZADD retry 1 job")
	passesAfter := func(d time.Duration) bool {
		l.Measure(start.Add(d), diskWith(reserve-1))
		return l.passes(keep, 1, Low)
	}
	if l.Took(0, 10); passesAfter(0) {
		t.Error("a take in database 0 counts for the others")
	}
	if l.Took(1, 10); !passesAfter(0) || !passesAfter(HandOverTime-time.Second) || passesAfter(HandOverTime) || l.Takes() != (Takes{}) {
		t.Error("the hand-over does not last for HandOverTime")
	}
	if l.SetElsewhere(Takes{Numbered: true}); !passesAfter(HandOverTime) || l.Takes().Numbered {
		t.Error("the take of another node does not count, or is passed on as one's own")
	}
	l.SetElsewhere(Takes{})
	if l.Restarted(); !passesAfter(2*HandOverTime) || !passesAfter(2*HandOverTime+59*time.Second) || passesAfter(2*HandOverTime+time.Minute) {
		t.Error("a restart does not leave a minute")
	}
	l.Restarted()
	if l.Measure(start.Add(3*HandOverTime), diskWith(Scarce.Below(reserve)-1)); !passesAfter(4*HandOverTime - time.Second) {
		t.Error("a restart after the end of taking does not leave HandOverTime")
	}
}

func TestCacheOfAnotherDatabaseIsRefused(t *testing.T) {
	l := ledgerAt(Low)
	l.Took(2, 10)
	for lines, want := range map[string]bool{"SETEX page 60 v": false, "SETEX result 60 v; PUBLISH result v": true, "ZADD chord 1 v": true} {
		if got := l.passes(profile(lines), 1, Low); got != want {
			t.Errorf("%s passes: %t", lines, got)
		}
	}
}

// Producers push until they are refused. Beside hundreds of them, a worker can still keep its job, and workers resume afterwards.
func TestFloodLeavesRoomForWorkers(t *testing.T) {
	job := profile("LPUSH q " + strings.Repeat("v", 10_000))
	for _, producers := range []uint32{1, 10, 100, 300} {
		l := ledgerAt(Low)
		l.Took(1, 10_000)
		for passed := true; passed; {
			passed = false
			for lane := range producers {
				passed = l.passes(job, lane, Low) || passed
			}
		}
		left := l.left()
		if producers == 1 && left.FreeBytes < Scarce.Below(reserve) {
			t.Errorf("one producer stops the workers")
		}
		if !l.passes(job, producers, Scarce) {
			t.Errorf("beside %d producers, the worker is refused", producers)
		}
		if l.Measure(start, left); l.Measure(start.Add(CalmTime), left) {
			t.Errorf("%d producers leave %d MiB, with which workers do not resume", producers, left.FreeBytes>>20)
		}
	}
}

// Taking stops as soon as the calls have used up the room for it, and not only at the next measurement.
func TestTakingStopsWithinTheSecond(t *testing.T) {
	l, pop := new(Ledger), profile("RPOP q")
	l.Measure(start, diskWith(Scarce.Below(reserve)+100_000))
	l.Took(1, 10)
	before := l.Judge(pop, 1, Low).Verdict
	if l.Judge(profile("HSET job data "+large), 1, Low); before != Admit || l.Judge(pop, 1, Low).Verdict != Refuse {
		t.Error("the pop is not admitted before the write, and refused after it")
	}
}

// A producer in PHP connects anew for each job.
func TestNewConnectionsLeaveRoom(t *testing.T) {
	l, job := ledgerAt(Scarce), profile("LPUSH q "+strings.Repeat("v", 70_000))
	l.Took(1, 70_000)
	l.Judge(job, 1, Scarce)
	lane := uint32(2)
	for ; l.passes(job, lane, Scarce); lane++ {
	}
	if !l.passes(job, 1, Scarce) || !l.passes(profile("ZADD retry 1 job"), lane+1, Scarce) {
		t.Errorf("after %d connections, a job cannot be kept", lane)
	}
	left := l.left()
	l.Measure(start, left)
	if l.Measure(start.Add(CalmTime), left) || !l.passes(job, lane+2, Scarce) {
		t.Error("workers do not resume, or the flood still bars their new connections")
	}
}

// The jobs of one worker push other jobs and store results until they are refused.
func TestConnectionThatHasFloodedKeepsJobs(t *testing.T) {
	value := strings.Repeat("v", 200_000)
	l, push := ledgerAt(Low), profile("SADD queues q; LPUSH q "+value)
	l.Took(1, 100)
	for l.passes(push, 1, Low) {
	}
	if !l.passes(profile("ZADD retry 1 job"), 1, Low) || !l.passes(profile("SETEX result 60 "+value+"; PUBLISH result 1"), 1, Low) {
		t.Error("a retry or a result is refused while workers take jobs")
	}
	if l.Took(1, len(value)); !l.passes(push, 1, Low) {
		t.Error("the scheduler cannot push the job that it has just taken")
	}
	if l.Judge(push, 1, Low); l.passes(push, 1, Low) || !l.passes(push, 1, Scarce) {
		t.Error("one take lets the flood go on, or the debt outlasts the end of taking")
	}
}

// Short calls store results of 1 MB until they are refused, on one connection or on a new one each.
func TestResultsAreCharged(t *testing.T) {
	for _, lines := range []string{"SUNIONSTORE to all", "DEL k; COPY all to", "_EVAL source 0 context"} {
		for _, lanes := range []uint32{1, 1000} {
			l, stored := ledgerAt(Low), uint32(0)
			l.Took(1, 10)
			for stored < 1000 && l.writes(profile(lines), stored%lanes, Low, growth.Report{Bytes: 1e6}) {
				stored++
			}
			stopsWorkers := l.left().FreeBytes < Scarce.Below(reserve)
			if stored == 0 || lanes == 1 && stopsWorkers || !l.left().CanResume() || !l.passes(profile("SADD retry job"), 0, Low) {
				t.Errorf("%s on %d connections: %d MB were stored, and %d are left", lines, lanes, stored, l.left().FreeBytes/1e6)
			}
		}
	}
}

// No call of a pipeline is charged for its result before all are judged.
func TestLoansStayWithinTheRoom(t *testing.T) {
	l, p := ledgerAt(Low), profile("_EVAL source 0 context")
	l.Took(1, 10)
	room := uint64(l.room(Low))
	var lent growth.Limit
	for lane := range uint32(1000) {
		limit := l.Judge(p, lane, Low).Limit
		lent.Bytes, lent.MoveBytes = lent.Bytes+limit.Bytes-p.ownBytes(), lent.MoveBytes+limit.MoveBytes-p.ownBytes()
	}
	if lent.Bytes > room/4 || lent.MoveBytes > room {
		t.Errorf("%+v are lent of %d bytes", lent, room)
	}
}

// One script of Laravel moves all due jobs, before any job is out.
func TestScriptsDrainAtLow(t *testing.T) {
	l, p := ledgerAt(Low), profile("_EVAL source 0 context")
	if l.writes(p, 1, Low, growth.Report{Bytes: 1e6, Removed: true}) {
		t.Error("a script may write a megabyte, because it has deleted a key")
	}
	if !l.writes(p, 1, Low, growth.Report{Bytes: 40e6, Moved: 40e6}) {
		t.Error("the due jobs cannot be moved")
	}
}

func TestDelayGrows(t *testing.T) {
	l := ledgerAt(Low)
	first := l.Delay(Low)
	if l.Measure(start, diskWith(reserve*3/4)); first.Round(time.Millisecond) != minDelay || l.Delay(Low) != (minDelay+maxDelay)/2 || l.Delay(Scarce) != maxDelay {
		t.Errorf("the delays are %v, %v and %v", first, l.Delay(Low), l.Delay(Scarce))
	}
}

// Celery notes each job that it takes, on a connection that takes none. The disk gets the room back when the job ends.
func TestTakesPayForKeeps(t *testing.T) {
	l, keep := ledgerAt(Scarce), profile("HSET unacked tag "+strings.Repeat("v", 5<<20))
	for i := range 100 {
		l.Measure(start.Add(time.Duration(i)*time.Millisecond), diskWith(reserve/2-1))
		if l.Took(1, 5<<20); !l.passes(keep, 1, Scarce) {
			t.Fatalf("job %d is refused", i)
		}
	}
}

func TestProducersAreSlowed(t *testing.T) {
	added, moved := growth.Report{Bytes: 9}, growth.Report{Bytes: 9, Removed: true}
	for _, tc := range []struct {
		lines  string
		report growth.Report
		slow   bool
	}{
		{"LPUSH q job", added, true}, {"XADD s * f v", added, true}, {"HSET job f v; RPUSH q id", added, true}, {"SET k v", added, true},
		{"_EVALSHA push 0 context", added, true}, {"COPY a b", added, true},
		{"XADD s MAXLEN 9 * f v", added, false}, {"ZADD z 1 tag; HSET unacked tag job", added, false}, {"ZREM z job; RPUSH q job", moved, false},
		{"_EVALSHA pop 0 context", moved, false}, {"_EVALSHA poll 0 context", growth.Report{}, false},
	} {
		l := ledgerAt(Low)
		l.Took(1, 10)
		if got := l.Settle(new(l.Judge(profile(tc.lines), 1, Low)), tc.report); got != tc.slow {
			t.Errorf("%s is slowed: %t", tc.lines, got)
		}
	}
}

// A user beyond limit:disk, whose disk stays as it is, removes one element beside each result.
func TestSmallRemovalExemptsNoResult(t *testing.T) {
	l, p := ledgerAt(Low), profile("SREM seen x; SUNIONSTORE to all")
	report, stored := growth.Report{Bytes: 1e6, Moved: 500, Removed: true}, 0
	for ; stored < 100 && l.writes(p, 1, Low, report); stored++ {
		l.Measure(start, diskWith(reserve-1))
	}
	if slow := l.Settle(new(l.Judge(p, 2, Low)), report); stored == 0 || stored == 100 || !slow {
		t.Errorf("%d MB were stored; slowed: %t", stored, slow)
	}
}

// Jobs were taken in database 1. Calls are refused while little room is left.
func TestOnlyWaitingProducersHoldWorkers(t *testing.T) {
	for _, tc := range []struct {
		db    database.Number
		lines string
		after time.Duration
		held  bool
	}{
		{1, "LPUSH q ", 0, true}, {1, "LPUSH q ", HandOverTime, true}, {1, "SET k ", 0, true},
		{2, "SET k ", 0, false}, {0, "XADD s * f ", 0, false}, {1, "_XLOAD {p0.0}s draft ", 0, false},
	} {
		l, p, disk := new(Ledger), profile(tc.lines+large), diskWith(reserve/5)
		p.db = tc.db
		l.Took(1, 10)
		l.Measure(start, disk)
		l.Measure(start.Add(tc.after), diskWith(reserve/8))
		for range 100 {
			l.Judge(p, 1, Exhausted)
		}
		if held := l.Measure(start.Add(tc.after+CalmTime), disk); held != tc.held {
			t.Errorf("%s in database %d after %v: held is %t", tc.lines, tc.db, tc.after, held)
		}
	}
}

// Laravel's pop stores its job twice.
func TestManyWorkersMoveTheirJobs(t *testing.T) {
	l, p := new(Ledger), profile("_EVALSHA pop 0 context")
	l.Measure(start, Disk{FreeBytes: 1500 << 20, ReserveBytes: 2 << 30})
	for lane := range uint32(500) {
		if limit := l.Judge(p, lane, Low).Limit; !limit.Allows(growth.Report{Bytes: 140_000, Moved: 140_000}) {
			t.Fatalf("worker %d has the limit %+v", lane, limit)
		}
	}
}

func TestLimitedUserLeavesTheSharesOfALaterHold(t *testing.T) {
	job := profile("LPUSH q " + large)
	limited := job
	limited.UserOnly = true
	l := new(Ledger)
	l.Took(1, 10)
	for lane := range uint32(1000) {
		l.Measure(start, diskWith(10*reserve))
		l.Judge(limited, lane, Scarce)
	}
	if l.passes(limited, 1000, Scarce) {
		t.Error("the user's new connections have no bound")
	}
	if l.Measure(start, diskWith(reserve/2-1)); !l.passes(job, 1001, Scarce) {
		t.Error("another user cannot keep its job")
	}
}
