package streams

import (
	"encoding/binary"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A fair group is an ordered group whose keys may each have several pending entries. Only a fair group has KEY-PENDING among
// its limits. It uses the same table, queues and ranks, with two differences:
//
//   - Each pending entry has a busyKey of its own, which has no queue and is found only by the ID. The pending entries of a key are
//     counted: in memory for those in the table, and in a record for the others.
//   - A key with parked entries has one more busyKey, for the first of these and for the queue. While the key has all its
//     pending entries, its rank is rankFull. Otherwise it stands in the line.
//
// For example, KEY-PENDING is 2, and the entries 1-0 to 4-0 have the key a:
//
//	command          reply      pending    first parked    queue
//	XREADGROUP >     1-0 2-0    1-0 2-0    3-0, rankFull   4-0
//	XACK 2-0                    1-0        3-0, rank 1     4-0
//	XREADGROUP >     3-0        1-0 3-0    4-0, rankFull
//
// A key with rankFull always has a pending entry, here or in an ancestor, so an acknowledgement will put it back into the line.

const (
	// firstKeyPending is the KEY-PENDING of a new group.
	firstKeyPending = 8
	// anyKeyPending is stored for KEY-PENDING OFF, because zero means that the group is not fair.
	anyKeyPending = maxLimit + 1

	// rankFull is the rank of a key that has parked entries and does not stand in the line.
	rankFull = math.MaxUint64
)

var (
	errFairField = resp.Err("ERR FAIR must name a field of 1 to 256 bytes")
	errFairNoAck = resp.Err("ERR NOACK is not supported in a fair group")
	errFairForce = resp.Err("ERR FORCE is not supported in a fair group")
	errFairOrder = resp.Err("ERR a group is either ORDERED or FAIR")
)

func (g *group) fair() bool { return g.limits().keyPending != 0 }

func (p *groupRules) setKeyPending(value []byte) bool {
	if command.IsWord(value, "OFF") {
		p.limits.keyPending = anyKeyPending
		return true
	}
	return setCount(&p.limits.keyPending, value, maxLimit)
}

// shownKeyPending returns KEY-PENDING, or zero if it is off.
func (l groupLimits) shownKeyPending() uint64 {
	if l.keyPending == anyKeyPending {
		return 0
	}
	return l.keyPending
}

// isFull reports whether the key with this hash has all the pending entries that a fair group allows. Those in the
// ancestors of a partition count too, and make the key of an ordered group full as well; see partition_relay.go.
func (b busyKeys) isFull(hash keyHash) (bool, error) {
	held, err := b.inAncestors(hash)
	if err != nil || !b.table.fair() || held == heldWholly {
		return held > 0, err
	}
	spilt, err := b.spiltCount(hash)
	return held+b.table.counts[hash]+spilt >= b.g.limits().keyPending, err
}

func (b busyKeys) countKey(hash keyHash) []byte { return append(b.key(0, orderCount), hash[:]...) }

// spiltCount returns the number of pending entries of a key outside the table.
func (b busyKeys) spiltCount(hash keyHash) (uint64, error) {
	if b.spiltPending == 0 {
		return 0, nil
	}
	v, ok, err := b.tx.KV.Get(b.countKey(hash))
	if err != nil || !ok {
		return 0, err
	}
	return storedCount(v)
}

// storedCount reads a record that is such a number.
func storedCount(b []byte) (uint64, error) {
	r := keyspace.NewReader(b)
	n := r.Uvarint()
	r.Require(n > 0)
	return n, r.Err("pending entries of a key", nil)
}

// spillFair writes the records of a pending entry outside the table.
func (b busyKeys) spillFair(k *busyKey) error {
	n, err := b.spiltCount(k.hash)
	b.spiltPending++
	return keyspace.FirstError(err, b.tx.Batch.Set(b.countKey(k.hash), binary.AppendUvarint(nil, n+1)), b.tx.Batch.Set(b.pendingKey(k.id), k.hash[:]))
}

// unspillFair is the reverse of spillFair.
func (b busyKeys) unspillFair(k *busyKey) error {
	n, err := b.spiltCount(k.hash)
	b.spiltPending--
	err = keyspace.FirstError(err, b.tx.Batch.Delete(b.pendingKey(k.id)))
	if n > 1 {
		return keyspace.FirstError(err, b.tx.Batch.Set(b.countKey(k.hash), binary.AppendUvarint(nil, n-1)))
	}
	return keyspace.FirstError(err, b.tx.Batch.Delete(b.countKey(k.hash)))
}

// beginFair is begin in a fair group. If k has further entries, it goes to the back of the line.
func (b busyKeys) beginFair(k *busyKey) error {
	b.returnRank()
	err := keyspace.FirstError(b.occupy(k.hash, k.id, 0), b.unlist(k.hash, k.id))
	if k.queued == 0 {
		return keyspace.FirstError(err, b.free(k))
	}
	rank, errRank := b.rankFor(k.hash)
	return keyspace.FirstError(err, errRank, b.promote(k, rank))
}

// finishFair is finish in a fair group, for the pending entry of k.
func (b busyKeys) finishFair(k *busyKey) error {
	hash := k.hash
	err := b.free(k)
	if err != nil || b.parked == 0 {
		return err
	}
	waiting, err := b.find(hash)
	if err != nil || waiting == nil {
		return err
	}
	return b.rejoin(waiting)
}

// rejoin puts k back into the line, if it has left that and has room for a pending entry now.
func (b busyKeys) rejoin(k *busyKey) error {
	if k.rank != rankFull {
		return nil
	}
	rank, err := b.rankFor(k.hash)
	if err != nil || rank == rankFull {
		return err
	}
	return b.change(k, k.id, rank)
}

// rejoinAll is rejoin for the keys in the table of g, whose KEY-PENDING was raised. Other keys follow with their next acknowledgement,
// because there may be a million.
func (tx *Tx) rejoinAll(h *Head, g *group) error {
	if g.parked() == 0 {
		return nil
	}
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return err
	}
	for _, p := range b.table.pages {
		for k := range p.all {
			err = keyspace.FirstError(err, b.rejoin(k))
		}
	}
	return err
}
