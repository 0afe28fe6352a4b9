package router

import (
	"sync"
	"testing"
	"time"
)

// A gate has one holder at a time, and the fake clock goes on while others wait for it.
func TestGate(t *testing.T) { onFakeClock(t, testGate) }

func testGate(t *testing.T) {
	const users, rounds = 3, 100
	g, began := gate{handover: make(chan struct{}, 1)}, time.Now()
	var wg sync.WaitGroup
	for range users {
		wg.Go(func() {
			for range rounds {
				g.Lock()
				if g.TryLock() {
					t.Error("TryLock took a gate that is held")
				}
				time.Sleep(time.Second)
				g.Unlock()
			}
		})
	}
	wg.Wait()
	if took := time.Since(began); took != users*rounds*time.Second {
		t.Errorf("%d pauses of a second took %v", users*rounds, took)
	}
	if !g.TryLock() {
		t.Error("TryLock did not take a free gate")
	}
}
