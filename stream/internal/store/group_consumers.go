package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Consumer is a member of a group.
//
//	+---------+-----------------------------------------------------------------+
//	| version | cid uvarint | SeenMS varint | ActiveMS varint | pending uvarint |
//	| u8 = 1  | MinOwned 16 | loose uvarint | name: length uvarint, bytes       |
//	+---------+-----------------------------------------------------------------+
//
// 16 is added to the version if ReadResults (group_results.go) follow, and 32 if a hand (group_hand.go) ends the record.
type Consumer struct {
	Name     []byte
	CID      uint64
	SeenMS   int64       // its last attempt to read or claim
	ActiveMS int64       // its last successful read or claim; -1: never
	Pending  uint64      // number of pending entries that it owns; code that lowers it to zero calls NoPending
	MinOwned streamid.ID // lower bound of their runs
	Loose    uint64      // deletions of such runs since MinOwned was last exact; see keyspace.MaxLoose
	dirty    bool        // whether flush has to write it
	gone     bool        // deleted: flush must not write it again

	Results ReadResults // of its latest reads
	Hand    hand
}

// Encode returns the record of c.
func (c *Consumer) Encode() []byte {
	b := make([]byte, 0, 64+len(c.Name)+c.Results.size())
	b = append(b, consumerVersion)
	b = binary.AppendUvarint(b, c.CID)
	b = binary.AppendVarint(b, c.SeenMS)
	b = binary.AppendVarint(b, c.ActiveMS)
	b = binary.AppendUvarint(b, c.Pending)
	b = c.MinOwned.AppendBytes(b)
	b = binary.AppendUvarint(b, c.Loose)
	b = wire.AppendBytes(b, c.Name)
	if !c.Results.isZero() {
		b[0] |= consumerResults
		b = c.Results.append(b)
	}
	if c.Hand != (hand{}) {
		b[0] |= consumerHand
		b = c.Hand.append(b)
	}
	return b
}

// DecodeConsumer reads the record of a consumer.
func DecodeConsumer(b []byte) (*Consumer, error) {
	r := keyspace.NewReader(b)
	v := r.U8()
	if v&^(consumerResults|consumerHand) != consumerVersion {
		return nil, fmt.Errorf("stream: consumer record has version %d: not known here", v)
	}
	c := &Consumer{CID: r.Uvarint(), SeenMS: r.Varint(), ActiveMS: r.Varint(), Pending: r.Uvarint(), MinOwned: protocol.ReadID(&r), Loose: r.Uvarint()}
	c.Name = append([]byte(nil), r.Bytes()...)
	if v&consumerResults != 0 {
		c.Results = readReadResults(&r)
	}
	if v&consumerHand != 0 {
		c.Hand = readHand(&r)
	}
	return c, r.Err("consumer", c.Name)
}

// Consumer returns the consumer of g with this name, or nil. A caller that changes it
// also calls Tx.ChangedConsumer.
func (tx *Tx) Consumer(h *Head, g *Group, name []byte) (*Consumer, error) {
	if c, ok := g.Members[string(name)]; ok {
		return c, nil
	}
	if g.Consumers == uint64(len(g.Members)) {
		return nil, nil
	}
	tx.KeyBuf = AppendConsumerNameKey(tx.KeyBuf[:0], h.Prefix, g.GID, name)
	v, ok, err := tx.KV.Get(tx.KeyBuf)
	if err != nil {
		return nil, fmt.Errorf("read name of consumer %q of %q: %w", name, h.Name, err)
	}
	if !ok {
		return nil, nil
	}
	if len(v) != 8 {
		return nil, fmt.Errorf("stream: number of consumer %q of %q has %d bytes", name, h.Name, len(v))
	}
	return tx.ConsumerByCID(h, g, binary.BigEndian.Uint64(v))
}

// ConsumerByCID returns the consumer of g with this number. It is an error when g has
// none.
func (tx *Tx) ConsumerByCID(h *Head, g *Group, cid uint64) (*Consumer, error) {
	if c, ok := g.ByCID[cid]; ok {
		return c, nil
	}
	tx.KeyBuf = AppendConsumerKey(tx.KeyBuf[:0], h.Prefix, g.GID, cid)
	v, ok, err := tx.KV.Get(tx.KeyBuf)
	if err != nil {
		return nil, fmt.Errorf("read consumer %d of group %q of %q: %w", cid, g.Name, h.Name, err)
	}
	if !ok {
		return nil, fmt.Errorf("%w: group %q of %q names consumer %d", ErrNoConsumer, g.Name, h.Name, cid)
	}
	c, err := DecodeConsumer(v)
	if err != nil {
		return nil, err
	}
	tx.keepConsumer(h, g, c)
	return c, nil
}

// ErrNoConsumer is wrapped by the error of ConsumerByCID for a number that no consumer has.
var ErrNoConsumer = errors.New("stream: the consumer does not exist")

// keepConsumer adds a decoded consumer to those of g.
func (tx *Tx) keepConsumer(h *Head, g *Group, c *Consumer) {
	if g.Members == nil {
		g.Members = make(map[string]*Consumer, 1)
		g.ByCID = make(map[uint64]*Consumer, 1)
	}
	g.Members[string(c.Name)] = c
	g.ByCID[c.CID] = c
	tx.countCached(h, len(c.Name))
}

