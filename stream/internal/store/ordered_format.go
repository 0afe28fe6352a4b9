package store

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
//	            from 1      'h'    hash 16              the count of a key in the ancestors of a partition, uvarint (partitions/relay.go)
//	            from 1      's'    number u64           the hash of a key whose count the children must get again
//
// Epoch 0 holds what is known about pending entries, and the group's present epoch all about parked ones. A move that keeps
// none of these begins the next epoch, and so drops a million parked IDs with one range tombstone.
const (
	OrderPage    = 't'
	OrderBusy    = 'k'
	OrderPending = 'i'
	OrderCount   = 'c'
	OrderParked  = 'p'
	OrderQueue   = 'q'
	OrderReady   = 'r'
	OrderHeld    = 'h'
	OrderStale   = 's'

	orderKeyHead = 8 + 8 + 1 // bytes between the kind and the rest
)

// orderRestBytes is the length of the rest in the keys of each part.
var orderRestBytes = map[byte]int{
	OrderPage: 1, OrderBusy: streamid.Size, OrderPending: streamid.Size, OrderCount: streamid.Size, OrderParked: streamid.Size, OrderQueue: 2 * streamid.Size, OrderReady: 8,
	OrderHeld: streamid.Size, OrderStale: 8,
}

// AppendEpochKey appends the common prefix of the keys of one epoch of a group.
func AppendEpochKey(dst, prefix []byte, gid, epoch uint64) []byte {
	return binary.BigEndian.AppendUint64(AppendGIDKey(dst, prefix, KindOrder, gid), epoch)
}

// OrderKey is a key of an ordered group, taken apart.
type OrderKey struct {
	GID, Epoch uint64
	Part       byte
	Rest       []byte
}

// ParseOrderKey reads a key after its kind.
func ParseOrderKey(b []byte) (k OrderKey, ok bool) {
	if len(b) <= orderKeyHead {
		return k, false
	}
	k = OrderKey{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), b[16], b[orderKeyHead:]}
	return k, len(k.Rest) == orderRestBytes[k.Part]
}

// KeyHash is the first half of the SHA-256 of an entry's key. Keys with the same hash would only wait for each other.
type KeyHash [streamid.Size]byte

func readKeyHash(r *keyspace.Reader) (hash KeyHash) {
	protocol.ReadID(r).AppendBytes(hash[:0])
	return hash
}

// StoredHash reads a record that is a hash.
func StoredHash(b []byte) (KeyHash, error) {
	r := keyspace.NewReader(b)
	hash := readKeyHash(&r)
	return hash, r.Err("hash of a key", nil)
}

// groupOrdered is the bit in the version of a group's record that says that an ordering follows.
const groupOrdered = 16

// Ordering is the part of a group's record that only an ordered group has. All numbers but pages are uvarints.
//
//	+----------------------+-------+--------+-------+-------------+------------+--------------+------------+
//	| field: length, bytes | epoch | parked | ready | FirstRank   | NextRank   | spiltPending | spiltReady |
//	+----------------------+-------+--------+-------+-------------+------------+--------------+------------+
//	| pages u64 | first, last: short IDs |
//	+-----------+------------------------+
//
// Unless Keyless is zero, a zero byte and Keyless come first. A field is never empty, so its length cannot be mistaken for that byte.
type Ordering struct {
	Field string // its first value is the key of an entry
	Epoch uint64

	Parked      uint64      // entries that the group has passed and not delivered, the ready ones included
	First, Last streamid.ID // the least of them, and an upper bound; 0-0 if there is none

	// Each key with a ready entry has a rank, and keys are served in the order of their ranks. An index by ID would make each
	// read cross the tombstones between an old backlog and the position of the group.
	Ready     uint64
	FirstRank uint64 // lower bound of the ranks in use
	NextRank  uint64

	Pages                    uint64 // a bit for each page of the table that has a key
	SpiltPending, SpiltReady uint64 // busy keys outside the table

	Keyless uint64 // entries without the field that the position has passed; see entries/append.go

	Turns KeyTurns // stored at the end of the group's record

	Table *busyTable // nil until a command needs it
}

