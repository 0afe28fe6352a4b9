package room

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"millrace/internal/format/database"
)

const reserve = 128 << 20

var start = time.Unix(1e9, 0)

// profile returns the profile of a call in database 1, whose commands are separated by semicolons.
func profile(lines string) *Profile {
	var cmds [][][]byte
	for line := range strings.SplitSeq(lines, ";") {
		cmds = append(cmds, database.Number(1).Wrap(bytes.Fields([]byte(line))))
	}
	return new(ProfileOf(cmds))
}

// ledgerAt returns a ledger whose disk has just reached a stage.
func ledgerAt(stage Stage) *Ledger {
	l := new(Ledger)
	l.Measure(start, stage.Below(reserve)-1, reserve)
	return l
}

func TestVerdicts(t *testing.T) {
	large := strings.Repeat("v", 100_000)
	// The letters are the verdicts at Low, Scarce and Exhausted: first without a take, and then after one.
	for lines, want := range map[string]string{
		"LPUSH q job":                           "SSS PPS",
		"ZADD retry 1 " + large:                 "SSS PPS",
		"XADD s * f v":                          "SSS PPS",
		"SET k v":                               "SSS PPS",
		"HSET job data " + large:                "SSS PPS",
		"SADD queues q; LPUSH q job":            "SSS PPS",
		"HSET worker state idle":                "PSS PPS",
		"SET lock me NX PX 100":                 "PSS PPS",
		"ZADD delayed NX 1 " + large:            "PSS PPS",
		"GET tries; DEL lock; ZADD retry 1 job": "PPS PPS",
		"ZADD leases XX 1 job":                  "PSS PPS",
		"ZREM due job; RPUSH q job":             "PPR PPR",
		"RPOP q":                                "SRR SRR",
		"_POP 0123456789abcdef BRPOP q 0":       "SRR SRR",
		"LMOVE q active LEFT LEFT":              "SRR SRR",
		"LRANGE q 0 9; LTRIM q 10 -1":           "SRR SRR",
		"XREADGROUP GROUP g c STREAMS s >":      "SRR SRR",
		"ZREM due job":                          "SSR SSR",
		"DEL q":                                 "SSS SSS",
		"LLEN q; DEL q":                         "SSS SSS",
		"LTRIM q 10 -1":                         "SSS SSS",
		"ZREMRANGEBYSCORE dead 0 9":             "SSS SSS",
		"XGROUP CREATE s g 0 MKSTREAM":          "SSS SSS",
		"_EVAL source 0 context":                "SSS PPS",
		"_EVAL source 0 " + large + " context":  "SSR PPR",
		"_XLOAD {p0.0}s draft " + large:         "SSS SSS",
	} {
		got := ""
		for _, taken := range []bool{false, true} {
			for stage := Low; stage <= Exhausted; stage++ {
				l := ledgerAt(stage)
				if taken {
					l.Took(1, 10)
				}
				got += string("SPR"[l.Judge(profile(lines), 1, stage)])
			}
			got += " "
		}
		if got != want+" " {
			t.Errorf("%.40s: %swant %s", lines, got, want)
		}
	}
}

