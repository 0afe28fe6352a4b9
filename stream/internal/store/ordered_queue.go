package store

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// ParkUnits are the units for parking an entry, or for taking it out again.
const ParkUnits = 2

// MayBeParked reports whether id is within the bounds of g's parked entries.
func (g *Group) MayBeParked(id streamid.ID) bool {
	return g.Parked() > 0 && !id.Less(g.Order.First) && !g.Order.Last.Less(id)
}

// ParkedKey returns the key that lists id as parked. It is valid until the next key is built.
func (b BusyKeys) ParkedKey(id streamid.ID) []byte {
	return id.AppendBytes(b.Key(b.Epoch, OrderParked))
}

func (b BusyKeys) queueKey(hash KeyHash, id streamid.ID) []byte {
	return id.AppendBytes(append(b.Key(b.Epoch, OrderQueue), hash[:]...))
}

// idAfter returns the ID in the next key that differs from key only in the ID at its end. There must be one.
func (b BusyKeys) idAfter(key []byte) (streamid.ID, error) {
	next, err := b.Tx.FirstKey(append(slices.Clone(key), 0), keyspace.After(key[:len(key)-streamid.Size]))
	if err != nil {
		return streamid.ID{}, err
	}
	return IDOfKey(next), nil
}

// OfParked returns the key of the entry id if that is parked or ready, and otherwise nil.
func (b BusyKeys) OfParked(id streamid.ID) (*BusyKey, error) {
	if !b.G.MayBeParked(id) {
		return nil, nil
	}
	v, ok, err := b.Tx.KV.Get(b.ParkedKey(id))
	if err != nil || !ok {
		return nil, err
	}
	return b.Named(v)
}

// park puts id, which is neither pending nor parked, into the queue of k.
func (b BusyKeys) park(k *BusyKey, id streamid.ID) (err error) {
	if k.Queued++; k.Queued == 1 {
		k.Next = id
	} else {
		err = b.Tx.Batch.Set(b.queueKey(k.Hash, streamid.Greater(id, k.Next)), nil)
		k.Next = streamid.Lesser(id, k.Next)
	}
	return keyspace.FirstError(err, b.save(k), b.List(k.Hash, id))
}

// LineUp parks id, which is neither pending nor parked. If its key is not busy, the entry is ready at once.
func (b BusyKeys) LineUp(hash KeyHash, id streamid.ID) error {
	k, err := b.Find(hash)
	switch {
	case err != nil:
		return err
	case k != nil:
		return b.park(k, id)
	}
	rank, err := b.rankFor(hash)
	return keyspace.FirstError(err, b.Occupy(hash, id, rank), b.List(hash, id))
}

// List adds id to the parked entries of the group.
func (b BusyKeys) List(hash KeyHash, id streamid.ID) error {
	if b.Parked++; b.Parked == 1 || id.Less(b.First) {
		b.First = id
	}
	b.Tx.NoteGroup(b.H, b.G, protocol.SectionHeld, id, id)
	b.Last = streamid.Greater(b.Last, id)
	b.H.Spared.hold(id, false)
	return keyspace.FirstError(b.Tx.Batch.Set(b.ParkedKey(id), hash[:]), b.Tx.Step(ParkUnits))
}

// unlist is the reverse of List.
func (b BusyKeys) unlist(hash KeyHash, id streamid.ID) (err error) {
	if err := b.noteLeaving(hash, id); err != nil {
		return err
	}
	b.Tx.NoteGroup(b.H, b.G, protocol.SectionHeld, id, id)
	if b.Parked--; b.Parked == 0 {
		b.First, b.Last = streamid.ID{}, streamid.ID{}
	} else if id == b.First {
		b.First, err = b.idAfter(b.ParkedKey(id))
	}
	return keyspace.FirstError(err, b.Tx.Batch.Delete(b.ParkedKey(id)), b.Tx.Step(ParkUnits))
}

// dequeue takes id out of the queue of k. The caller stores k.
func (b BusyKeys) dequeue(k *BusyKey, id streamid.ID) (err error) {
	if k.Queued--; k.Queued == 0 {
		k.Next = streamid.ID{}
		return nil
	}
	if id == k.Next {
		k.Next, err = b.idAfter(b.queueKey(k.Hash, id))
		id = k.Next
	}
	return keyspace.FirstError(err, b.Tx.Batch.Delete(b.queueKey(k.Hash, id)))
}

