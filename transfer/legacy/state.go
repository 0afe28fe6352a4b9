package legacy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/kv"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// The state of level 1. Fixed integers are big-endian, an ID is two u64, and numbers without a type are uvarints.
// "…" stands for fields that an import does not need. All keys of a name begin alike:
//
//	+----------+-------+-----------+---------+------+
//	| slot u16 | n u16 | name, n B | kind u8 | rest |
//	+----------+-------+-----------+---------+------+
//
//	kind  rest                      value
//	'a'                             head: type u8, 1, expireAtMS varint, modified, length; a stream goes on: added, last ID,
//	                                maxDeleted ID, first ID, lastEntry ID, groups, nextGID, pending, nodes, the ID of the
//	                                last node and its record, and of idempotent IDs: seconds, maxSize, pids, iids, added, duplicates, …
//	'v'                             the bytes of a string
//	'e'   ID                        entry: pairs, and each field and value as length and bytes
//	'n'   ID                        node, a run of entries: 1, last ID, total, live, bytes, hash of the fields u64
//	'g'   name                      group: 1, gid, delivered ID, entriesRead varint, pending, consumers, …
//	'c'   gid u64, cid u64          consumer: 1, cid, seenMS varint, activeMS varint, pending, ID, loose, name as length and bytes
//	'p'   gid u64, ID               pending entry: 1, cid, time, deliveries; after XNACK cid is 0, and time is the place in the order of release
//	'f'   n u16, producer, seq u64  an idempotent ID, in the producer's order
//	'd'   n u16, producer, its ID   the entry that it became: ID, seq, recordedMS varint
//
// Other kinds are indexes. The keys of the shard itself are its first slot, 0xFFFF and a tag:
//
//	'a'   1, applied index u64, term u64, clockMS u64
//	's'   1, keys u64, modified u64, the four settings, …
const (
	typeStream = 1
	typeString = 2

	// maxNameLen is the greatest n of a name. Greater ones mark the index of names, and the keys of the shard.
	maxNameLen = 0xFFFD
)

// settings are the values of the parameters in settingNames.
type settings [4]uint64

// The places in settings of the defaults for idempotent IDs.
const (
	idmpSeconds = 2
	idmpMaxSize = 3
)

var (
	settingNames    = [...]string{"stream-node-max-entries", "stream-node-max-bytes", "stream-idmp-duration", "stream-idmp-maxsize"}
	defaultSettings = settings{100, 4096, 100, 100}
)

// state reads one replica's state of a shard.
type oldState struct {
	kv                  kv.Reader
	path                string // of its directory
	firstSlot, lastSlot uint16

	applied  uint64 // index of the last record in it
	clockMS  int64
	names    uint64
	modified uint64 // count of modifications, by which WATCH numbers them
	settings settings
}

func openState(r kv.Reader, firstSlot, lastSlot uint16) (*oldState, error) {
	s := &oldState{kv: r, firstSlot: firstSlot, lastSlot: lastSlot, settings: defaultSettings}
	own := append(binary.BigEndian.AppendUint16(nil, firstSlot), 0xFF, 0xFF)
	position, ok, err := r.Get(with(own, 'a'))
	if err != nil || !ok {
		return s, err
	}
	d := decode(position)
	d.version()
	s.applied, _, s.clockMS = d.U64(), d.U64(), int64(d.U64())
	system, ok, err := r.Get(with(own, 's'))
	if ok {
		d.Rest = system
		d.version()
		s.names, s.modified = d.U64(), d.U64()
		for i := range s.settings {
			s.settings[i] = d.Uvarint()
		}
	}
	return s, cmp.Or(err, d.check("a record of the shard"))
}

// with returns a new key: prefix and more.
func with(prefix []byte, more ...byte) []byte { return slices.Concat(prefix, more) }

func withID(prefix []byte, id streamid.ID) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(with(prefix), id.MS), id.Seq)
}

// after returns the first key after all that begin with prefix, of which some byte is below 0xFF.
func after(prefix []byte) []byte {
	end := len(prefix)
	for prefix[end-1] == 0xFF {
		end--
	}
	return with(prefix[:end-1], prefix[end-1]+1)
}

