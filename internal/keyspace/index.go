package keyspace

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"millrace/internal/format/partition"
	"millrace/internal/kv"
)

// The index of names. Each name has an index key from the moment it is registered until it
// is removed. The key is in the slot of the name, after all other keys of the slot's names.
// It has no value. Integers are big-endian.
//
//	 0      2        4      9      9+n
//	+------+--------+------+------+
//	| slot | 0xFFFE | hash | name |
//	| u16  | u16    | u40  | n B  |
//	+------+--------+------+------+
//
// SCAN, KEYS and RANDOMKEY walk this index. It orders names by slot and then by hash. Both
// are the same on every node and never change, so that a client can continue a SCAN at any
// node and after any change of leader. A SCAN cursor must be a number; otherwise the names
// themselves could be the order.

// Place is a place in the order of the index: slot<<39 | hash. A walk may begin at any
// place, not only at one that has a name. Clients see places as cursors, and many keep
// numbers as doubles, which are exact up to 2^53: 14 bits of slot leave 39 for the hash.
type Place uint64

const (
	// HashBits is the width of the hash in a cursor, and HashMask has these bits set.
	HashBits = 39
	HashMask = 1<<HashBits - 1

	indexPrefixLen = 4
	indexHashLen   = (HashBits + 7) / 8
)

// Slot returns the slot of p.
func (p Place) Slot() uint16 { return uint16(p >> HashBits) }

// Hash returns the position of p in its slot.
func (p Place) Hash() uint64 { return uint64(p) & HashMask }

// placeOf returns the place of a name. One step of a walk returns all names of a place, so
// the hash must be one for which nobody can construct many names with equal hashes.
func placeOf(name []byte) Place {
	sum := sha256.Sum256(name)
	return Place(kv.Slot(name))<<HashBits | Place(binary.BigEndian.Uint64(sum[:])>>(64-HashBits))
}

// appendKey appends the common prefix of the index keys of all names at p. Keys of greater
// places are greater.
func (p Place) appendKey(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, p.Slot())
	dst = binary.BigEndian.AppendUint16(dst, IndexLen)
	dst = append(dst, byte(p.Hash()>>32))
	return binary.BigEndian.AppendUint32(dst, uint32(p.Hash()))
}

// IndexKey returns the key of the index record of name.
func IndexKey(name []byte) []byte {
	return append(placeOf(name).appendKey(make([]byte, 0, indexPrefixLen+indexHashLen+len(name))), name...)
}

// ParseIndexKey returns the place and the name in an index key. name shares memory with
// key.
func ParseIndexKey(key []byte) (p Place, name []byte, ok bool) {
	if len(key) < indexPrefixLen+indexHashLen || binary.BigEndian.Uint16(key[2:]) != IndexLen {
		return 0, nil, false
	}
	p = Place(binary.BigEndian.Uint16(key))<<HashBits | Place(key[4])<<32 | Place(binary.BigEndian.Uint32(key[5:]))
	return p, key[indexPrefixLen+indexHashLen:], true
}

// AfterSlot returns the first place after slot. For the last slot it is EndPlace.
func AfterSlot(slot uint16) Place { return Place(slot)<<HashBits + 1<<HashBits }

// EndPlace comes after the place of every name.
const EndPlace Place = kv.Slots << HashBits

// EachKey calls f on the names from a place on, up to the end of the shard's slots, in
// order, until f returns false or an error. name is valid only during the call.
func (tx *Tx) EachKey(from Place, f func(p Place, name []byte) (bool, error)) error {
	return tx.eachKeyUpTo(from, tx.LastSlot, f)
}

// eachKeyUpTo is EachKey, but ends with the slot last.
func (tx *Tx) eachKeyUpTo(from Place, last uint16, f func(p Place, name []byte) (bool, error)) (err error) {
	lo := from.appendKey(nil)
	first, hi := kv.SlotBounds(tx.FirstSlot, min(last, tx.LastSlot))
	if string(lo) < string(first) {
		lo = first
	}
	if string(lo) >= string(hi) {
		return nil
	}
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return fmt.Errorf("iterate over the index of names: %w", err)
	}
	defer func() { err = FirstError(err, it.Close()) }()
	ok := it.First()
	for ok {
		key := it.Key()
		if n := binary.BigEndian.Uint16(key[2:]); n != IndexLen {
			// The index of a slot comes after its names and before the system keys.
			slot := binary.BigEndian.Uint16(key)
			if n == kv.SystemLen {
				_, next := kv.SlotBounds(slot, slot)
				ok = it.SeekGE(next)
			} else {
				ok = it.SeekGE((Place(slot) << HashBits).appendKey(nil))
			}
			continue
		}
		p, name, valid := ParseIndexKey(key)
		if !valid {
			return fmt.Errorf("stream: %s is not an index key", PrintKey(key, nil))
		}
		more, err := f(p, name)
		if err == nil && more {
			err = tx.Step(1)
		}
		if err != nil || !more {
			return err
		}
		ok = it.Next()
	}
	if err := it.Error(); err != nil {
		return fmt.Errorf("iterate over the index of names: %w", err)
	}
	return nil
}

// NoneExpired reports whether the deadlines of all keys are still to come. Then a look at the index is enough
// to know that a name exists, and its metadata need not be read.
func (tx *Tx) NoneExpired() (bool, error) {
	sys, err := tx.System()
	if err != nil {
		return false, err
	}
	return sys.Deadlines.FirstMS == 0 || sys.Deadlines.FirstMS > tx.NowMS, nil
}

// Life returns the type of an indexed key, and whether the key is alive, that is, not
// past its deadline.
func (tx *Tx) Life(name []byte) (t Type, alive bool, err error) {
	if tx.Store != nil { // the metadata may only be in memory
		h, err := tx.Key(name)
		if err != nil || h == nil {
			return 0, false, err
		}
		return h.Type, true, nil
	}
	v, ok, err := tx.KV.Get(MetaKey(name))
	if err != nil {
		return 0, false, fmt.Errorf("read head of %q: %w", name, err)
	}
	if !ok {
		return 0, false, fmt.Errorf("stream: the index names %q, which does not exist", name)
	}
	r := NewReader(v)
	known, _, err := tx.Types.readType(name, &r)
	expireAtMS := r.Varint()
	if err != nil || r.Bad {
		return 0, false, fmt.Errorf("stream: head of %q cannot be decoded", name)
	}
	return known.Number, expireAtMS == 0 || tx.NowMS < expireAtMS, nil
}

// Hidden reports whether a name is that of a partition. The commands that list or count keys leave those out, so
// that a partitioned stream has one name. Only a name with the form of a partition costs a look-up.
func (tx *Tx) Hidden(name []byte) (bool, error) {
	if _, _, ok := partition.ParseName(name); !ok {
		return false, nil
	}
	h, err := tx.LoadKey(name)
	return h != nil && h.Hidden, err
}
