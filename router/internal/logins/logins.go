package logins

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Bounds of the log-ins with wrong passwords. The first 20 from an address have no effect.
// Further ones count as a debt of 100 ms each, and every attempt from that address waits until
// the debt is over, but for 1 s at most: a client that knows its password gets in, even if
// somebody guesses behind the same address.
const (
	failureDebt   = 100 * time.Millisecond
	freeDebt      = 20 * failureDebt
	maxLoginWait  = time.Second
	maxLoginDebts = 10_000 // addresses; others share one debt
)

// Debts remembers from where wrong passwords came.
type Debts struct {
	mu sync.Mutex
	// debts has the time at which the debt of an address is over.
	debts map[netip.Prefix]time.Time
}

// key returns the key of an address in debts. l.mu is held.
func (l *Debts) key(from netip.Prefix) netip.Prefix {
	if _, ok := l.debts[from]; !ok && len(l.debts) >= maxLoginDebts {
		return netip.Prefix{}
	}
	return from
}

// Wait returns how long an attempt from an address has to wait.
func (l *Debts) Wait(from netip.Prefix, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(max(l.debts[l.key(from)].Sub(now.Add(freeDebt)), 0), maxLoginWait)
}

// Failed notes a wrong password.
func (l *Debts) Failed(from netip.Prefix, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.debts == nil {
		l.debts = make(map[netip.Prefix]time.Time)
	}
	over := l.debts[l.key(from)]
	if over.Before(now) {
		over = now
	}
	l.debts[l.key(from)] = now.Add(min(over.Add(failureDebt).Sub(now), freeDebt+maxLoginWait))
}

// Forget drops the debts that are over.
func (l *Debts) Forget(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for from, over := range l.debts {
		if over.Before(now) {
			delete(l.debts, from)
		}
	}
}

// Debtors returns the addresses that have a debt.
func (l *Debts) Debtors() []netip.Prefix {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.debts))
}
