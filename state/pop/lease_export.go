package pop

import (
	"bytes"
	"cmp"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// ReturnLeases puts back the elements that are leased from the wanted keys of the slots first to last, whenever their leases end.
// It is for a copy of the state, to which no confirmation will come. It reads only the sections of those slots.
func ReturnLeases(tx *keyspace.Tx, first, last uint16, wanted func(key []byte) bool) error {
	unseen := tx.Store.Sys.Leases.Count
	for slot := int(first); slot <= int(last) && unseen > 0; slot = kv.NextSection(slot) {
		sec, err := tx.Section(kv.SectionSlot(tx.FirstSlot, uint16(slot)))
		if err != nil {
			return err
		}
		unseen -= sec.Leases.Count
		leases, err := leasesOf(tx, sec, wanted)
		if err != nil {
			return err
		}
		// The last pop is undone first, so that the elements of a list get their old order.
		slices.SortFunc(leases, func(a, b lease) int { return cmp.Compare(b.serial, a.serial) })
		for _, l := range leases {
			if err := endLease(tx, sec, l.atMS, l.name()); err != nil {
				return err
			}
			if err := putBack(tx, &l.popped); err != nil {
				return err
			}
		}
	}
	return nil
}

// leasesOf returns the leases of the wanted keys of a section.
func leasesOf(tx *keyspace.Tx, sec *keyspace.Section, wanted func(key []byte) bool) (leases []lease, err error) {
	if sec.Leases.Count == 0 {
		return nil, nil
	}
	prefix := leaseKey(sec.Slot, nil)
	err = tx.Scan(prefix, keyspace.After(prefix), func(key, value []byte) (bool, error) {
		l, err := decodeLease(bytes.Clone(key), bytes.Clone(value))
		if err == nil && wanted(l.key) {
			leases = append(leases, l)
		}
		return true, err
	})
	return leases, err
}
