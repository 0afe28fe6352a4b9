package shard

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// No replica is ordered to shed records before the archive has reported a later moment, however long ago its pins have ended.
func TestShedWaitsForArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saved, awaited := time.Now(), true
		cfg := &Config{ArchiveLag: func() (time.Duration, bool) { return time.Since(saved), awaited }}
		s := &Shard{shared: &shared{cfg: cfg, watch: newStopwatch(), orders: newOrders()}}
		for range 2 {
			time.Sleep(2 * recordsLease)
			if err := s.ShedLog(7); !errors.Is(err, errShedUnarchived) || s.orders.shedBefore.Load() != 0 {
				t.Fatalf("%v, and the order is %d", err, s.orders.shedBefore.Load())
			}
		}
		saved = time.Now()
		if s.archiveLacks(7) {
			t.Error("the archive has saved a later moment, and is still awaited")
		}
		if !s.archiveLacks(8) {
			t.Error("the next barrier does not wait")
		}
		awaited = false
		if s.archiveLacks(8) {
			t.Error("an archive that has ended is awaited")
		}
	})
}
