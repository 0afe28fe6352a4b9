package pop

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/format/database"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
)

// A lease has two system keys in the section of its list or sorted set, so that a split copies nothing. The second one
// is in a time index (keyspace/timeindex.go), and has no value.
//
//	 0      2        4     5
//	+------+--------+-----+-------+-------------+
//	| home | 0xFFFF | 'Q' | db u8 | ID 16 B     |
//	+------+--------+-----+-------+--+----------+-+-------+-------------+
//	| home | 0xFFFF | 'R' | atMS u64 | serial u64 | db u8 | ID 16 B     |
//	+------+--------+-----+----------+------------+-------+-------------+
//
// The value of the first key is
//
//	+---------+----------+------------+-----------+-----------+--------------------------+---------+
//	| version | atMS u64 | serial u64 | origin u8 | score u64 | key: length uvarint, n B | element |
//	| u8 = 1  |          |            |           |           |                          |         |
//	+---------+----------+------------+-----------+-----------+--------------------------+---------+
//
// From feature level 4 on, the lease of a BLMPOP or BZMPOP has another value. Its last two fields repeat for each element.
//
//	+---------+----------+------------+-----------+--------------------------+-----------+------------------------------+
//	| version | atMS u64 | serial u64 | origin u8 | key: length uvarint, n B | score u64 | element: length uvarint, n B |
//	| u8 = 2  |          |            |           |                          |           |                              |
//	+---------+----------+------------+-----------+--------------------------+-----------+------------------------------+
//
// A confirmation is the slot of the key as a u16, and then the second key from atMS on.
const (
	leaseVersion      = 1
	leaseVersionMany  = 2
	qualifiedIDBytes  = 1 + len(LeaseID{})
	timeNameLen       = 8 + qualifiedIDBytes // of the part of the second key after atMS
	confirmationBytes = 2 + 8 + timeNameLen
	leaseKeyBytes     = keyspace.SystemPrefixLen + qualifiedIDBytes
)

// origin says where a popped element came from. Its numbers are stored.
type origin byte

const (
	fromLeft origin = iota + 1
	fromRight
	fromZSet
	fromMove // the element is in the destination, and never returns
)

var originNames = map[origin]string{fromLeft: "left", fromRight: "right", fromZSet: "zset", fromMove: "moved"}

// popped holds the elements that a pop has taken.
type popped struct {
	origin   origin
	key      []byte
	elements []element // in the order of the reply; exactly one unless many is set
	many     bool      // whether the pop is LMPOP or a relative, whose reply has an array of elements
}

// element is an element of a list, or a member of a sorted set with its score.
type element struct {
	value []byte
	score float64
}

// size returns the bytes of the key and the elements.
func (e *popped) size() int {
	n := len(e.key)
	for _, one := range e.elements {
		n += len(one.value)
	}
	return n
}

// reply returns the reply of the pop to a client of db.
func (e *popped) reply(db database.Number) resp.Value {
	key, first := resp.Bulk(db.Name(e.key)), e.elements[0]
	switch {
	case e.many:
		all := make([]resp.Value, len(e.elements))
		for i, one := range e.elements {
			if all[i] = resp.Bulk(one.value); e.origin == fromZSet {
				all[i] = resp.Array(all[i], resp.Double(one.score))
			}
		}
		return resp.Array(key, resp.Array(all...))
	case e.origin == fromMove:
		return resp.Bulk(first.value)
	case e.origin == fromZSet:
		return resp.Array(key, resp.Bulk(first.value), resp.Double(first.score))
	}
	return resp.Array(key, resp.Bulk(first.value))
}

// lease keeps the elements of a pop until its client has the reply.
type lease struct {
	popped
	id   []byte // the qualified ID: the number of the database, and then the LeaseID
	atMS int64  // when the element returns
	// serial is the number of a modification of the shard. It orders the leases of one millisecond, and keeps a
	// repeated _CONFIRM from ending a later lease with the same ID.
	serial uint64
}

// A Confirmation names a lease for _CONFIRM.
type Confirmation []byte

// Slot returns the slot of the key whose element was leased.
func (r Confirmation) Slot() uint16 { return binary.BigEndian.Uint16(r) }

// place returns the time and the name of the lease in the time index.
func (r Confirmation) place() (atMS int64, name []byte) {
	return int64(binary.BigEndian.Uint64(r[2:])), r[10:]
}

func (l *lease) confirmation() Confirmation {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, confirmationBytes), kv.Slot(l.key))
	return append(binary.BigEndian.AppendUint64(b, uint64(l.atMS)), l.name()...)
}

// name returns the name of l in the time index.
func (l *lease) name() []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, timeNameLen), l.serial), l.id...)
}

func qualifiedIDOf(name []byte) []byte { return name[8:] }

func leaseKey(home uint16, id []byte) []byte {
	return append(kv.SystemKey(home, kv.SystemLease), id...)
}

