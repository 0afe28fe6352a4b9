package keyed

import (
	"time"

	"millrace/test/chaos/check"
)

const (
	// rightSlack is how far a time to live may be off while clocks are right. A shard's clock may be 2 s from its voters' at each end.
	rightSlack = 5 * time.Second
	// wrongSlack replaces it otherwise. Clocks jump by an hour at most, in both directions.
	wrongSlack = 3 * time.Hour
	// clockGap is the longest time between two looks at the clocks in which no fault can hide: each one counts for at least 7 s.
	clockGap = 6 * time.Second
)

// Lock checks a string that is only written by SET NX GET with one time to live (V2, V4). One client uses it, and each SET has a
// value of its own. A value must stay until its time is nearly over, and must be gone soon after that.
type Lock struct {
	key      Key
	ttl      time.Duration
	problems *check.Problems
	tally    *Tally

	bids       []bid         // by number
	holder     int           // the bid that the key was last known to have; -1: none
	lastSent   time.Duration // of the last call with a reply
	rightSince time.Duration // the clocks have been right since then
}

// bid is one SET. If it wins, its time to live begins between sent and seen.
type bid struct {
	sent, seen time.Duration // seen is zero until a reply shows that it has won
	lost       bool          // it was refused, or has found another value
}

// Look is a reply that tells the value of a lock.
type Look struct {
	Value          string // empty: the key was missing
	Sent, Answered time.Duration
	Clocks         bool // the clocks were right at a moment between the reply and Answered
}

// NewLock returns the checker of a key that does not exist yet.
func NewLock(key Key, ttl time.Duration, p *check.Problems, tally *Tally) *Lock {
	return &Lock{key: key, ttl: ttl, problems: p, tally: tally, holder: -1}
}

// Begin records that a SET is about to be sent, and returns its value. Refused and Answered are about the latest one.
func (l *Lock) Begin(now time.Duration) string {
	l.bids = append(l.bids, bid{sent: now})
	return l.key.value(len(l.bids) - 1)
}

// Refused records that the SET was certainly not done.
func (l *Lock) Refused() { l.bids[len(l.bids)-1].lost = true }

// Answered checks the reply to the SET, which is the value before it.
func (l *Lock) Answered(look Look) {
	n := len(l.bids) - 1
	l.bids[n].lost = look.Value != ""
	l.Read(look)
	if look.Value == "" {
		l.holder, l.bids[n].seen = n, look.Answered
	}
}

// Read checks the reply to a GET.
func (l *Lock) Read(look Look) {
	if !look.Clocks || look.Answered-l.lastSent > clockGap {
		l.rightSince = look.Answered
	}
	l.lastSent = look.Sent
	if l.holder >= 0 && look.Value != l.key.value(l.holder) {
		l.gone(look)
	}
	if look.Value == "" {
		return
	}
	n, ok := l.key.number(look.Value, len(l.bids), "V2", l.problems)
	if !ok {
		return
	}
	b := &l.bids[n]
	if b.seen == 0 {
		b.seen = look.Answered
	}
	switch age := look.Sent - b.seen; {
	case b.lost:
		l.problems.Add("V2", "%v has %s, whose SET NX was refused or has found another value", l.key, look.Value)
	case age > l.ttl+wrongSlack, look.Sent-max(b.seen, l.rightSince) > l.ttl+rightSlack:
		l.problems.Add("V2", "%v still has %s after at least %v; its time to live is %v", l.key, look.Value, age, l.ttl)
	case l.ttl > wrongSlack:
		l.tally.Add(SawKept, 1)
	}
	l.holder = n
}

// gone checks a reply in which the key no longer has the holder's value.
func (l *Lock) gone(look Look) {
	b := &l.bids[l.holder]
	switch age, slack := look.Answered-b.sent, l.slack(b); {
	case age < l.ttl-slack:
		l.problems.Add("V2", "%v has %q instead of %s after at most %v; its time to live is %v", l.key, look.Value, l.key.value(l.holder), age, l.ttl)
	case slack == rightSlack:
		l.tally.Add(SawExpired, 1)
	}
	l.holder = -1
}

// slack returns how far the time to live of a bid may be off.
func (l *Lock) slack(b *bid) time.Duration {
	if l.rightSince < b.sent {
		return rightSlack
	}
	return wrongSlack
}