// ChangedConsumer marks c as changed, so that FlushKeys writes it.
func (tx *Tx) ChangedConsumer(h *Head, g *Group, c *Consumer) {
	if !c.dirty {
		c.dirty = true
		g.changed = append(g.changed, c)
	}
	tx.ChangedGroup(h, g)
}

// CreateConsumer creates a consumer in g, which must not have one of that name.
func (tx *Tx) CreateConsumer(h *Head, g *Group, name []byte) (*Consumer, error) {
	c := &Consumer{Name: append([]byte(nil), name...), CID: g.NextCID, SeenMS: tx.NowMS, ActiveMS: -1}
	c.NoPending()
	tx.KeyBuf = AppendConsumerNameKey(tx.KeyBuf[:0], h.Prefix, g.GID, name)
	if err := tx.Batch.Set(tx.KeyBuf, binary.BigEndian.AppendUint64(nil, c.CID)); err != nil {
		return nil, fmt.Errorf("put name of consumer %q of %q: %w", name, h.Name, err)
	}
	g.NextCID++
	g.Consumers++
	tx.NoteGroup(h, g, protocol.SectionConsumers, streamid.ID{}, streamid.ID{})
	tx.keepConsumer(h, g, c)
	tx.ChangedConsumer(h, g, c)
	return c, nil
}

// DeleteConsumer deletes c and its pending entries. If there are many, they become leftovers.
func (tx *Tx) DeleteConsumer(h *Head, g *Group, c *Consumer) error {
	var err error
	if c.Pending > KeepLeftovers {
		err = tx.Leave(h, g, c)
	} else {
		err = tx.EachOwned(h, g, c, streamid.ID{}, streamid.Max, func(id streamid.ID, _ PendingEntry) (bool, error) {
			return true, tx.DropPending(h, g, id)
		})
	}
	if err != nil {
		return err
	}
	tx.KeyBuf = AppendConsumerNameKey(tx.KeyBuf[:0], h.Prefix, g.GID, c.Name)
	if err := tx.Batch.Delete(tx.KeyBuf); err != nil {
		return fmt.Errorf("delete name of consumer %q of %q: %w", c.Name, h.Name, err)
	}
	tx.KeyBuf = AppendConsumerKey(tx.KeyBuf[:0], h.Prefix, g.GID, c.CID)
	if err := tx.Batch.Delete(tx.KeyBuf); err != nil {
		return fmt.Errorf("delete consumer %q of %q: %w", c.Name, h.Name, err)
	}
	c.gone = true
	g.Consumers--
	tx.NoteGroup(h, g, protocol.SectionConsumers, streamid.ID{}, streamid.ID{})
	h.GroupsCached--
	delete(g.Members, string(c.Name))
	delete(g.ByCID, c.CID)
	tx.ChangedGroup(h, g)
	return nil
}

// ConsumerBytes is about the memory of a decoded consumer and of its row in a reply, without its name.
const ConsumerBytes = 128 + 10*keyspace.ValueBytes

// ReplySize counts the memory of a reply that has a row for each group, consumer or pending entry.
type ReplySize struct{ Left int }

// Add counts a row. It returns keyspace.ErrReplySize if the reply is too large with it.
func (s *ReplySize) Add(row *resp.Value) error {
	return s.Take(keyspace.ValueBytes + keyspace.ReplyMemory(row))
}

// Take is Add for n bytes.
func (s *ReplySize) Take(n int) error {
	if s.Left -= n; s.Left < 0 {
		return keyspace.ErrReplySize
	}
	return nil
}

// ListConsumers returns all consumers of g in the order of their names. The caller must
// not change them, because those that are decoded here are not kept in g. Each costs a unit. They
// count for size with a row of a reply; if that is too much, ListConsumers returns keyspace.ErrReplySize.
func (tx *Tx) ListConsumers(h *Head, g *Group, size *ReplySize) ([]*Consumer, error) {
	n := int(g.Consumers)
	if err := keyspace.FirstError(size.Take(n*ConsumerBytes), tx.Step(n)); err != nil {
		return nil, err
	}
	all := make([]*Consumer, 0, n)
	for _, c := range g.Members {
		if err := size.Take(len(c.Name)); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	if g.Consumers != uint64(len(g.Members)) {
		lo := AppendGIDKey(nil, h.Prefix, KindConsumer, g.GID)
		err := tx.ScanHot(lo, keyspace.After(lo), func(_, value []byte) (bool, error) {
			c, err := DecodeConsumer(value)
			if err != nil || g.ByCID[c.CID] != nil {
				return err == nil, err
			}
			all = append(all, c)
			return true, size.Take(len(c.Name))
		})
		if err != nil {
			return nil, fmt.Errorf("list consumers of group %q of %q: %w", g.Name, h.Name, err)
		}
	}
	if uint64(len(all)) != g.Consumers {
		return nil, fmt.Errorf("stream: group %q of %q counts %d consumers and has %d", g.Name, h.Name, g.Consumers, len(all))
	}
	slices.SortFunc(all, func(a, b *Consumer) int { return bytes.Compare(a.Name, b.Name) })
	return all, nil
}