func TestHandOverTime(t *testing.T) {
	l, keep := ledgerAt(Low), profile("ZADD retry 1 job")
	passesAfter := func(d time.Duration) bool {
		l.Measure(start.Add(d), reserve-1, reserve)
		return l.Judge(keep, 1, Low) == Pass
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
	if l.Measure(start.Add(3*HandOverTime), Scarce.Below(reserve)-1, reserve); !passesAfter(4*HandOverTime - time.Second) {
		t.Error("a restart after the end of taking does not leave HandOverTime")
	}
}

func TestCacheOfAnotherDatabaseIsRefused(t *testing.T) {
	l := ledgerAt(Low)
	l.Took(2, 10)
	for lines, want := range map[string]Verdict{"SETEX page 60 v": Strict, "SETEX result 60 v; PUBLISH result v": Pass, "ZADD chord 1 v": Pass} {
		if got := l.Judge(profile(lines), 1, Low); got != want {
			t.Errorf("%s: verdict %d, want %d", lines, got, want)
		}
	}
}

// Producers push until they are refused. However many they are, a worker can still keep its job.
func TestFloodLeavesRoomForWorkers(t *testing.T) {
	job := profile("LPUSH q " + strings.Repeat("v", 70_000))
	for _, producers := range []uint32{1, 10, 100} {
		l := ledgerAt(Low)
		l.Took(1, 70_000)
		for passed := true; passed; {
			passed = false
			for lane := range producers {
				passed = l.Judge(job, lane, Low) == Pass || passed
			}
		}
		if l.freeBytes < Exhausted.Below(reserve) || producers == 1 && l.freeBytes < Scarce.Below(reserve) {
			t.Errorf("%d producers leave %d MiB", producers, l.freeBytes>>20)
		}
		if l.Judge(job, producers, Scarce) != Pass {
			t.Errorf("beside %d producers, the worker is refused", producers)
		}
	}
}

// A producer in PHP connects anew for each job.
func TestNewConnectionsLeaveRoom(t *testing.T) {
	l, job := ledgerAt(Scarce), profile("LPUSH q "+strings.Repeat("v", 70_000))
	l.Took(1, 70_000)
	l.Judge(job, 1, Scarce)
	lane := uint32(2)
	for ; l.Judge(job, lane, Scarce) == Pass; lane++ {
	}
	if l.Judge(job, 1, Scarce) != Pass || l.Judge(profile("ZADD retry 1 job"), lane+1, Scarce) != Pass {
		t.Errorf("after %d connections, a job cannot be kept", lane)
	}
}

// The jobs of one worker push other jobs and store results until they are refused.
func TestConnectionThatHasFloodedKeepsJobs(t *testing.T) {
	value := strings.Repeat("v", 200_000)
	l, push := ledgerAt(Low), profile("SADD queues q; LPUSH q "+value)
	l.Took(1, 100)
	for l.Judge(push, 1, Low) == Pass || l.Judge(profile("SET result "+value), 1, Low) == Pass {
	}
	if l.Judge(profile("ZADD retry 1 job"), 1, Low) != Pass || l.Judge(profile("SETEX result 60 "+value+"; PUBLISH result 1"), 1, Low) != Pass {
		t.Error("a retry or a result is refused while workers take jobs")
	}
	if l.Took(1, len(value)); l.Judge(push, 1, Low) != Pass {
		t.Error("the scheduler cannot push the job that it has just taken")
	}
	if l.Judge(push, 1, Low); l.Judge(push, 1, Low) == Pass || l.Judge(push, 1, Scarce) != Pass {
		t.Error("one take lets the flood go on, or the debt outlasts the end of taking")
	}
}

func TestDelayGrows(t *testing.T) {
	l := ledgerAt(Low)
	first := l.Delay(Low)
	if l.Measure(start, reserve*3/4, reserve); first.Round(time.Millisecond) != minDelay || l.Delay(Low) != (minDelay+maxDelay)/2 || l.Delay(Scarce) != maxDelay {
		t.Errorf("the delays are %v, %v and %v", first, l.Delay(Low), l.Delay(Scarce))
	}
}

// Celery notes each job that it takes, on a connection that takes none. The disk gets the room back when the job ends.
func TestTakesPayForKeeps(t *testing.T) {
	l, keep := ledgerAt(Low), profile("HSET unacked tag "+strings.Repeat("v", 5<<20))
	for i := range 100 {
		l.Measure(start.Add(time.Duration(i)*time.Second), reserve-1, reserve)
		if l.Took(1, 5<<20); l.Judge(keep, 1, Low) != Pass {
			t.Fatalf("job %d is refused", i)
		}
	}
}

func TestProducers(t *testing.T) {
	l := ledgerAt(Low)
	l.Judge(profile("SET k v"), 1, Low)
	l.ScriptRan([]byte("push"), true)
	l.ScriptRan([]byte("pop"), false)
	for lines, want := range map[string]bool{
		"LPUSH q job": true, "XADD s * f v": true, "HSET job f v; RPUSH q id": true, "_EVALSHA push 0 context": true,
		"XADD s MAXLEN 9 * f v": false, "ZADD z 1 tag; HSET unacked tag job": false, "ZREM z job; RPUSH q job": false, "_EVALSHA pop 0 context": false,
	} {
		if got := l.Slows(profile(lines)); got != want {
			t.Errorf("%s is slowed: %t", lines, got)
		}
	}
}
