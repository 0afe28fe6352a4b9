package room

import (
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/database"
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
	// smallScript bounds a call of a script that may enter the log although it will probably be undone there.
	smallScript = 16 << 10
	// maxRemembered bounds the accounts of a Ledger, and its scripts. At that number it forgets them all.
	maxRemembered = 1 << 16
	// forgetAfter is the time without a verdict after which the disks have room again, so that the accounts are void.
	forgetAfter = time.Minute
)

// A Verdict is the decision about a call.
type Verdict uint8

// The verdicts.
const (
	// Strict lets the call in only as far as it needs no room.
	Strict Verdict = iota
	// Pass lets the call in, although it needs room.
	Pass
	// Refuse keeps the call out of the log.
	Refuse
)

// Takes says where jobs were taken within HandOverTime. The numbered databases count as one, because Celery takes a job from one
// database and notes its result, which starts the next job, in another.
type Takes struct{ Zero, Numbered bool }

// A Ledger remembers the takes that the replicas of a node have applied, and what each connection has written while room was
// lacking. It implements keyspace.TakeObserver. The zero value is ready, and any goroutine may use it.
type Ledger struct {
	takes  [database.Count]tally
	active atomic.Bool // whether it has given a verdict within forgetAfter

	mu           sync.Mutex // guards the fields below
	elsewhere    Takes      // of the other nodes
	restarted    bool       // until the first Measure after Restarted
	assumed      time.Time  // until then, jobs of numbered databases from before the start may be on their way; zero: none
	freeBytes    uint64     // at the last Measure, less what has passed since
	reserveBytes uint64
	judged       time.Time // the last Measure that followed a verdict
	hasJudged    bool      // since the last Measure
	allowances   allowances
	onlyAdds     map[uint32]bool // whether the last run of a script has only added, by the checksum of its source or SHA-1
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

// ScriptRan implements keyspace.TakeObserver.
func (l *Ledger) ScriptRan(script []byte, onlyAdded bool) {
	if !l.active.Load() {
		return
	}
	sum := crc32.ChecksumIEEE(script)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.onlyAdds == nil || len(l.onlyAdds) >= maxRemembered {
		l.onlyAdds = make(map[uint32]bool)
	}
	l.onlyAdds[sum] = onlyAdded
}

// Restarted tells l that its node has started with old data. Workers may hold jobs from before, of which l knows nothing.
// They get a minute to hand these over, and the next take gives them HandOverTime. They get that at once if taking has stopped.
func (l *Ledger) Restarted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restarted = true
}

// Measure gives l the time and the state of the disk. It is called about once a second.
func (l *Ledger) Measure(now time.Time, freeBytes, reserveBytes uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.freeBytes, l.reserveBytes = freeBytes, reserveBytes
	switch {
	case l.restarted && freeBytes < Scarce.Below(reserveBytes):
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
		l.allowances, l.onlyAdds = allowances{}, nil
		l.active.Store(false)
	}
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

// Judge decides about a write of the connection lane, at a stage from Low on.
func (l *Ledger) Judge(p *Profile, lane uint32, stage Stage) Verdict {
	switch {
	case stage >= Scarce && (p.takes || p.delivers), stage == Exhausted && p.claims:
		return Refuse
	case p.internal, p.group == "":
		return Strict
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasJudged = true
	l.active.Store(true)
	hasScript := len(p.scripts) > 0
	mayKeep, largeScript := l.mayKeepJob(p), hasScript && p.bytes > smallScript
	wanted := mayKeep || p.removes && !hasScript || stage == Low && p.bookkeeping
	// While workers take jobs, a refusal would lose one job after the other. So only the writes of which floods consist are limited then.
	limited := stage > Low || !mayKeep || p.pushes || p.caches || hasScript
	charged := (wanted || largeScript) && l.charge(p, lane, stage, limited)
	switch {
	case wanted && charged:
		return Pass
	case largeScript && !charged:
		return Refuse
	}
	return Strict
}

// mayKeepJob reports whether a job may be on its way that a call could keep. A cache keeps no job of another database. l.mu is held.
func (l *Ledger) mayKeepJob(p *Profile) bool {
	if p.caches && p.db != 0 {
		return l.takes[p.db].open() || !l.assumed.IsZero()
	}
	_, open := l.takesFor(p.db)
	return open || p.db == 0 && l.elsewhere.Zero || p.db != 0 && l.elsewhere.Numbered
}

// free returns the free bytes at a stage. They may be fewer than this node has, because the stage may be that of other disks. l.mu is held.
func (l *Ledger) free(stage Stage) int64 { return int64(min(l.freeBytes, stage.Below(l.reserveBytes))) }

// charge reports whether there is room for a call, and takes it if so. A limited call also needs an allowance. l.mu is held.
func (l *Ledger) charge(p *Profile, lane uint32, stage Stage, limited bool) bool {
	free, need := l.free(stage), int64(copies*p.bytes)
	share := (free - int64(Exhausted.Below(l.reserveBytes))) / shares
	if share <= 0 || need > free-int64(l.reserveBytes/lastShare) {
		return false
	}
	credit, _ := l.takesFor(p.db)
	if limited && !l.allowances.spend(accountKey{lane, stage, p.group}, int64(p.bytes), credit, share) {
		return false
	}
	l.freeBytes -= uint64(need)
	return true
}

// Slows reports whether the reply to a call that has passed is to wait, because the call has lengthened a queue or filled a cache.
// The streams of database 0 are exempt, because many of them are capped by a policy that the call does not show.
func (l *Ledger) Slows(p *Profile) bool {
	if len(p.scripts) == 0 {
		return p.caches || p.pushes && !p.removes && (p.db != 0 || p.group != "stream")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(p.scripts, func(script []byte) bool { return l.onlyAdds[crc32.ChecksumIEEE(script)] })
}

// Delay returns how long such a reply waits at a stage. It grows as the room for taking shrinks.
func (l *Ledger) Delay(stage Stage) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	used := float64(int64(l.reserveBytes)-l.free(stage)) / float64(max(l.reserveBytes-Scarce.Below(l.reserveBytes), 1))
	return minDelay + time.Duration(min(used, 1)*float64(maxDelay-minDelay))
}
