package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/resp"
)

// maxGroupCached bounds the groups and consumers that a State keeps decoded for one
// stream. When a stream has more, all of them are dropped at the end of the batch and read
// again when commands need them.
const maxGroupCached = 4096

// maxDecoded bounds the groups and consumers that a State decodes for all streams together. After that
// many, all of them are dropped at the end of the batch. For example, 1,000 streams with 4,000 consumers each
// would otherwise take 800 MB.
const maxDecoded = 1 << 16

// cachedNameUnit is how many bytes of a name count like one more group or consumer for maxDecoded.
const cachedNameUnit = 256

// maxGroups bounds the groups of a stream, because some commands on a single entry look at all of them while
// nothing else runs in the shard.
const maxGroups = 10_000

var errManyGroups = resp.Err(fmt.Sprintf("ERR a stream has at most %d consumer groups", maxGroups))

// group returns the group of h with this name, or nil. A caller that changes it also calls
// tx.changedGroup.
func (tx *Tx) group(h *Head, name []byte) (*group, error) {
	if g, ok := h.groups[string(name)]; ok {
		return g, nil
	}
	if h.GroupCount == uint64(len(h.groups)) {
		return nil, nil
	}
	tx.KeyBuf = appendGroupKey(tx.KeyBuf[:0], h.Prefix, name)
	v, ok, err := tx.KV.Get(tx.KeyBuf)
	if err != nil {
		return nil, fmt.Errorf("read group %q of %q: %w", name, h.Name, err)
	}
	if !ok {
		return nil, nil
	}
	g, err := decodeGroup(name, v)
	if err != nil {
		return nil, err
	}
	tx.keepGroup(h, g)
	return g, nil
}

// keepGroup adds a decoded group to those of h.
func (tx *Tx) keepGroup(h *Head, g *group) {
	if h.groups == nil {
		h.groups = make(map[string]*group, 1)
	}
	h.groups[string(g.name)] = g
	tx.countCached(h, len(g.name))
}

// countCached counts one more decoded group or consumer of h, with a name of so many bytes.
func (tx *Tx) countCached(h *Head, nameBytes int) {
	h.groupsCached++
	if tx.state == nil {
		if tx.notes != nil {
			tx.notes.Decoded += 1 + nameBytes/cachedNameUnit
		}
		return
	}
	tx.state.decoded += 1 + nameBytes/cachedNameUnit
	if h.groupsCached == maxGroupCached {
		tx.state.bulky = append(tx.state.bulky, h)
	}
}

// listGroups returns all groups of h in the order of their names. The slice is valid until
// a group is created or destroyed.
func (tx *Tx) listGroups(h *Head) ([]*group, error) {
	if h.allGroups != nil || h.GroupCount == 0 {
		return h.allGroups, nil
	}
	if h.GroupCount != uint64(len(h.groups)) {
		lo := append(append([]byte(nil), h.Prefix...), kindGroup)
		err := tx.scanHot(lo, keyspace.After(lo), func(key, value []byte) (bool, error) {
			name := key[len(lo):]
			if _, ok := h.groups[string(name)]; ok {
				return true, nil
			}
			g, err := decodeGroup(name, value)
			if err == nil {
				tx.keepGroup(h, g)
			}
			return true, err
		})
		if err != nil {
			return nil, fmt.Errorf("list groups of %q: %w", h.Name, err)
		}
	}
	all := make([]*group, 0, len(h.groups))
	for _, g := range h.groups {
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b *group) int { return bytes.Compare(a.name, b.name) })
	if uint64(len(all)) != h.GroupCount {
		return nil, fmt.Errorf("stream: %q counts %d groups and has %d", h.Name, h.GroupCount, len(all))
	}
	h.allGroups = all
	return all, nil
}

// scanHot is Tx.Scan for records that every batch writes again. The key space may keep
// thousands of old versions of such a key for a while. A step of the iterator would cross
// them all, so scanHot searches for the next key instead.
func (tx *Tx) scanHot(lo, hi []byte, f func(key, value []byte) (bool, error)) (err error) {
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, it.Close()) }()
	next := append([]byte(nil), lo...)
	for it.SeekGE(next) {
		more, err := f(it.Key(), it.Value())
		if err != nil || !more {
			return err
		}
		next = append(append(next[:0], it.Key()...), 0)
	}
	return it.Error()
}

// changedGroup marks g as changed, so that FlushKeys writes it.
func (tx *Tx) changedGroup(h *Head, g *group) {
	tx.dirty(h)
	if g.wait.owed > 0 || tx.hasAllowances(h, g) {
		tx.noteDebtor(h, g)
	}
	if !g.dirty {
		g.dirty = true
		h.changed = append(h.changed, g)
	}
}

