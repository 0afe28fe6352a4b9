package score

import (
	"math"
	"testing"
)

func TestTimeMS(t *testing.T) {
	const ms = 1_800_000_000_250
	for score, want := range map[float64]int64{
		1_800_000_000.25: ms, ms: ms, ms * 1e3: ms, ms<<12 + 77: ms, 1.8e18: 1.8e12,
		0: 0, 17: 0, -ms: 0, 1<<32 + 5: 0, math.Inf(1): 0,
	} {
		if got := TimeMS(score); got != want {
			t.Errorf("TimeMS(%v) = %d, want %d", score, got, want)
		}
	}
}
