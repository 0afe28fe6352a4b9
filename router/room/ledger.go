package room

import (
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/database"
	"millrace/internal/format/growth"
)

const (
	// HandOverTime is how long after a take its job may still be kept. A job that runs for so long and then fails is put back.
	HandOverTime = time.Hour
	// The reply to a producer waits for minDelay where the stage Low begins, and for maxDelay where it ends. Some clients give up after a second.
	minDelay = 100 * time.Millisecond
	maxDelay = 800 * time.Millisecond

	// copies is how often the disk holds what a call writes: in the log and in the state.
	copies = 2
	// lastShare is the part of the reserve that no write may take, so that deletions still have room in the log.
	lastShare = 32
	// evenLoans is about the number of calls at once that get loans of a similar size; see loan.
	evenLoans = 256
	// forgetAfter is the time without a verdict after which the disks have room again, so that the accounts are void.
	forgetAfter = time.Minute
)

// Takes says where jobs were taken within HandOverTime. The numbered databases count as one, because Celery takes a job from one
// database and notes its result, which starts the next job, in another.
type Takes struct{ Zero, Numbered bool }

// A Ledger remembers the takes that the replicas of a node have applied, and what each connection has written while room was
// lacking. It implements keyspace.TakeObserver. The zero value is ready, and any goroutine may use it.
type Ledger struct {
	takes [database.Count]tally

	mu           sync.Mutex // guards the fields below
	elsewhere    Takes      // of the other nodes
	restarted    bool       // until the first Measure after Restarted
	assumed      time.Time  // until then, jobs of numbered databases from before the start may be on their way; zero: none
	disk         Disk       // at the last Measure
	chargedBytes uint64     // since the last Measure
	refusedBytes uint64     // of the refused calls since the last Measure; see waitsForWorkers
	judged       time.Time  // the last Measure that followed a verdict
	hasJudged    bool       // since the last Measure
	loans        int        // the calls with a limit of growth that are not settled
	allowances   allowances
	hold         hold
}

// tally counts the takes of one database.
type tally struct {
	credit atomic.Int64 // bytes for which all takes so far pay

	// Guarded by Ledger.mu.
	seen  int64     // credit at the last Measure
	until time.Time // the end of the hand-over of the takes that Measure has seen
}

// open reports whether a job may be on its way. It includes the takes since the last Measure.
func (t *tally) open() bool { return t.credit.Load() != t.seen || !t.until.IsZero() }

// Took implements keyspace.TakeObserver.
func (l *Ledger) Took(db database.Number, bytes int) {
	l.takes[db].credit.Add(int64(creditFactor*bytes + creditBytes))
}

// takesFor returns the credit of the takes that count for a database, and whether one of their jobs may be on its way. l.mu is held.
func (l *Ledger) takesFor(db database.Number) (credit int64, open bool) {
	if db == 0 {
		return l.takes[0].credit.Load(), l.takes[0].open()
	}
	for i := 1; i < len(l.takes); i++ {
		credit, open = credit+l.takes[i].credit.Load(), open || l.takes[i].open()
	}
	return credit, open || !l.assumed.IsZero()
}

// Restarted tells l that its node has started with old data. Workers may hold jobs from before, of which l knows nothing.
// They get a minute to hand these over, and the next take gives them HandOverTime. They get that at once if taking has stopped.
func (l *Ledger) Restarted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restarted = true
}

// Measure gives l the time and the state of the disk. It is called about once a second, and reports whether
// workers are held, which makes the disk Scarce.
func (l *Ledger) Measure(now time.Time, d Disk) (held bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wasHeld := l.hold.held()
	l.hold.step(now, d, l.refusedBytes)
	held = l.hold.held()
	if wasHeld && !held {
		l.allowances.totals = nil // the jobs that workers take from now on need room of their own
	}
	l.disk, l.chargedBytes, l.refusedBytes = d, 0, 0
	switch {
	case l.restarted && held:
		l.assumed = now.Add(HandOverTime)
	case l.restarted:
		l.assumed = now.Add(time.Minute)
	case !now.Before(l.assumed):
		l.assumed = time.Time{}
	}
	l.restarted = false
	for i := range l.takes {
		t := &l.takes[i]
		if credit := t.credit.Load(); credit != t.seen {
			t.seen, t.until = credit, now.Add(HandOverTime)
		} else if !now.Before(t.until) {
			t.until = time.Time{}
		}
	}
	if l.hasJudged {
		l.judged, l.hasJudged = now, false
	} else if now.Sub(l.judged) >= forgetAfter {
		l.allowances = allowances{}
	}
	return held
}

// Takes returns what this node has seen, for the other nodes.
func (l *Ledger) Takes() (t Takes) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, t.Zero = l.takesFor(0)
	_, t.Numbered = l.takesFor(1)
	return t
}

// SetElsewhere tells l what the other nodes have seen.
func (l *Ledger) SetElsewhere(t Takes) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.elsewhere = t
}

// A Ruling is the verdict about one call, with its terms.
type Ruling struct {
	Verdict Verdict
	// Stage is the one that was asked for, or Scarce if the calls since the last Measure have led there.
	Stage Stage
	// Limit bounds the result of a call that may write more than its arguments. It is zero for any other call.
	Limit growth.Limit

	profile Profile
	account accountKey
}

