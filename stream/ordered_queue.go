package streams

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// parkUnits are the units for parking an entry, or for taking it out again.
const parkUnits = 2

// mayBeParked reports whether id is within the bounds of g's parked entries.
func (g *group) mayBeParked(id ID) bool {
	return g.parked() > 0 && !id.Less(g.order.first) && !g.order.last.Less(id)
}

func (b busyKeys) parkedKey(id ID) []byte { return id.appendBytes(b.key(b.epoch, orderParked)) }

func (b busyKeys) queueKey(hash keyHash, id ID) []byte {
	return id.appendBytes(append(b.key(b.epoch, orderQueue), hash[:]...))
}

// idAfter returns the ID in the next key that differs from key only in the ID at its end. There must be one.
func (b busyKeys) idAfter(key []byte) (ID, error) {
	next, err := b.tx.firstKey(append(slices.Clone(key), 0), keyspace.After(key[:len(key)-idBytes]))
	if err != nil {
		return ID{}, err
	}
	return idOfKey(next), nil
}

// ofParked returns the key of the entry id if that is parked or ready, and otherwise nil.
func (b busyKeys) ofParked(id ID) (*busyKey, error) {
	if !b.g.mayBeParked(id) {
		return nil, nil
	}
	v, ok, err := b.tx.KV.Get(b.parkedKey(id))
	if err != nil || !ok {
		return nil, err
	}
	return b.named(v)
}

// park puts id, which is neither pending nor parked, into the queue of k.
func (b busyKeys) park(k *busyKey, id ID) (err error) {
	if k.queued++; k.queued == 1 {
		k.next = id
	} else {
		err = b.tx.Batch.Set(b.queueKey(k.hash, maxID(id, k.next)), nil)
		k.next = minID(id, k.next)
	}
	return keyspace.FirstError(err, b.save(k), b.list(k.hash, id))
}

// lineUp parks id, which is neither pending nor parked. If its key is not busy, the entry is ready at once.
func (b busyKeys) lineUp(hash keyHash, id ID) error {
	k, err := b.find(hash)
	switch {
	case err != nil:
		return err
	case k != nil:
		return b.park(k, id)
	}
	rank, err := b.rankFor(hash)
	return keyspace.FirstError(err, b.occupy(hash, id, rank), b.list(hash, id))
}

// list adds id to the parked entries of the group.
func (b busyKeys) list(hash keyHash, id ID) error {
	if b.parked++; b.parked == 1 || id.Less(b.first) {
		b.first = id
	}
	b.tx.noteGroup(b.h, b.g, SectionHeld, id, id)
	b.last = maxID(b.last, id)
	b.h.spared.hold(id, false)
	return keyspace.FirstError(b.tx.Batch.Set(b.parkedKey(id), hash[:]), b.tx.Step(parkUnits))
}

// unlist is the reverse of list.
func (b busyKeys) unlist(hash keyHash, id ID) (err error) {
	if err := b.noteLeaving(hash, id); err != nil {
		return err
	}
	b.tx.noteGroup(b.h, b.g, SectionHeld, id, id)
	if b.parked--; b.parked == 0 {
		b.first, b.last = ID{}, ID{}
	} else if id == b.first {
		b.first, err = b.idAfter(b.parkedKey(id))
	}
	return keyspace.FirstError(err, b.tx.Batch.Delete(b.parkedKey(id)), b.tx.Step(parkUnits))
}

// dequeue takes id out of the queue of k. The caller stores k.
func (b busyKeys) dequeue(k *busyKey, id ID) (err error) {
	if k.queued--; k.queued == 0 {
		k.next = ID{}
		return nil
	}
	if id == k.next {
		k.next, err = b.idAfter(b.queueKey(k.hash, id))
		id = k.next
	}
	return keyspace.FirstError(err, b.tx.Batch.Delete(b.queueKey(k.hash, id)))
}

