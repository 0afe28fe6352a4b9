package legacy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// maxChunkBytes bounds the entries in memory. A node has more only if its limits were switched off.
const maxChunkBytes = 16 << 20

// errEnough ends a walk whose caller wants no more.
var errEnough = errors.New("enough")

// withValue calls use with the key of a head. Its chunks can be read until use returns.
func (s *oldState) withValue(h *head, use func(*rdb.Key) error) (err error) {
	k := &rdb.Key{Name: h.name, ExpireAtMS: h.expireAtMS}
	var walkErr error
	if h.kind == typeString {
		var value []byte
		value, _, err = s.kv.Get(with(h.prefix, 'v'))
		k.String = append([]byte{}, value...) // not nil, also if it is empty
		err = cmp.Or(err, checkCount("bytes", h.length, uint64(len(value))))
	} else {
		k.Stream = &rdb.Stream{Length: h.length, Last: h.last, MaxDeleted: h.maxDeleted, Added: h.added}
		k.Chunks = func(yield func(*rdb.Chunk) bool) {
			if err := s.chunks(h, yield); !errors.Is(err, errEnough) {
				walkErr = cmp.Or(walkErr, err)
			}
		}
		err = cmp.Or(s.groups(h, k.Stream), s.producers(h, k.Stream))
	}
	if err == nil {
		err = use(k)
	}
	if err = cmp.Or(walkErr, err); err != nil {
		return fmt.Errorf("key %.100q: %w", h.name, err)
	}
	return nil
}

// chunks yields the entries of a stream, node by node.
func (s *oldState) chunks(h *head, yield func(*rdb.Chunk) bool) error {
	entries, count := with(h.prefix, 'e'), uint64(0)
	// read yields the entries of a node, which end before the key hi.
	read := func(n node, hi []byte) error {
		c, size := &rdb.Chunk{ID: n.first, Deleted: n.total - n.live, Bytes: int(n.bytes)}, 0
		err := s.scanRange(len(entries), withID(entries, n.first), hi, func(key, value *decoder) error {
			id := key.id()
			if size > maxChunkBytes {
				if c.Last = c.Entries[len(c.Entries)-1].ID; !yield(c) {
					return errEnough
				}
				c, size = &rdb.Chunk{ID: id, Bytes: c.Bytes}, 0
			}
			count++
			size += len(value.Rest) + 64
			addEntry(c, id, value)
			return nil
		})
		if c.Last = n.last; err == nil && len(c.Entries) > 0 && !yield(c) {
			return errEnough
		}
		return err
	}
	var previous *node
	next := func(n node) (err error) {
		if previous != nil {
			err = read(*previous, withID(entries, n.first))
		}
		previous = &n
		return err
	}
	nodes := with(h.prefix, 'n')
	err := s.scanRange(len(nodes), nodes, withID(nodes, h.tail.first), func(key, value *decoder) error { return next(decodeNode(key.id(), value)) })
	if err == nil {
		err = next(h.tail)
	}
	if err == nil {
		err = read(h.tail, after(entries))
	}
	return cmp.Or(err, checkCount("entries", h.length, count))
}

// addEntry decodes an entry, and appends it to c.
func addEntry(c *rdb.Chunk, id streamid.ID, value *decoder) {
	e := rdb.Entry{ID: id}
	for pairs := value.Uvarint(); pairs > 0 && !value.Bad; pairs-- {
		field := value.Bytes()
		e.Words = append(e.Words, field, value.Bytes())
		if len(c.Entries) == 0 {
			c.Fields = append(c.Fields, field)
		}
	}
	c.Entries = append(c.Entries, e)
}

// groups reads the groups of a stream into out.
func (s *oldState) groups(h *head, out *rdb.Stream) error {
	err := s.scan(with(h.prefix, 'g'), func(name, value *decoder) error {
		value.version()
		gid := value.Uvarint()
		g := rdb.Group{Name: name.Rest, Delivered: value.id(), EntriesRead: value.Varint()}
		pending, consumers := value.Uvarint(), value.Uvarint()
		err := s.members(h, gid, &g)
		out.Groups = append(out.Groups, g)
		return cmp.Or(err, checkCount("pending entries", pending, uint64(len(g.Pending))), checkCount("consumers", consumers, uint64(len(g.Consumers))))
	})
	return cmp.Or(err, checkCount("groups", h.groups, uint64(len(out.Groups))))
}

// members reads the consumers and the pending entries of a group into g.
func (s *oldState) members(h *head, gid uint64, g *rdb.Group) error {
	owners := map[uint64]int{0: rdb.Nobody} // indexes of consumers, by cid
	err := s.scan(binary.BigEndian.AppendUint64(with(h.prefix, 'c'), gid), func(_, value *decoder) error {
		value.version()
		owners[value.Uvarint()] = len(g.Consumers)
		c := rdb.Consumer{SeenMS: value.Varint(), ActiveMS: value.Varint()}
		_, _, _, c.Name = value.Uvarint(), value.id(), value.Uvarint(), value.Bytes()
		g.Consumers = append(g.Consumers, c)
		return nil
	})
	if err != nil {
		return err
	}
	return s.scan(binary.BigEndian.AppendUint64(with(h.prefix, 'p'), gid), func(key, value *decoder) error {
		value.version()
		owner, known := owners[value.Uvarint()]
		at := value.Uvarint()
		p := rdb.Pending{ID: key.id(), Owner: owner, Deliveries: value.Uvarint()}
		switch {
		case !known:
			return damaged("the pending entry %v has no consumer", p.ID)
		case owner == rdb.Nobody:
			p.Place = at
		default:
			p.DeliveredMS = int64(min(at, math.MaxInt64))
		}
		g.Pending = append(g.Pending, p)
		return nil
	})
}

// producers reads the idempotent IDs of a stream into out, except those that were past their time when the state was written.
func (s *oldState) producers(h *head, out *rdb.Stream) error {
	m := h.idmp
	out.IDMP = &m
	err := s.scan(with(h.prefix, 'f'), func(key, iid *decoder) error {
		n := key.U16()
		producer := key.Take(uint64(n))
		b, _, err := s.kv.Get(slices.Concat(binary.BigEndian.AppendUint16(with(h.prefix, 'd'), n), producer, iid.Rest))
		d := decode(b)
		entry, _, recordedMS := d.id(), d.Uvarint(), d.Varint()
		if err = cmp.Or(err, d.check("an idempotent ID")); err != nil || recordedMS <= s.clockMS-int64(m.Seconds)*1000 {
			return err
		}
		if len(m.Producers) == 0 || !bytes.Equal(m.Producers[len(m.Producers)-1].Name, producer) {
			m.Producers = append(m.Producers, rdb.Producer{Name: producer})
		}
		p := &m.Producers[len(m.Producers)-1]
		p.IIDs = append(p.IIDs, rdb.IID{Text: iid.Rest, Entry: entry})
		return nil
	})
	slices.SortFunc(m.Producers, func(a, b rdb.Producer) int { return bytes.Compare(a.Name, b.Name) })
	return err
}
