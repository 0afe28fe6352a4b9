package streams

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
)

// consumer returns the consumer of g with this name, or nil. A caller that changes it
// also calls tx.changedConsumer.
func (tx *Tx) consumer(h *Head, g *group, name []byte) (*consumer, error) {
	if c, ok := g.members[string(name)]; ok {
		return c, nil
	}
	if g.consumers == uint64(len(g.members)) {
		return nil, nil
	}
	tx.KeyBuf = appendConsumerNameKey(tx.KeyBuf[:0], h.Prefix, g.gid, name)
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
	return tx.consumerByCID(h, g, binary.BigEndian.Uint64(v))
}

// consumerByCID returns the consumer of g with this number. It is an error when g has
// none.
func (tx *Tx) consumerByCID(h *Head, g *group, cid uint64) (*consumer, error) {
	if c, ok := g.byCID[cid]; ok {
		return c, nil
	}
	tx.KeyBuf = appendConsumerKey(tx.KeyBuf[:0], h.Prefix, g.gid, cid)
	v, ok, err := tx.KV.Get(tx.KeyBuf)
	if err != nil {
		return nil, fmt.Errorf("read consumer %d of group %q of %q: %w", cid, g.name, h.Name, err)
	}
	if !ok {
		return nil, fmt.Errorf("%w: group %q of %q names consumer %d", errNoConsumer, g.name, h.Name, cid)
	}
	c, err := decodeConsumer(v)
	if err != nil {
		return nil, err
	}
	tx.keepConsumer(h, g, c)
	return c, nil
}

// errNoConsumer is wrapped by the error of consumerByCID for a number that no consumer has.
var errNoConsumer = errors.New("stream: the consumer does not exist")

// keepConsumer adds a decoded consumer to those of g.
func (tx *Tx) keepConsumer(h *Head, g *group, c *consumer) {
	if g.members == nil {
		g.members = make(map[string]*consumer, 1)
		g.byCID = make(map[uint64]*consumer, 1)
	}
	g.members[string(c.name)] = c
	g.byCID[c.cid] = c
	tx.countCached(h, len(c.name))
}

// changedConsumer marks c as changed, so that FlushKeys writes it.
func (tx *Tx) changedConsumer(h *Head, g *group, c *consumer) {
	if !c.dirty {
		c.dirty = true
		g.changed = append(g.changed, c)
	}
	tx.changedGroup(h, g)
}

// createConsumer creates a consumer in g, which must not have one of that name.
func (tx *Tx) createConsumer(h *Head, g *group, name []byte) (*consumer, error) {
	c := &consumer{name: append([]byte(nil), name...), cid: g.nextCID, seenMS: tx.NowMS, activeMS: -1}
	c.noPending()
	tx.KeyBuf = appendConsumerNameKey(tx.KeyBuf[:0], h.Prefix, g.gid, name)
	if err := tx.Batch.Set(tx.KeyBuf, binary.BigEndian.AppendUint64(nil, c.cid)); err != nil {
		return nil, fmt.Errorf("put name of consumer %q of %q: %w", name, h.Name, err)
	}
	g.nextCID++
	g.consumers++
	tx.noteGroup(h, g, SectionConsumers, ID{}, ID{})
	tx.keepConsumer(h, g, c)
	tx.changedConsumer(h, g, c)
	return c, nil
}

// attend returns the consumer of g with this name, which it creates if necessary, and
// records that the consumer tried to read at tx.NowMS.
func (tx *Tx) attend(h *Head, g *group, name []byte) (*consumer, error) {
	c, err := tx.consumer(h, g, name)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return tx.createConsumer(h, g, name)
	}
	c.seenMS = tx.NowMS
	tx.changedConsumer(h, g, c)
	return c, nil
}

// deleteConsumer deletes c and its pending entries. If there are many, they become leftovers.
func (tx *Tx) deleteConsumer(h *Head, g *group, c *consumer) error {
	var err error
	if c.pending > keepLeftovers {
		err = tx.leave(h, g, c)
	} else {
		err = tx.eachOwned(h, g, c, ID{}, MaxID, func(id ID, _ pendingEntry) (bool, error) {
			return true, tx.dropPending(h, g, id)
		})
	}
	if err != nil {
		return err
	}
	tx.KeyBuf = appendConsumerNameKey(tx.KeyBuf[:0], h.Prefix, g.gid, c.name)
	if err := tx.Batch.Delete(tx.KeyBuf); err != nil {
		return fmt.Errorf("delete name of consumer %q of %q: %w", c.name, h.Name, err)
	}
	tx.KeyBuf = appendConsumerKey(tx.KeyBuf[:0], h.Prefix, g.gid, c.cid)
	if err := tx.Batch.Delete(tx.KeyBuf); err != nil {
		return fmt.Errorf("delete consumer %q of %q: %w", c.name, h.Name, err)
	}
	c.gone = true
	g.consumers--
	tx.noteGroup(h, g, SectionConsumers, ID{}, ID{})
	h.groupsCached--
	delete(g.members, string(c.name))
	delete(g.byCID, c.cid)
	tx.changedGroup(h, g)
	return nil
}

// consumerBytes is about the memory of a decoded consumer and of its row in a reply, without its name.
const consumerBytes = 128 + 10*keyspace.ValueBytes

// listConsumers returns all consumers of g in the order of their names. The caller must
// not change them, because those that are decoded here are not kept in g. Each costs a unit. They
// count for size with a row of a reply; if that is too much, listConsumers returns keyspace.ErrReplySize.
func (tx *Tx) listConsumers(h *Head, g *group, size *replySize) ([]*consumer, error) {
	n := int(g.consumers)
	if err := keyspace.FirstError(size.take(n*consumerBytes), tx.Step(n)); err != nil {
		return nil, err
	}
	all := make([]*consumer, 0, n)
	for _, c := range g.members {
		if err := size.take(len(c.name)); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	if g.consumers != uint64(len(g.members)) {
		lo := appendGIDKey(nil, h.Prefix, kindConsumer, g.gid)
		err := tx.scanHot(lo, keyspace.After(lo), func(_, value []byte) (bool, error) {
			c, err := decodeConsumer(value)
			if err != nil || g.byCID[c.cid] != nil {
				return err == nil, err
			}
			all = append(all, c)
			return true, size.take(len(c.name))
		})
		if err != nil {
			return nil, fmt.Errorf("list consumers of group %q of %q: %w", g.name, h.Name, err)
		}
	}
	if uint64(len(all)) != g.consumers {
		return nil, fmt.Errorf("stream: group %q of %q counts %d consumers and has %d", g.name, h.Name, g.consumers, len(all))
	}
	slices.SortFunc(all, func(a, b *consumer) int { return bytes.Compare(a.name, b.name) })
	return all, nil
}
