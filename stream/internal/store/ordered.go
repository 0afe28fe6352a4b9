package store

import (
	"math/bits"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// The consumers of a group work in parallel, so two entries about the same customer may be processed in the wrong order.
// An ordered group prevents that: it has at most one pending entry for each key. The key of an entry is the first value of
// the field that XGROUP CREATE … ORDERED names, or the empty string.
//
// The group must not stop at an entry whose key is busy, because then one slow key would hold up all others. Instead it
// parks the ID in the queue of that key, and its position moves on. When the pending entry of a key leaves the group, the
// first ID in the queue becomes ready. ">" serves ready IDs in the order in which they became ready, and in turn with new ones.
// For example, the entries 1-0 to 4-0 have the keys a, a, b and a:
//
//	command          reply      pending    ready   queue of a   busy keys
//	XREADGROUP >     1-0 3-0    1-0 3-0            2-0 4-0      a b
//	XACK 1-0                    3-0        2-0     4-0          a b
//	XACK 3-0                               2-0     4-0          a
//	XREADGROUP >     2-0        2-0                4-0          a
//
// A key belongs to no consumer. Retries and claims only move a pending entry, so its key stays busy, and they need no
// special case. The group stores hashes of keys and IDs of entries, but no fields.
//
// The code relies on these invariants:
//
//   - A busy key has exactly one entry that is pending or ready. Only a busy key has a queue. The exception is a key that is
//     busy in an ancestor of the partition: its first entry is not ready yet (partitions/relay.go).
//   - Each pending entry has a busy key of its own. So each removal of a pending entry calls Tx.FreeKeys, and NOACK and
//     FORCE are refused.
//   - A parked ID is not pending, and not after the position, except for a while after a move backwards (groups/ordered_rewind.go).
//     Outside the files about ordered groups, ready entries count as parked.
//   - A parked entry is still to be delivered. It counts towards the lag, and a trim with ACKED keeps it.
//   - A parked ID may outlive its entry, because XDEL and plain trims do not look at groups. A later read drops the ID.
//   - The position stops at MaxParked entries, so that a stuck key cannot grow the queues for ever.
//
// This file has the places where other commands meet an ordered group. groups/ordered_read.go delivers, ordered_queue.go keeps
// the queues, ordered_table.go keeps the busy keys, and ordered_format.go draws the records. groups/ordered_turns.go gets the position past
// a flood. ordered_fair.go lets a key have several pending entries; elsewhere, a fair group counts as ordered.

// MaxParked is the number of parked entries at which the position of a group stops.
const MaxParked = 1_000_000

// Ordered reports whether g is ordered or fair.
func (g *Group) Ordered() bool { return g.Order != nil }

// OrderedBy returns the field by which g is ordered, or nil.
func (g *Group) OrderedBy() []byte {
	if !g.Ordered() {
		return nil
	}
	return []byte(g.Order.Field)
}

// Parked returns the number of entries that g has passed and not delivered yet, ready or not.
func (g *Group) Parked() uint64 {
	if !g.Ordered() {
		return 0
	}
	return g.Order.Parked
}

// Keyless returns how many entries without the key field the position of g has passed; zero if g is not ordered.
func (g *Group) Keyless() uint64 {
	if !g.Ordered() {
		return 0
	}
	return g.Order.Keyless
}

// Stopped reports whether the position must wait until fewer entries are parked. o may be nil.
func (o *Ordering) Stopped() bool { return o != nil && o.Parked >= MaxParked }

// WithParked adds the parked entries of g to the number of entries after its position. Some of them may have been deleted, but
// the result does not exceed the length of the stream for that.
func (g *Group) WithParked(h *Head, unread int64) int64 {
	if g.Parked() == 0 {
		return unread
	}
	return max(unread, min(unread+int64(g.Parked()), int64(h.Length)))
}

// FreeKeys notes that entries are no longer pending in g, if it is ordered.
func (tx *Tx) FreeKeys(h *Head, g *Group, ids ...streamid.ID) error {
	if !g.Ordered() {
		return nil
	}
	b, err := tx.BusyKeys(h, g)
	for i := 0; i < len(ids) && err == nil; i++ {
		err = b.finish(ids[i])
	}
	return err
}

// Admit makes the key with this hash busy with the pending entry id, and reports true. If the key is busy already, it parks id.
func (b BusyKeys) Admit(hash KeyHash, id streamid.ID) (bool, error) {
	k, err := b.Find(hash)
	switch {
	case err != nil:
		return false, err
	case k != nil:
		return false, b.park(k, id)
	}
	full, err := b.IsFull(hash)
	if err != nil || full {
		return false, keyspace.FirstError(err, b.LineUp(hash, id))
	}
	return true, b.Occupy(hash, id, 0)
}

// scattered reports whether there are other records than the pages of the table. Many tombstones may lie between those.
func (g *Group) scattered() bool {
	return g.Ordered() && g.Order.Parked+g.Order.SpiltPending+g.Wait.Relay.Records() > 0
}

// orderSpans is Tx.groupSpans for the records that only an ordered group has.
func (tx *Tx) orderSpans(h *Head, g *Group, one func(key []byte) error, span func(lo, hi []byte) error) error {
	o := g.Order
	if o == nil {
		return nil
	}
	err := g.flushTable(tx.Batch, h.Prefix)
	for left := o.Pages; left != 0 && err == nil; left &= left - 1 {
		err = one(appendPageKey(nil, h.Prefix, g.GID, bits.TrailingZeros64(left)))
	}
	if o.SpiltPending > 0 && err == nil {
		err = span(AppendEpochKey(nil, h.Prefix, g.GID, 0), appendPageKey(nil, h.Prefix, g.GID, 0))
	}
	if o.Parked+g.Wait.Relay.Records() > 0 && err == nil {
		lo := AppendEpochKey(nil, h.Prefix, g.GID, o.Epoch)
		err = span(lo, keyspace.After(lo))
	}
	return err
}

// clearOrder deletes the records that only an ordered group has.
func (tx *Tx) clearOrder(h *Head, g *Group) error {
	if !g.scattered() {
		return tx.orderSpans(h, g, tx.Batch.Delete, nil)
	}
	h.LetGo(g.Order.First, g.Order.Last)
	lo := AppendGIDKey(nil, h.Prefix, KindOrder, g.GID)
	tx.State.Removed = append(tx.State.Removed, keyspace.KeyRange{Lo: lo, Hi: keyspace.After(lo)})
	return nil
}

// OrderBytes estimates the size of these records.
func (g *Group) OrderBytes() uint64 {
	const key, busy = keyspace.ValuePrefixLen + 1 + orderKeyHead + streamid.Size, streamid.Size + 10
	o := g.Order
	if o == nil {
		return 0
	}
	return (g.Pending+o.Ready)*busy + o.Parked*2*(key+streamid.Size) + o.SpiltPending*(2*key+streamid.Size) + (o.SpiltReady+g.Wait.Relay.Records())*key
}

// ReadyParked returns how many parked entries of g a call could take now. If the position has stopped, it also counts one for
// trimmed entries, because a call makes room by forgetting them. The same holds for those after the position.
func (g *Group) ReadyParked(h *Head) int {
	switch o := g.Order; {
	case o == nil:
		return 0
	case o.Stopped() && o.HasTrimmed(h), g.Rewinding():
		return int(o.Ready) + 1
	default:
		return int(o.Ready)
	}
}

// HasTrimmed reports whether an ID before the first entry of h is parked.
func (o *Ordering) HasTrimmed(h *Head) bool {
	return o.Parked > 0 && (h.Length == 0 || o.First.Less(h.First))
}

// Rewinding reports whether g may have parked entries after its position.
func (g *Group) Rewinding() bool { return g.Parked() > 0 && g.Delivered.Less(g.Order.Last) }

// HasParkedUpTo reports whether g has a parked entry that is not after id.
func (g *Group) HasParkedUpTo(id streamid.ID) bool { return g.Parked() > 0 && !id.Less(g.Order.First) }

// Displace gives the key k to id, and puts its ready entry back into the queue.
func (b BusyKeys) Displace(k *BusyKey, id streamid.ID, rank uint64) error {
	ready := k.ID
	if err := b.unlist(k.Hash, ready); err != nil {
		return err
	}
	if err := b.Change(k, id, rank); err != nil {
		return err
	}
	return b.park(k, ready)
}
