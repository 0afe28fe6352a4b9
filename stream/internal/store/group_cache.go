package store

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/streamid"
)

// MaxGroupCached bounds the groups and consumers that a State keeps decoded for one
// stream. When a stream has more, all of them are dropped at the end of the batch and read
// again when commands need them.
const MaxGroupCached = 4096

// MaxDecoded bounds the groups and consumers that a State decodes for all streams together. After that
// many, all of them are dropped at the end of the batch. For example, 1,000 streams with 4,000 consumers each
// would otherwise take 800 MB.
const MaxDecoded = 1 << 16

// cachedNameUnit is how many bytes of a name count like one more group or consumer for MaxDecoded.
const cachedNameUnit = 256

// MaxGroups bounds the groups of a stream, because some commands on a single entry look at all of them while
// nothing else runs in the shard.
const MaxGroups = 10_000

// ErrManyGroups refuses a group beyond MaxGroups.
var ErrManyGroups = resp.Err(fmt.Sprintf("ERR a stream has at most %d consumer groups", MaxGroups))

// Group returns the group of h with this name, or nil. A caller that changes it also calls
// Tx.ChangedGroup.
func (tx *Tx) Group(h *Head, name []byte) (*Group, error) {
	if g, ok := h.Groups[string(name)]; ok {
		return g, nil
	}
	if h.GroupCount == uint64(len(h.Groups)) {
		return nil, nil
	}
	tx.KeyBuf = AppendGroupKey(tx.KeyBuf[:0], h.Prefix, name)
	v, ok, err := tx.KV.Get(tx.KeyBuf)
	if err != nil {
		return nil, fmt.Errorf("read group %q of %q: %w", name, h.Name, err)
	}
	if !ok {
		return nil, nil
	}
	g, err := DecodeGroup(name, v)
	if err != nil {
		return nil, err
	}
	tx.keepGroup(h, g)
	return g, nil
}

// keepGroup adds a decoded group to those of h.
func (tx *Tx) keepGroup(h *Head, g *Group) {
	if h.Groups == nil {
		h.Groups = make(map[string]*Group, 1)
	}
	h.Groups[string(g.Name)] = g
	tx.countCached(h, len(g.Name))
}

// countCached counts one more decoded group or consumer of h, with a name of so many bytes.
func (tx *Tx) countCached(h *Head, nameBytes int) {
	h.GroupsCached++
	if tx.State == nil {
		if tx.Notes != nil {
			tx.Notes.Decoded += 1 + nameBytes/cachedNameUnit
		}
		return
	}
	tx.State.decoded += 1 + nameBytes/cachedNameUnit
	if h.GroupsCached == MaxGroupCached {
		tx.State.bulky = append(tx.State.bulky, h)
	}
}

// ListGroups returns all groups of h in the order of their names. The slice is valid until
// a group is created or destroyed.
func (tx *Tx) ListGroups(h *Head) ([]*Group, error) {
	if h.allGroups != nil || h.GroupCount == 0 {
		return h.allGroups, nil
	}
	if h.GroupCount != uint64(len(h.Groups)) {
		lo := append(append([]byte(nil), h.Prefix...), KindGroup)
		err := tx.ScanHot(lo, keyspace.After(lo), func(key, value []byte) (bool, error) {
			name := key[len(lo):]
			if _, ok := h.Groups[string(name)]; ok {
				return true, nil
			}
			g, err := DecodeGroup(name, value)
			if err == nil {
				tx.keepGroup(h, g)
			}
			return true, err
		})
		if err != nil {
			return nil, fmt.Errorf("list groups of %q: %w", h.Name, err)
		}
	}
	all := make([]*Group, 0, len(h.Groups))
	for _, g := range h.Groups {
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b *Group) int { return bytes.Compare(a.Name, b.Name) })
	if uint64(len(all)) != h.GroupCount {
		return nil, fmt.Errorf("stream: %q counts %d groups and has %d", h.Name, h.GroupCount, len(all))
	}
	h.allGroups = all
	return all, nil
}

// ChangedGroup marks g as changed, so that FlushKeys writes it.
func (tx *Tx) ChangedGroup(h *Head, g *Group) {
	tx.Dirty(h)
	if g.Wait.Owed > 0 || tx.HasAllowances(h, g) {
		tx.NoteDebtor(h, g)
	}
	if !g.dirty {
		g.dirty = true
		h.changed = append(h.changed, g)
	}
}

