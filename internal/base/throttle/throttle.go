// Package throttle lets work wait so that, on average, it does not exceed a number of bytes per second.
//
// Work is paid for after it has begun, because the size of a reply is not known before. For example, at
// 1 MiB/s a reply of 3 MiB is made at once, and the next one three seconds later.
// golang.org/x/time/rate does not fit: it refuses work above its burst, and a new rate does not reach its waiters.
package throttle

import (
	"sync"
	"sync/atomic"
	"time"
)

// longestSleep is how soon waiters notice a new rate.
const longestSleep = 100 * time.Millisecond

// Throttle is a debt of bytes that shrinks at a rate. Its methods may be called from any goroutine.
type Throttle struct {
	rate   *atomic.Int64
	turn   chan struct{} // of one; full while the first waiter sleeps
	waited atomic.Int64  // nanoseconds

	mu   sync.Mutex
	debt float64 // bytes
	at   time.Time
}

// New returns a Throttle without debt. rate has the bytes per second, and may change at any time. While it is zero, nobody waits.
func New(rate *atomic.Int64) *Throttle {
	return &Throttle{rate: rate, turn: make(chan struct{}, 1)}
}

// On reports whether there is a rate.
func (t *Throttle) On() bool { return t.rate.Load() > 0 }

// Add adds bytes to the debt, and returns how long it takes until all is paid. Add(0) only asks.
func (t *Throttle) Add(bytes int) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate, now := float64(t.rate.Load()), time.Now()
	if rate <= 0 {
		t.debt = 0
		return 0
	}
	t.debt = max(t.debt-rate*now.Sub(t.at).Seconds(), 0) + float64(bytes)
	t.at = now
	return time.Duration(t.debt / rate * float64(time.Second))
}

// Pass waits until there is no debt, and then adds bytes to it. Callers pass in the order of their arrival.
// Once cancel is closed, Pass returns and adds nothing.
func (t *Throttle) Pass(bytes int, cancel <-chan struct{}) {
	defer func(began time.Time) { t.waited.Add(int64(time.Since(began))) }(time.Now())
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-cancel:
		return
	}
	for left := t.Add(0); left > 0; left = t.Add(0) {
		select {
		case <-time.After(min(left, longestSleep)):
		case <-cancel:
			return
		}
	}
	t.Add(bytes)
}

// Waited returns the time that all calls of Pass have taken, as far as they have returned.
func (t *Throttle) Waited() time.Duration { return time.Duration(t.waited.Load()) }