// NewOrdering returns the ordering of a new group whose keys are the values of field.
func NewOrdering(field []byte) *Ordering {
	return &Ordering{Field: string(field), Epoch: 1, FirstRank: 1, NextRank: 1}
}

func (o *Ordering) append(b []byte) []byte {
	if o.Keyless > 0 {
		b = keyspace.AppendUvarints(b, 0, o.Keyless)
	}
	b = wire.AppendBytes(b, []byte(o.Field))
	b = keyspace.AppendUvarints(b, o.Epoch, o.Parked, o.Ready, o.FirstRank, o.NextRank, o.SpiltPending, o.SpiltReady)
	return o.Last.AppendShort(o.First.AppendShort(binary.BigEndian.AppendUint64(b, o.Pages)))
}

func readOrdering(r *keyspace.Reader) *Ordering {
	var keyless uint64
	field := r.Bytes()
	if len(field) == 0 {
		keyless = r.Uvarint()
		field = r.Bytes()
		r.Require(keyless > 0 && len(field) > 0)
	}
	return &Ordering{
		Field: string(field), Epoch: r.Uvarint(), Parked: r.Uvarint(), Ready: r.Uvarint(), FirstRank: r.Uvarint(), NextRank: r.Uvarint(),
		SpiltPending: r.Uvarint(), SpiltReady: r.Uvarint(), Pages: r.U64(), First: protocol.ReadShortID(r), Last: protocol.ReadShortID(r), Keyless: keyless,
	}
}

// Print shows o in words; nothing if it is nil.
func (o *Ordering) Print() string {
	if o == nil {
		return ""
	}
	optional := o.Turns.print()
	if o.Keyless > 0 {
		optional += fmt.Sprintf(" keyless=%d", o.Keyless)
	}
	return fmt.Sprintf(" ordered=[%q epoch=%d parked=%d,%v,%v ready=%d ranks=%d,%d pages=%#x spilt=%d,%d%s]",
		o.Field, o.Epoch, o.Parked, o.First, o.Last, o.Ready, o.FirstRank, o.NextRank, o.Pages, o.SpiltPending, o.SpiltReady, optional)
}

// KeyOf returns the key of the entry with the record raw. Without the field, the key is the empty string.
func (o *Ordering) KeyOf(raw []byte) []byte {
	for field, value := range EntryFields(raw) {
		if string(field) == o.Field {
			return value
		}
	}
	return nil
}

// HashOf returns the hash of that key.
func (o *Ordering) HashOf(raw []byte) KeyHash {
	sum := sha256.Sum256(o.KeyOf(raw))
	return KeyHash(sum[:])
}

// groupTurns is the bit in the version of a group's record that says that a KeyTurns follows. It needs level 4.
const groupTurns = 128

// KeyTurns is the part of an ordering by which the line and the position take turns. It is stored unless it is zero.
//
//	+------------------+-------------+
//	| probed: short ID | NewFirst u8 |
//	+------------------+-------------+
type KeyTurns struct {
	Probed   streamid.ID // the entries after the position and up to here are mixed
	NewFirst bool        // whether the next read begins at the position
}

func (t KeyTurns) append(b []byte) []byte {
	return wire.AppendBool(t.Probed.AppendShort(b), t.NewFirst)
}

func readKeyTurns(r *keyspace.Reader) KeyTurns { return KeyTurns{protocol.ReadShortID(r), r.Bool()} }

// print shows t in words; nothing if it is zero.
func (t KeyTurns) print() string {
	if t == (KeyTurns{}) {
		return ""
	}
	return fmt.Sprintf(" probed=%v newFirst=%v", t.Probed, t.NewFirst)
}

// BusyKey is a key that has a pending entry or a ready one.
//
//	+---------+-------------+----------------+----------------+-------------------------------------+
//	| hash 16 | id short ID | rank uvarint   | queued uvarint | next: short ID, if queued is not 0  |
//	+---------+-------------+----------------+----------------+-------------------------------------+
//
// Outside the table, the epoch in which the record was written follows as a uvarint. The queue of an older epoch is empty.
type BusyKey struct {
	Hash   KeyHash
	ID     streamid.ID // the pending or ready entry
	Rank   uint64      // zero: ID is pending; see also RankFull
	Queued uint64      // entries that are parked behind ID
	Next   streamid.ID // the least of them

	Slot int // in the table, or NoSlot
}