// scan visits the records with the keys prefix+rest in order. visit may keep rest and value.
func (s *oldState) scan(prefix []byte, visit func(rest, value *decoder) error) error {
	return s.scanRange(len(prefix), prefix, after(prefix), visit)
}

// scanRange is scan for the keys in [lo, hi), whose prefix has skip bytes.
func (s *oldState) scanRange(skip int, lo, hi []byte, visit func(rest, value *decoder) error) error {
	it, err := s.kv.Iter(lo, hi)
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		rest, value := decode(bytes.Clone(it.Key()[skip:])), decode(bytes.Clone(it.Value()))
		if err = visit(&rest, &value); err == nil && (rest.Bad || value.Bad) {
			err = damaged("the record %.100q cannot be decoded", it.Key())
		}
	}
	return cmp.Or(err, it.Error(), it.Close())
}

// head is the first record of a name.
type head struct {
	name, prefix []byte
	kind         byte
	expireAtMS   int64
	modified     uint64
	length       uint64

	// Only a stream has the fields below.
	added            uint64
	last, maxDeleted streamid.ID
	groups           uint64
	tail             node
	idmp             rdb.IDMP
}

// node describes a run of entries. XTRIM with "~" deletes whole ones.
type node struct {
	first, last        streamid.ID
	total, live, bytes uint64
}

func decodeNode(first streamid.ID, d *decoder) node {
	d.version()
	n := node{first: first, last: d.id(), total: d.Uvarint(), live: d.Uvarint(), bytes: d.Uvarint()}
	d.U64()
	return n
}

// head returns the head of a name, or nil if there is none.
func (s *oldState) head(name []byte) (*head, error) {
	prefix := binary.BigEndian.AppendUint16(nil, kv.Slot(name))
	prefix = append(binary.BigEndian.AppendUint16(prefix, uint16(len(name))), name...)
	b, ok, err := s.kv.Get(with(prefix, 'a'))
	if err != nil || !ok {
		return nil, err
	}
	d := decode(b)
	h := &head{name: prefix[4:], prefix: prefix, kind: d.U8()}
	d.version()
	h.expireAtMS, h.modified, h.length = d.Varint(), d.Uvarint(), d.Uvarint()
	if h.kind != typeString {
		d.Bad = d.Bad || h.kind != typeStream
		h.added, h.last, h.maxDeleted, _, _ = d.Uvarint(), d.id(), d.id(), d.id(), d.id()
		h.groups, _, _, _ = d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint()
		h.tail = decodeNode(d.id(), &d)
		h.idmp.Seconds, h.idmp.MaxSize, _, _ = d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint()
		h.idmp.Added, h.idmp.Duplicates = d.Uvarint(), d.Uvarint()
	}
	return h, d.check(fmt.Sprintf("the head of %.100q", name))
}

// eachHead visits the heads of all names, and compares their number with the shard's count.
func (s *oldState) eachHead(visit func(*head) error) (err error) {
	it, err := s.kv.Iter(kv.SlotBounds(s.firstSlot, s.lastSlot))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	names := uint64(0)
	for ok := it.First(); ok; {
		d := decode(it.Key())
		slot, n := d.U16(), d.U16()
		if n > maxNameLen {
			ok = it.SeekGE(binary.BigEndian.AppendUint16(nil, slot+1))
			continue
		}
		h, err := s.head(d.Take(uint64(n)))
		if err == nil && (d.Bad || h == nil) {
			err = damaged("the record %.100q belongs to no name", it.Key())
		}
		if err == nil {
			err = visit(h)
		}
		if err != nil {
			return err
		}
		names++
		ok = it.SeekGE(after(h.prefix))
	}
	return cmp.Or(it.Error(), checkCount("keys", s.names, names))
}

func checkCount(things string, want, got uint64) error {
	if got != want {
		return damaged("it counts %d %s and has %d", want, things, got)
	}
	return nil
}
