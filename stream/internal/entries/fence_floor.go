package entries

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A cluster that takes over from a lost one does not know the last fences that the lost one has given out. So it notes a floor, its
// time in microseconds, and XFENCE goes on above that. For example, the lost cluster gave 7, the mirror has 5, and it was promoted at
// 1781870400000 ms. XFENCE then answers 1781870400000001, as it does for a stream that never arrived.
//
// A shard stores its floors as a JSON object under kv.SystemFloors. Its keys are prefixes of names: those of a promoted mirror, or
// the empty one after a restore.

// maxFloors bounds the prefixes. With more, the newest floor counts for all names.
const maxFloors = 4 * protocol.MaxMirrors

func loadFloors(r kv.Reader, firstSlot uint16) (map[string]uint64, error) {
	floors := make(map[string]uint64)
	b, ok, err := r.Get(kv.SystemKey(firstSlot, kv.SystemFloors))
	if ok {
		err = json.Unmarshal(b, &floors)
	}
	return floors, err
}

// fenceAbove returns a fence above all that a lost cluster can have given to a stream whose copy has this fence. A fence that is not
// below the floor was chosen by a writer, or given by a faster clock, and the lost cluster has counted on from there.
func fenceAbove(fence, floor uint64) uint64 {
	if fence < floor {
		return floor + 1
	}
	return min(fence+floor, math.MaxInt64)
}

// RaiseFloors notes that this cluster takes over the names with some prefixes.
func RaiseFloors(b kv.Batch, firstSlot uint16, nowMS int64, prefixes ...string) error {
	floors, err := loadFloors(b, firstSlot)
	if err != nil {
		return err
	}
	floor := slices.Max(append(slices.Collect(maps.Values(floors)), protocol.FenceFloor(nowMS)))
	if len(floors)+len(prefixes) > maxFloors {
		clear(floors)
		prefixes = []string{""}
	}
	for _, prefix := range prefixes {
		floors[prefix] = floor
	}
	value, err := json.Marshal(floors)
	return keyspace.FirstError(err, b.Set(kv.SystemKey(firstSlot, kv.SystemFloors), value))
}

// nextFence returns the number that XFENCE gives to the stream h at name, which may be missing. The first such number makes
// a copy an ordinary stream.
func nextFence(tx *store.Tx, name []byte, h *store.Head) (int64, error) {
	var fence, floor uint64
	if h != nil {
		fence = h.Fence
	}
	if tx.Level < level.FenceFloors {
		return int64(fence) + 1, nil
	}
	floors, err := loadFloors(tx.KV, tx.FirstSlot)
	for prefix, n := range floors {
		if len(name) >= len(prefix) && string(name[:len(prefix)]) == prefix {
			floor = max(floor, n)
		}
	}
	if h != nil && h.Origin.Epoch != 0 {
		floor = max(floor, protocol.FenceFloor(int64(h.Origin.Epoch))) // it may have been renamed, or promoted at level 2
		h.SetOrigin(protocol.Origin{})
		tx.NoteGaps(h) // the origin was the reason to count its lags
		return int64(fenceAbove(fence, floor)), err
	}
	return int64(max(fence, floor)) + 1, err
}

// TakeOver changes the state of a shard that may lack its last records, so that XFENCE gives no number again that those records gave.
// It is for a state that no node uses, of a cluster with the active level given.
//
// Level 2 has no floors. So each fence is raised at once, and a stream without a fence begins at 1.
func TakeOver(tx *store.Tx, b kv.Batch, active uint8) error {
	floor := protocol.FenceFloor(tx.NowMS)
	err := tx.EachKey(0, func(_ keyspace.Place, name []byte) (bool, error) {
		k, err := tx.ReadKey(name)
		if k == nil {
			return false, keyspace.FirstError(err, fmt.Errorf("stream: the index names %q, which does not exist", name))
		}
		h := store.HeadOf(k)
		if h.Fence == 0 || h.Fence < floor && active >= level.FenceFloors {
			return true, nil
		}
		h.Fence = fenceAbove(h.Fence, floor)
		return true, b.Set(keyspace.MetaKey(name), k.Append(nil))
	})
	if err != nil || active < level.FenceFloors {
		return err
	}
	floors, err := loadFloors(b, tx.FirstSlot)
	if err != nil {
		return err
	}
	return RaiseFloors(b, tx.FirstSlot, takeOverMS(floors, tx.NowMS), "")
}

// takeOverMS returns the time for the floor of a restore. That is nowMS, unless a stored floor lies ahead, for example because a mirror
// was promoted after a reset of the time. The lost cluster has counted on from that floor, so the new one is above it by nowMS fences.
// This margin grows, so that a second restore of the backup is above the first, and it keeps floors far below 2^53.
func takeOverMS(floors map[string]uint64, nowMS int64) int64 {
	storedMS := int64(slices.Max(append(slices.Collect(maps.Values(floors)), 0)) / protocol.FloorPerMS)
	if storedMS < nowMS {
		return nowMS
	}
	return storedMS + nowMS/protocol.FloorPerMS
}