// NoSlot is the slot of a key outside the table.
const NoSlot = -1

// IsParked reports whether k.ID is still to be delivered.
func (k *BusyKey) IsParked() bool { return k.Rank != 0 }

// InLine reports whether k.ID is ready to be delivered. That differs from IsParked only for a key that is full.
func (k *BusyKey) InLine() bool { return k.Rank != 0 && k.Rank != RankFull }

func (k *BusyKey) append(b []byte) []byte {
	b = k.ID.AppendShort(append(b, k.Hash[:]...))
	b = binary.AppendUvarint(binary.AppendUvarint(b, k.Rank), k.Queued)
	if k.Queued > 0 {
		b = k.Next.AppendShort(b)
	}
	return b
}

func readBusyKey(r *keyspace.Reader, slot int) BusyKey {
	k := BusyKey{Hash: readKeyHash(r), ID: protocol.ReadShortID(r), Rank: r.Uvarint(), Queued: r.Uvarint(), Slot: slot}
	if k.Queued > 0 {
		k.Next = protocol.ReadShortID(r)
	}
	return k
}

// DecodeSpilt reads the record of a key outside the table, as it is in an epoch.
func DecodeSpilt(b []byte, epoch uint64) (BusyKey, error) {
	r := keyspace.NewReader(b)
	k := readBusyKey(&r, NoSlot)
	if r.Uvarint() < epoch {
		k.Queued, k.Next = 0, streamid.ID{}
	}
	return k, r.Err("busy key", nil)
}

func (k *BusyKey) print() string {
	return fmt.Sprintf("%x %v rank=%d queued=%d,%v", k.Hash, k.ID, k.Rank, k.Queued, k.Next)
}

// print describes k for state.PrintKey.
func (k OrderKey) print() string {
	at := fmt.Sprintf("gid=%d epoch=%d", k.GID, k.Epoch)
	switch k.Part {
	case OrderPage:
		return fmt.Sprintf("%s page %d", at, k.Rest[0])
	case OrderBusy:
		return fmt.Sprintf("%s busy %x", at, k.Rest)
	case OrderPending:
		return fmt.Sprintf("%s pending %v", at, IDOfKey(k.Rest))
	case OrderCount:
		return fmt.Sprintf("%s count %x", at, k.Rest)
	case OrderParked:
		return fmt.Sprintf("%s parked %v", at, IDOfKey(k.Rest))
	case OrderQueue:
		return fmt.Sprintf("%s queue %x %v", at, k.Rest[:streamid.Size], IDOfKey(k.Rest))
	}
	return fmt.Sprintf("%s ready %d", at, binary.BigEndian.Uint64(k.Rest))
}

// PrintOrderValue describes a record of an ordered group. rest is its key after the kind.
func PrintOrderValue(rest, value []byte) (string, error) {
	key, ok := ParseOrderKey(rest)
	switch {
	case !ok || key.Part == OrderQueue && len(value) != 0:
		return "", fmt.Errorf("stream: record of an ordered group with the key %x and %d bytes in the value", rest, len(value))
	case key.Part == OrderQueue:
		return "-", nil
	case key.Part == OrderCount || key.Part == OrderHeld:
		n, err := StoredCount(value)
		return fmt.Sprint(n), err
	case key.Part == OrderBusy:
		k, err := DecodeSpilt(value, 0)
		return k.print(), err
	case key.Part == OrderPage:
		var text []byte
		p, err := DecodeBusyPage(int(key.Rest[0]), value)
		for k := range p.All {
			text = fmt.Appendf(text, "[%d: %s]", k.Slot, k.print())
		}
		return string(text), err
	}
	hash, err := StoredHash(value)
	return fmt.Sprintf("%x", hash), err
}
