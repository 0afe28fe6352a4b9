package room

import (
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// HandOverTime is how long after a take its job may still be kept. A job that runs for so long and then fails is put back.
	HandOverTime = time.Hour
	// Delay is how long the reply to a producer waits. It lies far below the timeouts of clients.
	Delay = 100 * time.Millisecond

	// copies is how often the disk holds what a call writes: in the log and in the state.
	copies = 2
	// A connection may write 1/connectionShare of the room that is left above the stage Exhausted. So that room shrinks with each
	// connection that floods it, and some always remains for the others.
	connectionShare = 8
	// For each take, every connection may write creditFactor times its bytes and creditBytes more: a job is wrapped when it is
	// kept, and gains an error with its stack when it fails.
	creditFactor = 2
	creditBytes  = 4 << 10
	// lastShare is the part of the reserve that no write may take, so that deletions still have room in the log.
	lastShare = 32

	// maxBookkeeping bounds a call that counts as bookkeeping.
	maxBookkeeping = 4 << 10
	// smallScript bounds a call of a script that may enter the log although it will probably be undone there.
	smallScript = 16 << 10
	// maxRemembered bounds the connections of a Ledger, and its scripts. At that number it forgets them all.
	maxRemembered = 1 << 16
	// forgetAfter is the time without a verdict after which the disks have room again, so that the debts are void.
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
	zero, numbered tally
	active         atomic.Bool // whether it has given a verdict within forgetAfter

	mu           sync.Mutex // guards the fields below
	elsewhere    Takes      // of the other nodes
	freeBytes    uint64     // at the last Measure, less what has passed since
	reserveBytes uint64
	judged       time.Time       // the last Measure that followed a verdict
	hasJudged    bool            // since the last Measure
	debts        map[uint32]debt // by call.Call.Lane
	onlyAdds     map[uint32]bool // whether the last run of a script has only added, by the checksum of its source or SHA-1
}

// tally counts the takes of database 0, or those of the other databases.
type tally struct {
	credit atomic.Int64 // bytes that all takes so far allow a connection to write

	// Guarded by Ledger.mu.
	seen  int64     // credit at the last Measure
	until time.Time // the end of the hand-over of the takes that Measure has seen
}

// open reports whether a job may be on its way. It includes the takes since the last Measure.
func (t *tally) open() bool { return t.credit.Load() != t.seen || !t.until.IsZero() }

// debt is what a connection has written beyond its credit.
type debt struct {
	bytes  int64  // negative: credit that it has not used
	credit int64  // tally.credit when bytes was computed
	barred uint32 // the Profile.target of the first call that was refused beyond the share; zero: none
}

func (l *Ledger) tallyOf(numbered bool) *tally {
	if numbered {
		return &l.numbered
	}
	return &l.zero
}

// Took implements keyspace.TakeObserver.
func (l *Ledger) Took(numbered bool, bytes int) {
	l.tallyOf(numbered).credit.Add(int64(creditFactor*bytes + creditBytes))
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

// Restarted tells l that its node has just started with old data. Workers may hold jobs from before, of which l knows nothing.
// They get a minute to hand these over, and each new take gives them HandOverTime again.
func (l *Ledger) Restarted(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.numbered.until = now.Add(time.Minute)
}

// Measure gives l the time and the state of the disk. It is called about once a second.
func (l *Ledger) Measure(now time.Time, freeBytes, reserveBytes uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.freeBytes, l.reserveBytes = freeBytes, reserveBytes
	for _, t := range []*tally{&l.zero, &l.numbered} {
		if credit := t.credit.Load(); credit != t.seen {
			t.seen, t.until = credit, now.Add(HandOverTime)
		} else if !now.Before(t.until) {
			t.until = time.Time{}
		}
	}
	if l.hasJudged {
		l.judged, l.hasJudged = now, false
	} else if now.Sub(l.judged) >= forgetAfter {
		l.debts, l.onlyAdds = nil, nil
		l.active.Store(false)
	}
}

// Takes returns what this node has seen, for the other nodes.
func (l *Ledger) Takes() Takes {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Takes{Zero: l.zero.open(), Numbered: l.numbered.open()}
}

// SetElsewhere tells l what the other nodes have seen.
func (l *Ledger) SetElsewhere(t Takes) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.elsewhere = t
}

// Judge decides about a write of the connection lane, at a stage from Low on.
func (l *Ledger) Judge(p *Profile, lane uint32, stage Stage) Verdict {
	hasScript := len(p.scripts) > 0
	switch {
	case stage >= Scarce && (p.takes || p.delivers), stage == Exhausted && p.claims:
		return Refuse
	case p.internal, !p.grows && !hasScript:
		return Strict
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasJudged = true
	l.active.Store(true)
	handsOver := l.tallyOf(p.numbered).open() || p.numbered && l.elsewhere.Numbered || !p.numbered && l.elsewhere.Zero
	moves := p.removes && !hasScript
	bookkeeping := stage == Low && !p.data && !hasScript && p.bytes <= maxBookkeeping
	switch {
	case handsOver || moves || bookkeeping:
		if l.charge(p, lane, stage) {
			return Pass
		}
	case hasScript && p.bytes > smallScript && l.charge(p, lane, stage):
		return Strict
	}
	if hasScript && p.bytes > smallScript {
		return Refuse
	}
	return Strict
}

// charge adds a call to the debt of its connection, or reports that there is no room for it. Only the earlier debt must be
// within the connection's share, so that one job of any size can be kept as long as it fits. l.mu is held.
//
// The key that has been refused stays so, but the connection has a second share for other keys. For example, a job of Sidekiq
// pushes further jobs until it gets NOSPACE. It then fails, and its own retry is stored over the same connection.
func (l *Ledger) charge(p *Profile, lane uint32, stage Stage) bool {
	free := int64(min(l.freeBytes, stage.Below(l.reserveBytes))) // the fullest disks may be those of other nodes
	share := (free - int64(Exhausted.Below(l.reserveBytes))) / connectionShare
	need := int64(copies * p.bytes)
	credit, d := l.tallyOf(p.numbered).credit.Load(), l.debts[lane]
	d.bytes, d.credit = max(d.bytes-max(credit-d.credit, 0), -share), credit
	if d.bytes <= share {
		d.barred = 0
	} else if d.barred == 0 {
		d.barred = p.target
	}
	withinShare := d.bytes <= share || d.bytes <= 2*share && p.target != d.barred
	fits := share > 0 && withinShare && need <= free-int64(l.reserveBytes/lastShare)
	if fits {
		d.bytes += int64(p.bytes)
		l.freeBytes -= uint64(need)
	}
	if l.debts == nil || len(l.debts) >= maxRemembered {
		l.debts = make(map[uint32]debt)
	}
	l.debts[lane] = d
	return fits
}

// Produces reports whether a call that has just run is that of a producer: it has lengthened a queue, and removed nothing.
func (l *Ledger) Produces(p *Profile) bool {
	if len(p.scripts) == 0 {
		return p.pushes && !p.removes
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(p.scripts, func(script []byte) bool { return l.onlyAdds[crc32.ChecksumIEEE(script)] })
}