// promote makes the first entry in the queue of k ready, under this rank.
func (b busyKeys) promote(k *busyKey, rank uint64) error {
	id := k.next
	if err := b.dequeue(k, id); err != nil {
		return err
	}
	return b.change(k, id, rank)
}

// drawRank lines a key up behind those with a ready entry, and wakes the blocked readers.
func (b busyKeys) drawRank() uint64 {
	b.nextRank++
	b.ready++
	b.tx.TouchKey(&b.h.Key)
	return b.nextRank - 1
}

// rankFor is drawRank, unless the key with this hash is full.
func (b busyKeys) rankFor(hash keyHash) (uint64, error) {
	full, err := b.isFull(hash)
	if err != nil || full {
		return rankFull, err
	}
	return b.drawRank(), nil
}

// returnRank counts one key less in that line. The caller changes or frees the key.
func (b busyKeys) returnRank() {
	if b.ready--; b.ready == 0 {
		b.firstRank = b.nextRank
	}
}

// finish notes that id is no longer pending. The next entry of its key becomes ready.
func (b busyKeys) finish(id ID) error {
	k, err := b.ofPending(id)
	if err == nil {
		err = b.noteLeaving(k.hash, id)
	}
	switch {
	case err != nil:
		return err
	case b.table.fair():
		return b.finishFair(k)
	case k.queued == 0:
		return b.free(k)
	}
	return keyspace.FirstError(b.promote(k, b.drawRank()), b.tx.Step(parkUnits))
}

// begin notes that the ready entry of k becomes pending.
func (b busyKeys) begin(k *busyKey) error {
	if b.table.fair() {
		return b.beginFair(k)
	}
	b.returnRank()
	return keyspace.FirstError(b.change(k, k.id, 0), b.unlist(k.hash, k.id))
}

// drop forgets the parked or ready entry id of k, because the stream no longer has it, or because it is after the position. If it
// was ready, the next entry of k takes its place.
func (b busyKeys) drop(k *busyKey, id ID) (err error) {
	if b.stopped() {
		b.tx.TouchKey(&b.h.Key)
	}
	// Workers that delete their entries raise MaxDeleted too. But only compaction deletes parked entries as a rule.
	wasTrimmed := b.h.startsAfter(id) && (b.h.MaxDeleted.Less(id) || b.h.removed.trimmed > 0 && b.h.compaction.field == "")
	if wasTrimmed && b.tx.Level < level.LossesAreCounted {
		b.tx.addMissed(b.h, b.g, 1)
	}
	switch {
	case id != k.id:
		err = keyspace.FirstError(b.dequeue(k, id), b.save(k))
	case k.queued > 0:
		b.g.local.rank = min(b.g.local.rank, k.rank)
		err = b.promote(k, k.rank)
	case k.inLine():
		b.returnRank()
		err = b.free(k)
	default:
		err = b.free(k)
	}
	return keyspace.FirstError(err, b.unlist(k.hash, id))
}

// dropAll forgets all parked and ready entries, in a number of steps that does not depend on theirs.
func (b busyKeys) dropAll() (err error) {
	for _, p := range b.table.pages {
		for k := range p.all {
			if k.isParked() {
				err = keyspace.FirstError(err, b.free(k))
			} else if k.queued > 0 {
				k.queued, k.next = 0, ID{}
				err = keyspace.FirstError(err, b.save(k))
			}
		}
	}
	lo := appendEpochKey(nil, b.h.Prefix, b.g.gid, b.epoch)
	b.tx.state.Removed = append(b.tx.state.Removed, keyspace.KeyRange{Lo: lo, Hi: keyspace.After(lo)})
	b.h.letGo(b.first, b.last)
	b.tx.noteGroup(b.h, b.g, SectionHeld, b.first, b.last)
	b.epoch++
	b.g.wait.listed, b.g.wait.relay = 0, relayState{released: b.g.wait.relay.released}
	b.parked, b.first, b.last = 0, ID{}, ID{}
	b.ready, b.spiltReady, b.firstRank = 0, 0, b.nextRank
	return err
}
