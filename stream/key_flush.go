package stream

import (
	"fmt"

	"millrace/command"
	"millrace/kv"
	"millrace/resp"
)

// _FLUSH: removes every name of the shard. For FLUSHALL the router sends it to every shard.
// Settings, intents, receipts and the records of objects in the bucket stay. The counter of modifications also stays, so that a name that is created
// again gets a new number. The work is a few range tombstones however large the shard is;
// compactions free the space later.
var flushCmd = Command{
	Command: command.Command{
		Name: "_flush", Arity: 1, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Removes all keys of one shard.",
	},
	Work: Work{Fixed: 20 + 2*maxSections},
	Run:  runFlush,
}

func runFlush(tx *Tx, _ [][]byte) (resp.Value, error) {
	if tx.state.sys.keys == 0 && tx.state.sys.cleanups == 0 && tx.state.sys.leases.count == 0 {
		return resp.OK, nil
	}
	if err := firstError(tx.step(flushCost), tx.removeAll()); err != nil {
		return resp.Value{}, fmt.Errorf("remove all names: %w", err)
	}
	return resp.OK, nil
}

// flushCost is the number of units that _FLUSH costs. Its range tombstones slow down each look-up
// that follows in the same batch, so a record must not hold many.
const flushCost = 4096

// removeAll removes all names of the shard.
func (tx *Tx) removeAll() error {
	s := tx.state
	for _, h := range s.cached {
		h.gone, h.dirty, h.open = true, true, nil // as in remove
	}
	clear(s.cached)
	s.sys.keys, s.sys.deadlines, s.sys.agenda, s.sys.cleanups = 0, timetable{}, timetable{}, 0
	s.sys.partitions, s.sys.dirty = 0, true
	leased := s.sys.leases.count > 0
	s.sys.leases = timetable{}
	s.dropSections()
	s.touched, s.touchedAll = nil, true
	// Two system keys, which stay, come after all keys of names in the first slot. The ranges leave
	// them out: those names, the keys of the first section, and the slots after the first.
	lo, hi := kv.SlotBounds(tx.firstSlot, tx.lastSlot)
	_, rest := kv.SlotBounds(tx.firstSlot, tx.firstSlot)
	err := firstError(
		tx.orphanAll(),
		tx.batch.DeleteRange(lo, kv.SystemKey(tx.firstSlot, 0)),
		tx.batch.DeleteRange(timeBounds(tx.firstSlot, kv.SystemExpiry, 0)),
		tx.batch.DeleteRange(timeBounds(tx.firstSlot, kv.SystemAgenda, 0)),
		tx.batch.DeleteRange(cleanupBounds(tx.firstSlot)),
		tx.batch.Delete(kv.SystemKey(tx.firstSlot, kv.SystemSection)))
	if err == nil && leased {
		err = tx.batch.DeleteRange(tagBounds(tx.firstSlot, kv.SystemLease, kv.SystemLeaseTime))
	}
	if err == nil && tx.firstSlot < tx.lastSlot {
		err = tx.removeAround(rest, hi)
	}
	return err
}
