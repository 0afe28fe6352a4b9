package node

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/node/placement"
)

// TestDiscardWholeShard removes a replica that never came to the end of its log, when the map no longer has its
// shard. Nothing is left of it in the slots of any heir, and the next shard keeps its state.
func TestDiscardWholeShard(t *testing.T) {
	n, err := Open(testConfig(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	}()
	db := n.disks.state.DB
	left := func(first, last uint16) (keys int) {
		lo, hi := kv.SlotBounds(first, last)
		it, err := db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
		if err != nil {
			t.Fatal(err)
		}
		for ok := it.First(); ok; ok = it.Next() {
			keys++
		}
		if err := it.Close(); err != nil {
			t.Fatal(err)
		}
		return keys
	}
	const cut = 12288 // the first slot of the shard that stays
	for _, s := range []placement.Shard{{ID: 1, Last: cut - 1, Founders: []string{n.members.ID}}, {ID: 2, First: cut, Last: placement.Slots - 1, Founders: []string{n.members.ID}}} {
		if err := n.hosting.open(&s); err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(startTimeout); !n.replicas.Get(s.ID).Status().Ready; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("the shard has no leader")
			}
		}
	}
	for _, slot := range []uint16{1, 5000, 9000, cut + 1} {
		key, _ := kv.SlotBounds(slot, slot)
		if err := db.Set(append(key, 'k'), nil, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	kept := left(cut, placement.Slots-1)
	m := &placement.Map{NextShard: 7, Shards: []placement.Shard{ // shard 1 was split into 3 and 4, and 4 into 5 and 6
		{ID: 3, Last: 4095}, {ID: 5, First: 4096, Last: 8191}, {ID: 6, First: 8192, Last: cut - 1}, {ID: 2, First: cut, Last: placement.Slots - 1},
	}}
	if err := n.hosting.hostEnded(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if keys := left(0, cut-1); keys != 0 {
		t.Errorf("%d keys of the shard are left", keys)
	}
	if keys := left(cut, placement.Slots-1); keys < kept {
		t.Errorf("the next shard has %d of %d keys", keys, kept)
	}
	if onDisk, err := n.hosting.onDisk(1); onDisk || err != nil {
		t.Errorf("the log is left: %t, %v", onDisk, err)
	}
}