func (l *lease) encode() []byte {
	version := byte(leaseVersion)
	if l.many {
		version = leaseVersionMany
	}
	b := append(make([]byte, 0, 32+l.size()), version)
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(l.atMS)), l.serial)
	b = append(b, byte(l.origin))
	if !l.many {
		b = binary.BigEndian.AppendUint64(b, math.Float64bits(l.elements[0].score))
		return append(wire.AppendBytes(b, l.key), l.elements[0].value...)
	}
	b = wire.AppendBytes(b, l.key)
	for _, one := range l.elements {
		b = wire.AppendBytes(binary.BigEndian.AppendUint64(b, math.Float64bits(one.score)), one.value)
	}
	return b
}

// decodeLease reads a lease, which shares memory with key and value.
func decodeLease(key, value []byte) (lease, error) {
	r := keyspace.NewReader(value)
	version := r.U8()
	r.Require((version == leaseVersion || version == leaseVersionMany) && len(key) == leaseKeyBytes)
	l := lease{id: key[keyspace.SystemPrefixLen:], atMS: int64(r.U64()), serial: r.U64()}
	l.origin, l.many = origin(r.U8()), version == leaseVersionMany
	if l.many {
		l.key = r.Bytes()
		for len(r.Rest) > 0 && !r.Bad {
			l.elements = append(l.elements, element{score: math.Float64frombits(r.U64()), value: r.Bytes()})
		}
	} else {
		score := math.Float64frombits(r.U64())
		l.key = r.Bytes()
		l.elements = []element{{r.Take(uint64(len(r.Rest))), score}}
	}
	noNumber := func(one element) bool { return math.IsNaN(one.score) }
	r.Require(originNames[l.origin] != "" && len(l.elements) > 0 && !slices.ContainsFunc(l.elements, noNumber))
	return l, r.Err("lease", key)
}

// Records describes the system keys of leases.
var Records = keyspace.SystemRecords{Tags: []byte{kv.SystemLease, kv.SystemLeaseTime}, PrintKey: printKey, PrintValue: printValue}

// printKey describes a system key with one of these tags.
func printKey(key []byte) string {
	slot := binary.BigEndian.Uint16(key)
	switch {
	case key[4] == kv.SystemLease && len(key) == leaseKeyBytes:
		return fmt.Sprintf("lease slot=%d db=%d ticket=%x", slot, key[keyspace.SystemPrefixLen], key[keyspace.SystemPrefixLen+1:])
	case key[4] == kv.SystemLeaseTime && len(key) == keyspace.TimePrefixLen+timeNameLen:
		atMS, name := keyspace.TimeOfKey(key)
		id := qualifiedIDOf(name)
		return fmt.Sprintf("lease-end slot=%d %d #%d db=%d ticket=%x", slot, atMS, binary.BigEndian.Uint64(name), id[0], id[1:])
	}
	return fmt.Sprintf("?%x", key)
}

// printValue describes the value of such a key, or returns an error if the key or the value is damaged.
func printValue(key, value []byte) (string, error) {
	if key[4] == kv.SystemLeaseTime {
		if len(key) != keyspace.TimePrefixLen+timeNameLen || len(value) != 0 {
			return "", fmt.Errorf("stream: the end of a lease has %d bytes in the key and %d in the value", len(key), len(value))
		}
		return "-", nil
	}
	l, err := decodeLease(key, value)
	text := fmt.Appendf(nil, "atMS=%d #%d %s key=%q", l.atMS, l.serial, originNames[l.origin], l.key)
	for _, one := range l.elements {
		text = fmt.Appendf(text, " element=%q score=%v", one.value, one.score)
	}
	return string(text), err
}

// Check collects the leases of a shard for the consistency check. All leases of a section come before its time index.
type Check struct {
	ends map[string]bool // the keys of the time index that have yet to come
	all  keyspace.TimeIndex
}

// Add takes a key with a tag of leases. counted holds the counts of its section.
func (c *Check) Add(key, value []byte, first uint16, counted *keyspace.Section) error {
	if _, err := printValue(key, value); err != nil {
		return err
	}
	if key[4] == kv.SystemLeaseTime {
		if !c.ends[string(key)] {
			return fmt.Errorf("%s: there is no such lease", printKey(key))
		}
		delete(c.ends, string(key))
		return nil
	}
	l, _ := decodeLease(key, value)
	if home := kv.SectionSlot(first, kv.Slot(l.key)); home != counted.Slot {
		return fmt.Errorf("%s: the key belongs to the section of slot %d", printKey(key), home)
	}
	if c.ends == nil {
		c.ends = make(map[string]bool)
	}
	c.ends[string(keyspace.TimeKey(counted.Slot, kv.SystemLeaseTime, l.atMS, l.name()))] = true
	c.all.Add(l.atMS)
	counted.Leases.Add(l.atMS)
	return nil
}

// Finish compares the leases with the record of the shard.
func (c *Check) Finish(sys *keyspace.System) error {
	for key := range c.ends {
		return fmt.Errorf("stream: %s is missing", printKey([]byte(key)))
	}
	err := keyspace.Findings{}
	err.Leases("the shard", &sys.Leases, &c.all)
	return err.First
}