// Judge decides about a write of the connection lane, at a stage from Low on, and charges its arguments.
// Unless the verdict is Refuse or Admit, the caller must call Settle once the call has ended.
func (l *Ledger) Judge(p Profile, lane uint32, stage Stage) Ruling {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.disk.FreeBytes < l.hold.line(l.disk.ReserveBytes)+l.chargedBytes {
		stage, p.UserOnly = max(stage, Scarce), false
	}
	r := Ruling{Stage: stage, profile: p, account: accountKey{lane, stage, totalKey{p.group, p.UserOnly && stage == Scarce}}}
	kind, bytes, room := p.kind(), int64(p.bytes), l.room(stage)
	standing := l.standing(&r)
	r.Verdict = Decide(Facts{
		Stage: stage, Kind: kind, JobOut: l.jobOut(p.db, kind),
		FitsDisk:  room > 0 && copies*bytes <= l.free(stage)-int64(l.disk.ReserveBytes/lastShare),
		FitsShare: standing.fits(bytes),
	})
	l.hasJudged = l.hasJudged || p.group != ""
	if r.Verdict.charges() {
		l.chargedBytes += uint64(copies * bytes)
	}
	if r.Verdict.takesShare() {
		l.allowances.spend(standing, bytes)
	}
	switch {
	case r.Verdict == Refuse && l.waitsForWorkers(&p):
		l.refusedBytes += uint64(bytes)
	case r.Verdict != Refuse && p.unbounded():
		r.Limit = l.lend(&r, &standing)
	}
	return r
}

// waitsForWorkers reports whether a refused call would use room once workers resume. l.mu is held.
//
// A hold can outlast HandOverTime, so earlier takes show where workers are. That does not go for a cache, because a single GETDEL
// in its database would let it hold the workers for ever.
func (l *Ledger) waitsForWorkers(p *Profile) bool {
	kind := p.kind()
	credit, _ := l.takesFor(p.db)
	hadWorkers := credit > 0 && kind != Cache
	resumed := Facts{Stage: Low, Kind: kind, JobOut: l.jobOut(p.db, kind) || hadWorkers, FitsDisk: true, FitsShare: true}
	return !p.taking.HandsOut && Decide(resumed).charges()
}

// lend returns the limit of a call whose result is not known yet: its own bytes, and a loan from a pool. l.mu is held.
//
// The pool for the bytes that a call moves at Low is all the room, because the disk only drains if that call runs. For example, one
// script of Laravel moves all jobs that are due. The pool for other bytes is two shares, unless the connection has flooded.
func (l *Ledger) lend(r *Ruling, s *standing) growth.Limit {
	var pool int64
	if r.Verdict == Share && !s.flooded() {
		pool = 2 * s.share
	}
	movePool := pool
	if r.Stage == Low {
		movePool = l.room(Low)
	}
	l.loans++
	own := r.profile.ownBytes()
	return growth.Limit{Bytes: own + loan(pool, int64(l.loans)), MoveBytes: own + loan(movePool, int64(l.loans))}
}

// loan returns the part of a pool for the nth of the calls that run at once. However many they are, they stay within the pool.
//
// The first gets half of it. A quarter goes mostly to the next few, for large results. The last quarter is spread over hundreds,
// so that each of many workers can move its job. Of 1,200 MiB, the second call gets 101 MiB, the tenth 6.5 MiB, and the 200th 400 kB.
func loan(pool, n int64) uint64 {
	if n == 1 {
		return uint64(pool / 2)
	}
	steep := pool / 2 / (n * (n + 1))
	even := pool / 4 * evenLoans / ((n + evenLoans) * (n + evenLoans - 1))
	return uint64(steep + even)
}

// Settle charges what a call has written beyond its arguments. report is zero if the call has not run.
// It reports whether the reply is to wait, so that workers are faster than producers.
func (l *Ledger) Settle(r *Ruling, report growth.Report) (slow bool) {
	if !r.profile.unbounded() {
		return r.Verdict != Try && r.profile.produces(report)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loans--
	excess := report.Bytes - min(report.Bytes, uint64(r.profile.bytes))
	l.chargedBytes += excess // the log has only the arguments
	if r.Stage == Low {
		excess -= min(excess, report.Moved) // moves drain the disk, so they are no flood
	}
	if r.Verdict == Share {
		l.allowances.spend(l.standing(r), int64(excess))
	}
	return r.Verdict != Try && r.profile.produces(report)
}

// standing returns the standing of the account of a ruling. l.mu is held.
func (l *Ledger) standing(r *Ruling) standing {
	credit, _ := l.takesFor(r.profile.db)
	return l.allowances.standing(r.account, credit, l.room(r.Stage))
}

// jobOut returns Facts.JobOut for a call in a database. l.mu is held.
func (l *Ledger) jobOut(db database.Number, kind Kind) bool {
	if db == 0 {
		return l.takes[0].open() || l.elsewhere.Zero
	}
	if kind == Cache {
		return l.takes[db].open() || !l.assumed.IsZero()
	}
	_, open := l.takesFor(db)
	return open || l.elsewhere.Numbered
}

// free returns the free bytes at a stage. They may be fewer than this node has, because the stage may be that of other disks. l.mu is held.
func (l *Ledger) free(stage Stage) int64 {
	own := int64(l.disk.FreeBytes) - int64(l.disk.UnflushedBytes) - int64(l.chargedBytes)
	if most := int64(stage.Below(l.disk.ReserveBytes)); own > most {
		return most - int64(l.chargedBytes)
	}
	return own
}

// room returns the part of these bytes that is above the stage Exhausted. l.mu is held.
func (l *Ledger) room(stage Stage) int64 {
	return max(l.free(stage)-int64(Exhausted.Below(l.disk.ReserveBytes)), 0)
}

// Delay returns how long a slowed reply waits at a stage. It grows as the room for taking shrinks.
func (l *Ledger) Delay(stage Stage) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	reserve := l.disk.ReserveBytes
	used := float64(int64(reserve)-l.free(stage)) / float64(max(reserve-Scarce.Below(reserve), 1))
	return minDelay + time.Duration(min(used, 1)*float64(maxDelay-minDelay))
}
