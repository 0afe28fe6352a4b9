package streams

import (
	"fmt"
	"math/bits"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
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
//     busy in an ancestor of the partition: its first entry is not ready yet (partition_relay.go).
//   - Each pending entry has a busy key of its own. So each removal of a pending entry calls Tx.freeKeys, and NOACK and
//     FORCE are refused.
//   - A parked ID is not pending, and not after the position, except for a while after a move backwards (ordered_rewind.go).
//     Outside this family, ready entries count as parked.
//   - A parked entry is still to be delivered. It counts towards the lag, and a trim with ACKED keeps it.
//   - A parked ID may outlive its entry, because XDEL and plain trims do not look at groups. A later read drops the ID.
//   - The position stops at maxParked entries, so that a stuck key cannot grow the queues for ever.
//
// This file has the places where other commands meet an ordered group. ordered_read.go delivers, ordered_queue.go keeps
// the queues, ordered_table.go keeps the busy keys, and ordered_format.go draws the records. ordered_turns.go gets the position past
// a flood. ordered_fair.go lets a key have several pending entries; in the rest of the package, a fair group counts as ordered.

const (
	// maxParked is the number of parked entries at which the position of a group stops.
	maxParked = 1_000_000
	// maxOrderedField bounds the name of the field, in bytes.
	maxOrderedField = 256
)

var (
	errOrderedLevel = resp.Err("ERR ORDERED needs feature level 3; finalize the upgrade of the cluster first")
	errOrderedField = resp.Err(fmt.Sprintf("ERR ORDERED must name a field of 1 to %d bytes", maxOrderedField))
	errOrderedNoAck = resp.Err("ERR NOACK is not supported in an ordered group")
	errOrderedForce = resp.Err("ERR FORCE is not supported in an ordered group")
)

func (g *group) ordered() bool { return g.order != nil }

// refuseNoAck and refuseForce return the refusals of these options by the ordered or fair group g.
func (g *group) refuseNoAck() *resp.Value {
	if g.fair() {
		return &errFairNoAck
	}
	return &errOrderedNoAck
}

func (g *group) refuseForce() resp.Value {
	if g.fair() {
		return errFairForce
	}
	return errOrderedForce
}

// orderedBy returns the field by which g is ordered, or nil.
func (g *group) orderedBy() []byte {
	if !g.ordered() {
		return nil
	}
	return []byte(g.order.field)
}

// parked returns the number of entries that g has passed and not delivered yet, ready or not.
func (g *group) parked() uint64 {
	if !g.ordered() {
		return 0
	}
	return g.order.parked
}

// stopped reports whether the position must wait until fewer entries are parked. o may be nil.
func (o *ordering) stopped() bool { return o != nil && o.parked >= maxParked }

// touchStopped wakes the blocked readers of h before a trim that does not look at the groups. It may take the parked entries at which
// a position has stopped, and only a read finds that out. If nothing is pending, such a group has ready entries, and no reader sleeps,
// unless its keys are held by an ancestor.
func (tx *Tx) touchStopped(h *Head) {
	mayHaveHeldKeys := tx.Level >= level.Four && h.isPartition()
	if tx.Level >= level.Three && h.Pending > 0 || mayHaveHeldKeys {
		tx.TouchKey(&h.Key)
	}
}

// withParked adds the parked entries of g to the number of entries after its position. Some of them may have been deleted, but
// the result does not exceed the length of the stream for that.
func (g *group) withParked(h *Head, unread int64) int64 {
	if g.parked() == 0 {
		return unread
	}
	return max(unread, min(unread+int64(g.parked()), int64(h.Length)))
}

// firstUnacked returns the least ID that is pending, ready or parked in g, and whether there is one.
func (tx *Tx) firstUnacked(h *Head, g *group) (first ID, ok bool, err error) {
	to := MaxID
	if ok = g.parked() > 0; ok {
		first, to = g.order.first, g.order.first
	}
	err = tx.eachPending(h, g, ID{}, to, func(id ID, _ pendingEntry) (bool, error) {
		first, ok = id, true
		return false, nil
	})
	return first, ok, err
}

// freeKeys notes that entries are no longer pending in g, if it is ordered.
func (tx *Tx) freeKeys(h *Head, g *group, ids ...ID) error {
	if !g.ordered() {
		return nil
	}
	b, err := tx.busyKeys(h, g)
	for i := 0; i < len(ids) && err == nil; i++ {
		err = b.finish(ids[i])
	}
	return err
}

// parkedIn reports whether id is parked in g.
func (f *finder) parkedIn(g *group, id ID) (bool, error) {
	if !g.mayBeParked(id) {
		return false, nil
	}
	f.looks++
	_, ok, err := f.tx.KV.Get(busyKeys{f.tx, f.h, g, g.order}.parkedKey(id))
	return ok, err
}

// unparkLooks is how many look-ups the removal of a parked entry counts as, for the bound of a trim.
const unparkLooks = 8

// unpark makes g forget id, if it is parked there, because the entry is being deleted.
func (f *finder) unpark(g *group, id ID) error {
	if !g.mayBeParked(id) {
		return nil
	}
	f.looks++
	b, err := f.tx.busyKeys(f.h, g)
	if err != nil {
		return err
	}
	k, err := b.ofParked(id)
	if err != nil || k == nil {
		return err
	}
	f.looks += unparkLooks
	f.missParked(g, id)
	f.tx.changedGroup(f.h, g)
	return b.drop(k, id)
}

// dropParked makes g forget all its parked entries. The keys of its pending entries stay busy.
func (tx *Tx) dropParked(h *Head, g *group) error {
	if g.ordered() {
		g.order.turns = keyTurns{}
	}
	if g.parked()+g.wait.relay.records() == 0 {
		return nil
	}
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return err
	}
	return b.dropAll()
}

