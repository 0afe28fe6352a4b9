package test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/protocol"
)

// TestTakeOver restores one backup twice. Each cluster gives fences above those of the one before, which has gone on after the backup.
func TestTakeOver(t *testing.T) {
	for _, active := range []uint8{2, level.Three} {
		given := map[string]int64{"small": 100, "chosen": 1<<61 + 100}
		if active >= level.Three {
			given["later"] = 100
		}
		for _, nowMS := range []int64{2_000_000, 3_000_000} {
			r := statetest.NewRig(t)
			r.State.SetLevel(active)
			r.Do("XFENCE small 5")
			r.Do("XFENCE chosen 2305843009213693952")
			b := r.DB.NewIndexedBatch()
			if err := state.TakeOver(pebblekv.NewBatch(b), 0, kv.Slots-1, nowMS, active); err != nil {
				t.Fatal(err)
			}
			if err := b.Commit(pebble.NoSync); err != nil {
				t.Fatal(err)
			}
			r.State.Reset()
			for name, lost := range given {
				n := r.Do("XFENCE " + name).Int
				if n <= lost {
					t.Errorf("level %d: %s gets %d, and the lost cluster has given %d", active, name, n, lost)
				}
				given[name] = n + 100
			}
		}
	}
}

func TestFloorsOutliveFlushAndSplit(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("_MIRROR m following a host:1 c")
	r.Do("_MIRROR m promoted")
	r.Do("SET k v")
	r.Do("_FLUSH")
	b := r.DB.NewIndexedBatch()
	if err := r.State.Split(pebblekv.NewBatch(b), kv.Slots/2); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	r.State = state.New(kv.Slots/2, kv.Slots-1) // it has the slot of "a"
	if n := r.Do("XFENCE a").Int; n != int64(protocol.FenceFloor(r.NowMS))+1 {
		t.Errorf("the heir gives the fence %d", n)
	}
}
