package streams

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// The records of an ordered group have the kind 'O'. After the number of the group comes an epoch, and then a part:
//
//	+---------+-----------+------+------------------+
//	| gid u64 | epoch u64 | part | rest             |   value
//	+---------+-----------+------+------------------+
//	            0           't'    page u8              page of the table of busy keys (ordered_table.go)
//	            0           'k'    hash 16              busy key outside the table, with a pending entry
//	            0           'i'    ID 16                the hash of that key, by the pending entry
//	            0           'c'    hash 16              in a fair group, in place of 'k': how many 'i' name the key, uvarint
//	            from 1      'k'    hash 16              busy key outside the table, with a ready entry
//	            from 1      'p'    ID 16                the hash of a parked or ready entry's key
//	            from 1      'q'    hash 16, ID 16       nothing: an entry in the queue of its key, behind the first
//	            from 1      'r'    rank u64             the hash of a key outside the table, by its rank
//	            from 1      'h'    hash 16              the count of a key in the ancestors of a partition, uvarint (partition_relay.go)
//	            from 1      's'    number u64           the hash of a key whose count the children must get again
//
// Epoch 0 holds what is known about pending entries, and the group's present epoch all about parked ones. A move that keeps
// none of these begins the next epoch, and so drops a million parked IDs with one range tombstone.
const (
	orderPage    = 't'
	orderBusy    = 'k'
	orderPending = 'i'
	orderCount   = 'c'
	orderParked  = 'p'
	orderQueue   = 'q'
	orderReady   = 'r'
	orderHeld    = 'h'
	orderStale   = 's'

	orderKeyHead = 8 + 8 + 1 // bytes between the kind and the rest
)

// orderRestBytes is the length of the rest in the keys of each part.
var orderRestBytes = map[byte]int{
	orderPage: 1, orderBusy: idBytes, orderPending: idBytes, orderCount: idBytes, orderParked: idBytes, orderQueue: 2 * idBytes, orderReady: 8,
	orderHeld: idBytes, orderStale: 8,
}

// appendEpochKey appends the common prefix of the keys of one epoch of a group.
func appendEpochKey(dst, prefix []byte, gid, epoch uint64) []byte {
	return binary.BigEndian.AppendUint64(appendGIDKey(dst, prefix, kindOrder, gid), epoch)
}

// orderKey is a key of an ordered group, taken apart.
type orderKey struct {
	gid, epoch uint64
	part       byte
	rest       []byte
}

// parseOrderKey reads a key after its kind.
func parseOrderKey(b []byte) (k orderKey, ok bool) {
	if len(b) <= orderKeyHead {
		return k, false
	}
	k = orderKey{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), b[16], b[orderKeyHead:]}
	return k, len(k.rest) == orderRestBytes[k.part]
}

// keyHash is the first half of the SHA-256 of an entry's key. Keys with the same hash would only wait for each other.
type keyHash [idBytes]byte

func readKeyHash(r *keyspace.Reader) (hash keyHash) {
	readID(r).appendBytes(hash[:0])
	return hash
}

// storedHash reads a record that is a hash.
func storedHash(b []byte) (keyHash, error) {
	r := keyspace.NewReader(b)
	hash := readKeyHash(&r)
	return hash, r.Err("hash of a key", nil)
}

// groupOrdered is the bit in the version of a group's record that says that an ordering follows.
const groupOrdered = 16

// ordering is the part of a group's record that only an ordered group has. All numbers but pages are uvarints.
//
//	+----------------------+-------+--------+-------+-------------+------------+--------------+------------+
//	| field: length, bytes | epoch | parked | ready | firstRank   | nextRank   | spiltPending | spiltReady |
//	+----------------------+-------+--------+-------+-------------+------------+--------------+------------+
//	| pages u64 | first, last: short IDs |
//	+-----------+------------------------+
//
// Unless keyless is zero, a zero byte and keyless come first. A field is never empty, so its length cannot be mistaken for that byte.
type ordering struct {
	field string // its first value is the key of an entry
	epoch uint64

	parked      uint64 // entries that the group has passed and not delivered, the ready ones included
	first, last ID     // the least of them, and an upper bound; 0-0 if there is none

	// Each key with a ready entry has a rank, and keys are served in the order of their ranks. An index by ID would make each
	// read cross the tombstones between an old backlog and the position of the group.
	ready     uint64
	firstRank uint64 // lower bound of the ranks in use
	nextRank  uint64

	pages                    uint64 // a bit for each page of the table that has a key
	spiltPending, spiltReady uint64 // busy keys outside the table

	keyless uint64 // entries without the field that the position has passed; see entries_keyless.go

	turns keyTurns // stored at the end of the group's record

	table *busyTable // nil until a command needs it
}

func newOrdering(field []byte) *ordering {
	return &ordering{field: string(field), epoch: 1, firstRank: 1, nextRank: 1}
}

func (o *ordering) append(b []byte) []byte {
	if o.keyless > 0 {
		b = keyspace.AppendUvarints(b, 0, o.keyless)
	}
	b = wire.AppendBytes(b, []byte(o.field))
	b = keyspace.AppendUvarints(b, o.epoch, o.parked, o.ready, o.firstRank, o.nextRank, o.spiltPending, o.spiltReady)
	return o.last.appendShort(o.first.appendShort(binary.BigEndian.AppendUint64(b, o.pages)))
}