// admitReplayed finds a place in the ordered group g for the existing entry id, which is not pending. It reports whether the key
// was free; then the caller makes the entry pending. Otherwise the entry is parked.
func (tx *Tx) admitReplayed(h *Head, g *group, id ID) (bool, error) {
	b, err := tx.busyKeys(h, g)
	if err = keyspace.FirstError(err, tx.dropHidden(h, g, id)); err != nil {
		return false, err
	}
	if k, err := b.ofParked(id); err != nil || k != nil {
		return false, err
	}
	raw, _, err := tx.getEntry(h, id)
	if err != nil {
		return false, err
	}
	tx.changedGroup(h, g)
	return b.admit(b.hashOf(raw), id)
}

// admit makes the key with this hash busy with the pending entry id, and reports true. If the key is busy already, it parks id.
func (b busyKeys) admit(hash keyHash, id ID) (bool, error) {
	k, err := b.find(hash)
	switch {
	case err != nil:
		return false, err
	case k != nil:
		return false, b.park(k, id)
	}
	full, err := b.isFull(hash)
	if err != nil || full {
		return false, keyspace.FirstError(err, b.lineUp(hash, id))
	}
	return true, b.occupy(hash, id, 0)
}

// scattered reports whether there are other records than the pages of the table. Many tombstones may lie between those.
func (g *group) scattered() bool {
	return g.ordered() && g.order.parked+g.order.spiltPending+g.wait.relay.records() > 0
}

// orderSpans is Tx.groupSpans for the records that only an ordered group has.
func (tx *Tx) orderSpans(h *Head, g *group, one func(key []byte) error, span func(lo, hi []byte) error) error {
	o := g.order
	if o == nil {
		return nil
	}
	err := g.flushTable(tx.Batch, h.Prefix)
	for left := o.pages; left != 0 && err == nil; left &= left - 1 {
		err = one(appendPageKey(nil, h.Prefix, g.gid, bits.TrailingZeros64(left)))
	}
	if o.spiltPending > 0 && err == nil {
		err = span(appendEpochKey(nil, h.Prefix, g.gid, 0), appendPageKey(nil, h.Prefix, g.gid, 0))
	}
	if o.parked+g.wait.relay.records() > 0 && err == nil {
		lo := appendEpochKey(nil, h.Prefix, g.gid, o.epoch)
		err = span(lo, keyspace.After(lo))
	}
	return err
}

// clearOrder deletes the records that only an ordered group has.
func (tx *Tx) clearOrder(h *Head, g *group) error {
	if !g.scattered() {
		return tx.orderSpans(h, g, tx.Batch.Delete, nil)
	}
	h.letGo(g.order.first, g.order.last)
	lo := appendGIDKey(nil, h.Prefix, kindOrder, g.gid)
	tx.state.Removed = append(tx.state.Removed, keyspace.KeyRange{Lo: lo, Hi: keyspace.After(lo)})
	return nil
}

// orderBytes estimates the size of these records.
func (g *group) orderBytes() uint64 {
	const key, busy = keyspace.ValuePrefixLen + 1 + orderKeyHead + idBytes, idBytes + 10
	o := g.order
	if o == nil {
		return 0
	}
	return (g.pending+o.ready)*busy + o.parked*2*(key+idBytes) + o.spiltPending*(2*key+idBytes) + (o.spiltReady+g.wait.relay.records())*key
}

// withOrder adds the field and the number of parked entries to the policy of g in a reply, if g is ordered.
func (g *group) withOrder(policy resp.Value) resp.Value {
	kind := "ordered"
	if g.fair() {
		kind = "fair"
	}
	if g.ordered() {
		policy.Elems = append(policy.Elems, resp.BulkString(kind), resp.Bulk(g.orderedBy()), resp.BulkString("parked"), resp.Int(int64(g.parked())))
	}
	return policy
}
