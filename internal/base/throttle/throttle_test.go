package throttle

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Callers come a millisecond after each other at a rate of 1,000 bytes per second.
func TestPass(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		name   string
		bytes  []int
		after  time.Duration // the first caller
		change func(rate *atomic.Int64, cancel []chan struct{})
		want   []time.Duration
	}{
		{name: "each waits for those before it", bytes: []int{3000, 500, 1}, want: []time.Duration{0, 3000 * ms, 3500 * ms}},
		{
			name: "a caller that leaves costs nothing", bytes: []int{1000, 9000, 9000, 1}, after: 500 * ms,
			change: func(_ *atomic.Int64, cancel []chan struct{}) { close(cancel[1]); close(cancel[2]) },
			want:   []time.Duration{0, 500 * ms, 500 * ms, 1000 * ms},
		},
		{
			name: "without a rate all pass", bytes: []int{9000, 9000, 9000}, after: 450 * ms,
			change: func(rate *atomic.Int64, _ []chan struct{}) { rate.Store(0) },
			want:   []time.Duration{0, 501 * ms, 501 * ms},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var rate atomic.Int64
				rate.Store(1000)
				th := New(&rate)
				time.Sleep(time.Hour) // saves nothing up
				began := time.Now()
				cancel := make([]chan struct{}, len(tc.bytes))
				var wg sync.WaitGroup
				for i, bytes := range tc.bytes {
					cancel[i] = make(chan struct{})
					wg.Go(func() {
						th.Pass(bytes, cancel[i])
						if got := time.Since(began).Round(ms); got != tc.want[i] {
							t.Errorf("caller %d returned after %v, want %v", i, got, tc.want[i])
						}
					})
					time.Sleep(ms)
				}
				if tc.change != nil {
					time.Sleep(tc.after - time.Since(began))
					tc.change(&rate, cancel)
				}
				wg.Wait()
			})
		})
	}
}