func readOrdering(r *keyspace.Reader) *ordering {
	var keyless uint64
	field := r.Bytes()
	if len(field) == 0 {
		keyless = r.Uvarint()
		field = r.Bytes()
		r.Require(keyless > 0 && len(field) > 0)
	}
	return &ordering{
		field: string(field), epoch: r.Uvarint(), parked: r.Uvarint(), ready: r.Uvarint(), firstRank: r.Uvarint(), nextRank: r.Uvarint(),
		spiltPending: r.Uvarint(), spiltReady: r.Uvarint(), pages: r.U64(), first: readShortID(r), last: readShortID(r), keyless: keyless,
	}
}

// print shows o in words; nothing if it is nil.
func (o *ordering) print() string {
	if o == nil {
		return ""
	}
	optional := o.turns.print()
	if o.keyless > 0 {
		optional += fmt.Sprintf(" keyless=%d", o.keyless)
	}
	return fmt.Sprintf(" ordered=[%q epoch=%d parked=%d,%v,%v ready=%d ranks=%d,%d pages=%#x spilt=%d,%d%s]",
		o.field, o.epoch, o.parked, o.first, o.last, o.ready, o.firstRank, o.nextRank, o.pages, o.spiltPending, o.spiltReady, optional)
}

// keyOf returns the key of the entry with the record raw. Without the field, the key is the empty string.
func (o *ordering) keyOf(raw []byte) []byte {
	for field, value := range entryFields(raw) {
		if string(field) == o.field {
			return value
		}
	}
	return nil
}

// hashOf returns the hash of that key.
func (o *ordering) hashOf(raw []byte) keyHash {
	sum := sha256.Sum256(o.keyOf(raw))
	return keyHash(sum[:])
}

// busyKey is a key that has a pending entry or a ready one.
//
//	+---------+-------------+----------------+----------------+-------------------------------------+
//	| hash 16 | id short ID | rank uvarint   | queued uvarint | next: short ID, if queued is not 0  |
//	+---------+-------------+----------------+----------------+-------------------------------------+
//
// Outside the table, the epoch in which the record was written follows as a uvarint. The queue of an older epoch is empty.
type busyKey struct {
	hash   keyHash
	id     ID     // the pending or ready entry
	rank   uint64 // zero: id is pending; see also rankFull
	queued uint64 // entries that are parked behind id
	next   ID     // the least of them

	slot int // in the table, or noSlot
}

// noSlot is the slot of a key outside the table.
const noSlot = -1

// isParked reports whether k.id is still to be delivered, and inLine whether it is ready for that. They differ only for a key that is full.
func (k *busyKey) isParked() bool { return k.rank != 0 }
func (k *busyKey) inLine() bool   { return k.rank != 0 && k.rank != rankFull }

func (k *busyKey) append(b []byte) []byte {
	b = k.id.appendShort(append(b, k.hash[:]...))
	b = binary.AppendUvarint(binary.AppendUvarint(b, k.rank), k.queued)
	if k.queued > 0 {
		b = k.next.appendShort(b)
	}
	return b
}

func readBusyKey(r *keyspace.Reader, slot int) busyKey {
	k := busyKey{hash: readKeyHash(r), id: readShortID(r), rank: r.Uvarint(), queued: r.Uvarint(), slot: slot}
	if k.queued > 0 {
		k.next = readShortID(r)
	}
	return k
}

// decodeSpilt reads the record of a key outside the table, as it is in an epoch.
func decodeSpilt(b []byte, epoch uint64) (busyKey, error) {
	r := keyspace.NewReader(b)
	k := readBusyKey(&r, noSlot)
	if r.Uvarint() < epoch {
		k.queued, k.next = 0, ID{}
	}
	return k, r.Err("busy key", nil)
}

func (k *busyKey) print() string {
	return fmt.Sprintf("%x %v rank=%d queued=%d,%v", k.hash, k.id, k.rank, k.queued, k.next)
}

// print describes k for state.PrintKey.
func (k orderKey) print() string {
	at := fmt.Sprintf("gid=%d epoch=%d", k.gid, k.epoch)
	switch k.part {
	case orderPage:
		return fmt.Sprintf("%s page %d", at, k.rest[0])
	case orderBusy:
		return fmt.Sprintf("%s busy %x", at, k.rest)
	case orderPending:
		return fmt.Sprintf("%s pending %v", at, idOfKey(k.rest))
	case orderCount:
		return fmt.Sprintf("%s count %x", at, k.rest)
	case orderParked:
		return fmt.Sprintf("%s parked %v", at, idOfKey(k.rest))
	case orderQueue:
		return fmt.Sprintf("%s queue %x %v", at, k.rest[:idBytes], idOfKey(k.rest))
	}
	return fmt.Sprintf("%s ready %d", at, binary.BigEndian.Uint64(k.rest))
}

// printOrderValue describes a record of an ordered group. rest is its key after the kind.
func printOrderValue(rest, value []byte) (string, error) {
	key, ok := parseOrderKey(rest)
	switch {
	case !ok || key.part == orderQueue && len(value) != 0:
		return "", fmt.Errorf("stream: record of an ordered group with the key %x and %d bytes in the value", rest, len(value))
	case key.part == orderQueue:
		return "-", nil
	case key.part == orderCount || key.part == orderHeld:
		n, err := storedCount(value)
		return fmt.Sprint(n), err
	case key.part == orderBusy:
		k, err := decodeSpilt(value, 0)
		return k.print(), err
	case key.part == orderPage:
		var text []byte
		p, err := decodeBusyPage(int(key.rest[0]), value)
		for k := range p.all {
			text = fmt.Appendf(text, "[%d: %s]", k.slot, k.print())
		}
		return string(text), err
	}
	hash, err := storedHash(value)
	return fmt.Sprintf("%x", hash), err
}
