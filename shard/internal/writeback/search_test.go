package writeback

import (
	"fmt"
	"testing"
	"time"

	"millrace/state/statetest"
)

// BenchmarkSearch searches a stored list of 100,000 jobs from each end.
func BenchmarkSearch(b *testing.B) {
	r, push := statetest.NewLargeRig(b), statetest.Argv("RPUSH", "l")
	for i := range 100_000 {
		push = append(push, fmt.Append(nil, "j", 10_000_000+i))
	}
	r.Run(push)
	must(b, r.DB.Flush())
	c := newCache(r.DB, time.Hour, func(time.Duration) {})
	for _, count := range []string{"1", "-1"} {
		b.Run("count="+count, func(b *testing.B) {
			for b.Loop() {
				batch, err := c.Begin(true)
				must(b, err)
				_, _, err = r.State.Apply(batch, r.NowMS, statetest.Commands("LREM l "+count+" j99999999"))
				must(b, err)
				batch.Close()
			}
		})
	}
	must(b, c.Release())
}
