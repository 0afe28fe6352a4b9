package shard

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// The log keeps the records that a backup has yet to read, for longer than the greatest pause of an
// archive. If the tool dies, the log is free again within a minute.
func TestBackupFreesTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Shard{shared: new(shared)}
		needs := newRetention(newStopwatch(), time.Hour)
		s.current.Store(&instance{log: &watchedLog{needs: needs}})
		s.keepRecords(5)
		for _, want := range []uint64{5, math.MaxUint64} {
			time.Sleep(25 * time.Second)
			if got := needs.needed(); got != want {
				t.Errorf("the log is needed after %d, want %d", got, want)
			}
		}
	})
}
