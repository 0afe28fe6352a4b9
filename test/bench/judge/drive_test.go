package main

import (
	"testing"
	"testing/synctest"
	"time"
)

// Ten lanes make 1,000 steps a second each. The last step of one of them takes a second, which must not count against the others.
func TestSlowLastBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const turn = 2 * time.Second
		began, lanes := time.Now(), make([]lane, 10)
		for i := range lanes {
			lanes[i].step = func() (int, error) {
				time.Sleep(time.Millisecond)
				if i == 0 && time.Since(began) >= turn {
					time.Sleep(time.Second)
				}
				return 1, nil
			}
		}
		got, err := drive(t.Context(), nil, lanes, turn)
		if err != nil || got.Value < 9500 || got.Value > 9700 {
			t.Errorf("%.0f steps a second, %v; want 9,000 from nine lanes and 630 from the slow one", got.Value, err)
		}
	})
}