// createGroup creates a group in h, which must not have one of that name.
func (tx *Tx) createGroup(h *Head, name []byte, delivered ID, entriesRead int64) *group {
	g := &group{
		name: append([]byte(nil), name...), gid: h.NextGID, delivered: delivered, entriesRead: entriesRead, nextCID: 1,
	}
	g.noPending()
	h.NextGID++
	h.GroupCount++
	h.allGroups = nil
	tx.keepGroup(h, g)
	tx.changedGroup(h, g)
	return g
}

// destroyGroup deletes g with its consumers and its pending entries.
func (tx *Tx) destroyGroup(h *Head, g *group) error {
	tx.KeyBuf = appendGroupKey(tx.KeyBuf[:0], h.Prefix, g.name)
	if err := tx.Batch.Delete(tx.KeyBuf); err != nil {
		return fmt.Errorf("delete group %q of %q: %w", g.name, h.Name, err)
	}
	if g.retry != nil {
		if err := tx.setRetry(h, g, &retryPolicy{}); err != nil {
			return err
		}
	}
	if err := keyspace.FirstError(tx.clearGroup(h, g), tx.clearOrder(h, g)); err != nil {
		return fmt.Errorf("clear group %q of %q: %w", g.name, h.Name, err)
	}
	pending := g.pending + g.leftoverCount()
	g.gone = true
	h.letGo(g.minPending, g.maxPending)
	h.Pending -= pending
	h.GroupCount--
	h.groupsCached -= 1 + len(g.members)
	delete(h.groups, string(g.name))
	h.allGroups = nil
	tx.dirty(h)
	return nil
}

// clearGroup deletes the consumers and the pending entries of g. A group that had few consumers and leaves
// nothing pending goes without range tombstones, because some programs make a group for each of their runs, and
// every later look-up pays for each tombstone until Pebble flushes its memtable.
func (tx *Tx) clearGroup(h *Head, g *group) error {
	pending := g.pending + g.leftoverCount()
	clearKind := func(lo, hi []byte) error {
		tx.state.Removed = append(tx.state.Removed, keyspace.KeyRange{Lo: lo, Hi: hi})
		return nil
	}
	if g.consumers+pending <= keyspace.PointDeleteMax && h.Added <= keyspace.FewAdded {
		clearKind = tx.DeleteEach
	}
	kinds := []byte{kindName, kindConsumer, kindPending, kindOwned, kindDue}
	if g.consumers == 0 || g.nextCID <= keyspace.PointDeleteMax {
		kinds = kinds[2:]
		members, err := tx.listConsumers(h, g, &replySize{left: keyspace.MaxReplyMemory})
		for _, c := range members {
			err = keyspace.FirstError(err,
				tx.Batch.Delete(appendConsumerNameKey(nil, h.Prefix, g.gid, c.name)),
				tx.Batch.Delete(appendConsumerKey(nil, h.Prefix, g.gid, c.cid)))
		}
		if err != nil {
			return err
		}
	}
	if pending == 0 {
		kinds = kinds[:len(kinds)-3]
	}
	for _, kind := range kinds {
		lo := appendGIDKey(nil, h.Prefix, kind, g.gid)
		if err := clearKind(lo, keyspace.After(lo)); err != nil {
			return err
		}
	}
	return nil
}

// streamGroup returns the stream at key and its group of this name; each is nil when it
// does not exist. It returns a refusal when key holds another type.
func (tx *Tx) streamGroup(key, name []byte) (*Head, *group, *resp.Value, error) {
	h, refusal, err := tx.stream(key)
	if h == nil || refusal != nil || err != nil {
		return nil, nil, refusal, err
	}
	g, err := tx.group(h, name)
	return h, g, nil, err
}

// existingGroup is streamGroup for XPENDING, XCLAIM and similar commands, which refuse a
// missing stream or group.
func (tx *Tx) existingGroup(key, name []byte) (*Head, *group, *resp.Value, error) {
	h, g, refusal, err := tx.streamGroup(key, name)
	if g == nil && refusal == nil && err == nil {
		e := resp.Err("NOGROUP No such key '" + keyspace.InText(key) + "' or consumer group '" + keyspace.InText(name) + "'")
		refusal = &e
	}
	return h, g, refusal, err
}

// noGroupForKey is the refusal of XGROUP and XINFO CONSUMERS.
func noGroupForKey(key, group []byte) *resp.Value {
	e := resp.Err("NOGROUP No such consumer group '" + keyspace.InText(group) + "' for key name '" + keyspace.InText(key) + "'")
	return &e
}
