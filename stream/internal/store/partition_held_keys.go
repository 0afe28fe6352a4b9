package store

import (
	"encoding/binary"
	"math"
	"sort"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// MaxHeldKeys bounds a list. While a parent has more keys, its children go on waiting.
const MaxHeldKeys = 1000

// HeldKeys lists keys by rising hashes, each with the number of its pending entries in the ancestors.
//
//	+---------+-----------+
//	| hash 16 | count u16 |   for each key
//	+---------+-----------+
type HeldKeys string

const (
	// HeldKeyBytes is the size of one key with its count.
	HeldKeyBytes = streamid.Size + 2
	// HeldWholly is the count of a key with parked entries. These go first, so the child delivers none of that key.
	HeldWholly = math.MaxUint16
)

// Len returns the number of keys in l.
func (l HeldKeys) Len() int { return len(l) / HeldKeyBytes }

func (l HeldKeys) hashAt(i int) string { return string(l[i*HeldKeyBytes:][:streamid.Size]) }

func (l HeldKeys) countAt(i int) uint64 {
	return uint64(l[i*HeldKeyBytes+streamid.Size])<<8 | uint64(l[i*HeldKeyBytes+streamid.Size+1])
}

// All yields the keys with their counts.
func (l HeldKeys) All(yield func(KeyHash, uint64) bool) {
	for i := 0; i < l.Len() && yield(KeyHash([]byte(l.hashAt(i))), l.countAt(i)); {
		i++
	}
}

// Count returns the count of a key, or zero if it is not held.
func (l HeldKeys) Count(hash KeyHash) uint64 {
	i := sort.Search(l.Len(), func(i int) bool { return l.hashAt(i) >= string(hash[:]) })
	if i == l.Len() || l.hashAt(i) != string(hash[:]) {
		return 0
	}
	return l.countAt(i)
}

// Valid reports whether a parent could have made l.
func (l HeldKeys) Valid() bool {
	for i := range l.Len() {
		if l.countAt(i) == 0 || i > 0 && l.hashAt(i) <= l.hashAt(i-1) {
			return false
		}
	}
	return len(l)%HeldKeyBytes == 0 && l.Len() <= MaxHeldKeys
}

// relayState is the part of a GroupWait for relayed keys.
//
//	+-------------------------------------------------------+-------------+----------------------+
//	| opened, sweeping, StaleFrom, StaleTo, held: uvarints  | released u8 | cursor 16, freed 16  |
//	+-------------------------------------------------------+-------------+----------------------+
type relayState struct {
	// As a parent. Opened and Sweeping count cuts that it owes, from the oldest on.
	Opened, Sweeping   uint64  // the children that have all pages; those that are getting them, or zero
	Cursor             KeyHash // the next page begins here
	StaleFrom, StaleTo uint64  // the numbers of the records of OrderStale; StaleTo is the next one

	// As a child.
	Held     uint64  // records of OrderHeld
	Released bool    // it frees these; if it is open, its wait ends then
	Freed    KeyHash // it has freed those before this one
}

func (s *relayState) append(b []byte) []byte {
	b = wire.AppendBool(keyspace.AppendUvarints(b, s.Opened, s.Sweeping, s.StaleFrom, s.StaleTo, s.Held), s.Released)
	return append(append(b, s.Cursor[:]...), s.Freed[:]...)
}

func readRelay(r *keyspace.Reader) relayState {
	s := relayState{Opened: r.Uvarint(), Sweeping: r.Uvarint(), StaleFrom: r.Uvarint(), StaleTo: r.Uvarint(), Held: r.Uvarint(), Released: r.Bool()}
	s.Cursor, s.Freed = readKeyHash(r), readKeyHash(r)
	r.Require(s != relayState{} && s.StaleFrom <= s.StaleTo)
	return s
}

// Stale returns the number of records of OrderStale.
func (s *relayState) Stale() uint64 { return s.StaleTo - s.StaleFrom }

// Records returns the number of records that s stands for.
func (s *relayState) Records() uint64 { return s.Held + s.Stale() }

// DropCuts notes that the children of the n oldest cuts were released.
func (s *relayState) DropCuts(n uint64) {
	s.Opened, s.Sweeping = s.Opened-min(s.Opened, n), s.Sweeping-min(s.Sweeping, n)
	if s.Sweeping == 0 {
		s.Cursor = KeyHash{}
	}
}

func (b BusyKeys) heldKey(hash KeyHash) []byte { return append(b.Key(b.Epoch, OrderHeld), hash[:]...) }

// StaleKey returns the key of the record of OrderStale with the number n.
func (b BusyKeys) StaleKey(n uint64) []byte {
	return binary.BigEndian.AppendUint64(b.Key(b.Epoch, OrderStale), n)
}

// heldRecord returns the count in the record of a held key, or zero if it has none.
func (b BusyKeys) heldRecord(hash KeyHash) (uint64, error) {
	if b.G.Wait.Relay.Held == 0 {
		return 0, nil
	}
	v, ok, err := b.Tx.KV.Get(b.heldKey(hash))
	if err != nil || !ok {
		return 0, err
	}
	return StoredCount(v)
}

// inAncestors returns the number of pending entries that a key has in the ancestors of the partition, or HeldWholly.
func (b BusyKeys) inAncestors(hash KeyHash) (uint64, error) {
	n, err := b.heldRecord(hash)
	return max(n, b.G.Wait.Held.Count(hash)), err
}

// RelayedCount is inAncestors for the children of the partition.
func (b BusyKeys) RelayedCount(hash KeyHash) (uint64, error) {
	n, err := b.inAncestors(hash)
	k, errOwn := b.Find(hash)
	switch err = keyspace.FirstError(err, errOwn); {
	case k != nil && (k.IsParked() || k.Queued > 0):
		return HeldWholly, err
	case k != nil:
		return n + 1, err
	case !b.Table.Fair():
		return n, err
	}
	spilt, errSpilt := b.spiltCount(hash)
	return n + b.Table.counts[hash] + spilt, keyspace.FirstError(err, errSpilt)
}

// noteStale has the count of a key sent again, if a child may have got it.
func (b BusyKeys) noteStale(hash KeyHash) error {
	s := &b.G.Wait.Relay
	if s.Opened+s.Sweeping == 0 {
		return nil
	}
	s.StaleTo++
	return b.Tx.Batch.Set(b.StaleKey(s.StaleTo-1), hash[:])
}

// Hold sets the count of a key in the ancestors. If the key has room now, it joins the line.
func (b BusyKeys) Hold(hash KeyHash, n uint64) error {
	old, err := b.heldRecord(hash)
	if err != nil || n == old {
		return err
	}
	s := &b.G.Wait.Relay
	if s.Held = s.Held + min(n, 1) - min(old, 1); n == 0 {
		err = b.Tx.Batch.Delete(b.heldKey(hash))
	} else {
		err = b.Tx.Batch.Set(b.heldKey(hash), binary.AppendUvarint(nil, n))
	}
	return keyspace.FirstError(err, b.HeldLess(hash))
}

// HeldLess follows a change of the count of a key in the ancestors.
func (b BusyKeys) HeldLess(hash KeyHash) error {
	if err := b.noteStale(hash); err != nil || b.Parked == 0 {
		return err
	}
	k, err := b.Find(hash)
	if k == nil || err != nil {
		return err
	}
	return b.rejoin(k)
}

// noteLeaving makes the group tell its children of a key again if the pending or parked entry id, which is leaving that state, is an old one.
func (b BusyKeys) noteLeaving(hash KeyHash, id streamid.ID) error {
	if b.G.Wait.Owed == 0 {
		return nil
	}
	f := &b.H.Part.Family
	cut := f.Cuts[len(f.Cuts)-1]
	if !cut.Less(id) {
		b.G.Wait.Listed = 0
	}
	if !b.H.IsOrigin() && streamid.Greater(cut, f.Stray).Less(id) {
		return nil
	}
	return b.noteStale(hash)
}
