package askers

import (
	"maps"
	"sync"
	"time"
)

const (
	// askerTime is how long a program is remembered. A busy cluster client asks each minute.
	askerTime = time.Hour
	// maxAskers bounds the programs that are remembered. A further one takes the place of the one that has not asked for longest.
	maxAskers = 4096
)

// A Set has the programs that have lately asked for the slots. Any goroutine may use it.
type Set struct {
	mu    sync.Mutex
	asked map[string]time.Time
}

// Add notes that a program has asked at a time.
func (a *Set) Add(program string, at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.asked == nil {
		a.asked = make(map[string]time.Time)
	}
	if at.After(a.asked[program]) {
		a.asked[program] = at
	}
	if len(a.asked) <= maxAskers {
		return
	}
	oldest := program
	for other, asked := range a.asked {
		if asked.Before(a.asked[oldest]) {
			oldest = other
		}
	}
	delete(a.asked, oldest)
}

// Has reports whether a program has lately asked.
func (a *Set) Has(program string, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return now.Sub(a.asked[program]) < askerTime
}

// Merge adds the programs that another node knows, and returns all that have lately asked.
func (a *Set) Merge(theirs map[string]time.Time) map[string]time.Time {
	for program, at := range theirs {
		a.Add(program, at)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.asked, func(_ string, at time.Time) bool { return time.Since(at) >= askerTime })
	return maps.Clone(a.asked)
}