// flush writes the changed runs and consumers of g, and g itself when it was changed, into b.
func (g *Group) flush(b kv.Batch, prefix []byte) error {
	if !g.Gone {
		if err := keyspace.FirstError(g.flushRuns(b, prefix), g.flushTable(b, prefix)); err != nil {
			return err
		}
	}
	var key []byte
	for _, c := range g.changed {
		c.dirty = false
		if c.gone || g.Gone {
			continue
		}
		key = AppendConsumerKey(key[:0], prefix, g.GID, c.CID)
		if err := b.Set(key, c.Encode()); err != nil {
			return err
		}
	}
	clear(g.changed)
	g.changed = g.changed[:0]
	if !g.dirty || g.Gone {
		return nil
	}
	g.dirty = false
	return b.Set(AppendGroupKey(key[:0], prefix, g.Name), g.Encode())
}

// CreateGroup creates a group in h, which must not have one of that name.
func (tx *Tx) CreateGroup(h *Head, name []byte, delivered streamid.ID, entriesRead int64) *Group {
	g := &Group{
		Name: append([]byte(nil), name...), GID: h.NextGID, Delivered: delivered, EntriesRead: entriesRead, NextCID: 1,
	}
	g.noPending()
	h.NextGID++
	h.GroupCount++
	h.allGroups = nil
	tx.keepGroup(h, g)
	tx.ChangedGroup(h, g)
	return g
}

// DestroyGroup deletes g with its consumers and its pending entries.
func (tx *Tx) DestroyGroup(h *Head, g *Group) error {
	tx.KeyBuf = AppendGroupKey(tx.KeyBuf[:0], h.Prefix, g.Name)
	if err := tx.Batch.Delete(tx.KeyBuf); err != nil {
		return fmt.Errorf("delete group %q of %q: %w", g.Name, h.Name, err)
	}
	if g.Retry != nil {
		if err := tx.SetRetry(h, g, &RetryPolicy{}); err != nil {
			return err
		}
	}
	if err := keyspace.FirstError(tx.clearGroup(h, g), tx.clearOrder(h, g)); err != nil {
		return fmt.Errorf("clear group %q of %q: %w", g.Name, h.Name, err)
	}
	pending := g.Pending + g.LeftoverCount()
	g.Gone = true
	h.LetGo(g.MinPending, g.MaxPending)
	h.Pending -= pending
	h.GroupCount--
	h.GroupsCached -= 1 + len(g.Members)
	delete(h.Groups, string(g.Name))
	h.allGroups = nil
	tx.Dirty(h)
	return nil
}

// clearGroup deletes the consumers and the pending entries of g. A group that had few consumers and leaves
// nothing pending goes without range tombstones, because some programs make a group for each of their runs, and
// every later look-up pays for each tombstone until Pebble flushes its memtable.
func (tx *Tx) clearGroup(h *Head, g *Group) error {
	pending := g.Pending + g.LeftoverCount()
	clearKind := func(lo, hi []byte) error {
		tx.State.Removed = append(tx.State.Removed, keyspace.KeyRange{Lo: lo, Hi: hi})
		return nil
	}
	if g.Consumers+pending <= keyspace.PointDeleteMax && h.Added <= keyspace.FewAdded {
		clearKind = tx.DeleteEach
	}
	kinds := []byte{KindName, KindConsumer, KindPending, KindOwned, KindDue}
	if g.Consumers == 0 || g.NextCID <= keyspace.PointDeleteMax {
		kinds = kinds[2:]
		members, err := tx.ListConsumers(h, g, &ReplySize{Left: keyspace.MaxReplyMemory})
		for _, c := range members {
			err = keyspace.FirstError(err,
				tx.Batch.Delete(AppendConsumerNameKey(nil, h.Prefix, g.GID, c.Name)),
				tx.Batch.Delete(AppendConsumerKey(nil, h.Prefix, g.GID, c.CID)))
		}
		if err != nil {
			return err
		}
	}
	if pending == 0 {
		kinds = kinds[:len(kinds)-3]
	}
	for _, kind := range kinds {
		lo := AppendGIDKey(nil, h.Prefix, kind, g.GID)
		if err := clearKind(lo, keyspace.After(lo)); err != nil {
			return err
		}
	}
	return nil
}

// StreamGroup returns the stream at key and its group of this name; each is nil when it
// does not exist. It returns a refusal when key holds another type.
func (tx *Tx) StreamGroup(key, name []byte) (*Head, *Group, *resp.Value, error) {
	h, refusal, err := tx.Stream(key)
	if h == nil || refusal != nil || err != nil {
		return nil, nil, refusal, err
	}
	g, err := tx.Group(h, name)
	return h, g, nil, err
}
