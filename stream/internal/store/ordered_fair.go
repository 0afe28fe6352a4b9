package store

import (
	"encoding/binary"
	"math"

	"millrace/internal/keyspace"
)

// A fair group is an ordered group whose keys may each have several pending entries. Only a fair group has KEY-PENDING among
// its limits. It uses the same table, queues and ranks, with two differences:
//
//   - Each pending entry has a BusyKey of its own, which has no queue and is found only by the ID. The pending entries of a key are
//     counted: in memory for those in the table, and in a record for the others.
//   - A key with parked entries has one more BusyKey, for the first of these and for the queue. While the key has all its
//     pending entries, its rank is RankFull. Otherwise it stands in the line.
//
// For example, KEY-PENDING is 2, and the entries 1-0 to 4-0 have the key a:
//
//	command          reply      pending    first parked    queue
//	XREADGROUP >     1-0 2-0    1-0 2-0    3-0, RankFull   4-0
//	XACK 2-0                    1-0        3-0, rank 1     4-0
//	XREADGROUP >     3-0        1-0 3-0    4-0, RankFull
//
// A key with RankFull always has a pending entry, here or in an ancestor, so an acknowledgement will put it back into the line.

// The default and the special rank of a fair group.
const (
	// FirstKeyPending is the KEY-PENDING of a new group.
	FirstKeyPending = 8

	// RankFull is the rank of a key that has parked entries and does not stand in the line.
	RankFull = math.MaxUint64
)

// Fair reports whether g is a fair group.
func (g *Group) Fair() bool { return g.Limits().KeyPending != 0 }

// IsFull reports whether the key with this hash has all the pending entries that a fair group allows. Those in the
// ancestors of a partition count too, and make the key of an ordered group full as well; see partitions/relay.go.
func (b BusyKeys) IsFull(hash KeyHash) (bool, error) {
	held, err := b.inAncestors(hash)
	if err != nil || !b.Table.Fair() || held == HeldWholly {
		return held > 0, err
	}
	spilt, err := b.spiltCount(hash)
	return held+b.Table.counts[hash]+spilt >= b.G.Limits().KeyPending, err
}

func (b BusyKeys) countKey(hash KeyHash) []byte { return append(b.Key(0, OrderCount), hash[:]...) }

// spiltCount returns the number of pending entries of a key outside the table.
func (b BusyKeys) spiltCount(hash KeyHash) (uint64, error) {
	if b.SpiltPending == 0 {
		return 0, nil
	}
	v, ok, err := b.Tx.KV.Get(b.countKey(hash))
	if err != nil || !ok {
		return 0, err
	}
	return StoredCount(v)
}

// StoredCount reads a record that is such a number.
func StoredCount(b []byte) (uint64, error) {
	r := keyspace.NewReader(b)
	n := r.Uvarint()
	r.Require(n > 0)
	return n, r.Err("pending entries of a key", nil)
}

// spillFair writes the records of a pending entry outside the table.
func (b BusyKeys) spillFair(k *BusyKey) error {
	n, err := b.spiltCount(k.Hash)
	b.SpiltPending++
	return keyspace.FirstError(err, b.Tx.Batch.Set(b.countKey(k.Hash), binary.AppendUvarint(nil, n+1)), b.Tx.Batch.Set(b.PendingKey(k.ID), k.Hash[:]))
}

// unspillFair is the reverse of spillFair.
func (b BusyKeys) unspillFair(k *BusyKey) error {
	n, err := b.spiltCount(k.Hash)
	b.SpiltPending--
	err = keyspace.FirstError(err, b.Tx.Batch.Delete(b.PendingKey(k.ID)))
	if n > 1 {
		return keyspace.FirstError(err, b.Tx.Batch.Set(b.countKey(k.Hash), binary.AppendUvarint(nil, n-1)))
	}
	return keyspace.FirstError(err, b.Tx.Batch.Delete(b.countKey(k.Hash)))
}

// beginFair is Begin in a fair group. If k has further entries, it goes to the back of the line.
func (b BusyKeys) beginFair(k *BusyKey) error {
	b.ReturnRank()
	err := keyspace.FirstError(b.Occupy(k.Hash, k.ID, 0), b.unlist(k.Hash, k.ID))
	if k.Queued == 0 {
		return keyspace.FirstError(err, b.free(k))
	}
	rank, errRank := b.rankFor(k.Hash)
	return keyspace.FirstError(err, errRank, b.promote(k, rank))
}

// finishFair is finish in a fair group, for the pending entry of k.
func (b BusyKeys) finishFair(k *BusyKey) error {
	hash := k.Hash
	err := b.free(k)
	if err != nil || b.Parked == 0 {
		return err
	}
	waiting, err := b.Find(hash)
	if err != nil || waiting == nil {
		return err
	}
	return b.rejoin(waiting)
}

// rejoin puts k back into the line, if it has left that and has room for a pending entry now.
func (b BusyKeys) rejoin(k *BusyKey) error {
	if k.Rank != RankFull {
		return nil
	}
	rank, err := b.rankFor(k.Hash)
	if err != nil || rank == RankFull {
		return err
	}
	return b.Change(k, k.ID, rank)
}

// RejoinAll is rejoin for the keys in the table of g, whose KEY-PENDING was raised. Other keys follow with their next acknowledgement,
// because there may be a million.
func (tx *Tx) RejoinAll(h *Head, g *Group) error {
	if g.Parked() == 0 {
		return nil
	}
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return err
	}
	for _, p := range b.Table.Pages {
		for k := range p.All {
			err = keyspace.FirstError(err, b.rejoin(k))
		}
	}
	return err
}
