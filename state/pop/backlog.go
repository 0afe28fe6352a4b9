package pop

import (
	"encoding/binary"
	"math"

	"millrace/internal/format/remains"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// Backlogs returns the leases of each section, numbered by their serials. A purge waits for them, because a lease may have the only
// copy of a job.
func Backlogs(tx *keyspace.Tx) (all []remains.Backlog, err error) {
	err = tx.EachSection(func(sec *keyspace.Section) (bool, error) {
		left := sec.Leases.Count // behind the last one there may be many deleted ones
		if left == 0 {
			return true, nil
		}
		b := remains.Backlog{Kind: remains.Leases, Home: sec.Slot, First: math.MaxUint64}
		lo, hi := keyspace.TimeBounds(sec.Slot, kv.SystemLeaseTime, sec.Leases.FirstMS)
		err := tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			_, name := keyspace.TimeOfKey(key)
			serial := binary.BigEndian.Uint64(name)
			b.First, b.End = min(b.First, serial), max(b.End, serial+1)
			left--
			return left > 0, nil
		})
		all = append(all, b)
		return true, err
	})
	return all, err
}