// promote makes the first entry in the queue of k ready, under this rank.
func (b BusyKeys) promote(k *BusyKey, rank uint64) error {
	id := k.Next
	if err := b.dequeue(k, id); err != nil {
		return err
	}
	return b.Change(k, id, rank)
}

// drawRank lines a key up behind those with a ready entry, and wakes the blocked readers.
func (b BusyKeys) drawRank() uint64 {
	b.NextRank++
	b.Ready++
	b.Tx.TouchKey(&b.H.Key)
	return b.NextRank - 1
}

// rankFor is drawRank, unless the key with this hash is full.
func (b BusyKeys) rankFor(hash KeyHash) (uint64, error) {
	full, err := b.IsFull(hash)
	if err != nil || full {
		return RankFull, err
	}
	return b.drawRank(), nil
}

// ReturnRank counts one key less in that line. The caller changes or frees the key.
func (b BusyKeys) ReturnRank() {
	if b.Ready--; b.Ready == 0 {
		b.FirstRank = b.NextRank
	}
}

// finish notes that id is no longer pending. The next entry of its key becomes ready.
func (b BusyKeys) finish(id streamid.ID) error {
	k, err := b.OfPending(id)
	if err == nil {
		err = b.noteLeaving(k.Hash, id)
	}
	switch {
	case err != nil:
		return err
	case b.Table.Fair():
		return b.finishFair(k)
	case k.Queued == 0:
		return b.free(k)
	}
	return keyspace.FirstError(b.promote(k, b.drawRank()), b.Tx.Step(ParkUnits))
}

// Begin notes that the ready entry of k becomes pending.
func (b BusyKeys) Begin(k *BusyKey) error {
	if b.Table.Fair() {
		return b.beginFair(k)
	}
	b.ReturnRank()
	return keyspace.FirstError(b.Change(k, k.ID, 0), b.unlist(k.Hash, k.ID))
}

// Drop forgets the parked or ready entry id of k, because the stream no longer has it, or because it is after the position. If it
// was ready, the next entry of k takes its place.
func (b BusyKeys) Drop(k *BusyKey, id streamid.ID) (err error) {
	if b.Stopped() {
		b.Tx.TouchKey(&b.H.Key)
	}
	// Workers that delete their entries raise MaxDeleted too. But only compaction deletes parked entries as a rule.
	wasTrimmed := b.H.startsAfter(id) && (b.H.MaxDeleted.Less(id) || b.H.Removed.Trimmed > 0 && b.H.Compaction.Field == "")
	if wasTrimmed && b.Tx.Level < level.LossesAreCounted {
		b.Tx.AddMissed(b.H, b.G, 1)
	}
	switch {
	case id != k.ID:
		err = keyspace.FirstError(b.dequeue(k, id), b.save(k))
	case k.Queued > 0:
		b.G.Local.Rank = min(b.G.Local.Rank, k.Rank)
		err = b.promote(k, k.Rank)
	case k.InLine():
		b.ReturnRank()
		err = b.free(k)
	default:
		err = b.free(k)
	}
	return keyspace.FirstError(err, b.unlist(k.Hash, id))
}

// DropAll forgets all parked and ready entries, in a number of steps that does not depend on theirs.
func (b BusyKeys) DropAll() (err error) {
	for _, p := range b.Table.Pages {
		for k := range p.All {
			if k.IsParked() {
				err = keyspace.FirstError(err, b.free(k))
			} else if k.Queued > 0 {
				k.Queued, k.Next = 0, streamid.ID{}
				err = keyspace.FirstError(err, b.save(k))
			}
		}
	}
	lo := AppendEpochKey(nil, b.H.Prefix, b.G.GID, b.Epoch)
	b.Tx.State.Removed = append(b.Tx.State.Removed, keyspace.KeyRange{Lo: lo, Hi: keyspace.After(lo)})
	b.H.LetGo(b.First, b.Last)
	b.Tx.NoteGroup(b.H, b.G, protocol.SectionHeld, b.First, b.Last)
	b.Epoch++
	b.G.Wait.Listed, b.G.Wait.Relay = 0, relayState{Released: b.G.Wait.Relay.Released}
	b.Parked, b.First, b.Last = 0, streamid.ID{}, streamid.ID{}
	b.Ready, b.SpiltReady, b.FirstRank = 0, 0, b.NextRank
	return err
}
