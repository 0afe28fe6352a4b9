package retention

import (
	"bytes"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// FULL-BYTES keeps a stream from growing. So a full stream still takes a write that makes its own room: one that deletes at
// least as many bytes as it adds, or so many that the stream is below the limit without the new entries.
//
// For example, a stream is full with ten entries of 100 bytes. XADD MAXLEN 10 with 100 bytes passes, and so does
// XADD MAXLEN 5 with 800. XADD with 100 bytes alone is refused, unless compaction or TRIM-MAXLEN deletes an entry for it.

// RoomEntries bounds the entries at the start of a stream that one write looks at to find its room.
const RoomEntries = 4096

// RefuseFull returns the refusal of a write to h if the stream has as many bytes as FULL-BYTES allows, and nil otherwise. Entries
// that may go are deleted before.
func RefuseFull(tx *store.Tx, h *store.Head) (*resp.Value, error) {
	if h.FullWith(h.Sched.Bytes) {
		if err := RetainNow(tx, h); err != nil {
			return nil, err
		}
	}
	if !h.FullWith(h.Sched.Bytes) {
		return nil, nil
	}
	most, _ := h.Policy.FullBytes.Get()
	e := resp.Err(fmt.Sprintf("FULL The stream holds %d of at most %d bytes. The command was not done.", h.Policy.Sizes.Bytes+h.Sched.Bytes, most))
	return &e, nil
}

// RetainNow deletes the entries of h that its duties are about to delete. No duty that adds entries runs here, because the
// caller has read the last IDs of its streams.
func RetainNow(tx *store.Tx, h *store.Head) error {
	if h.AgendaMS == 0 || h.AgendaMS > tx.NowMS+RetainPauseMS {
		return nil
	}
	_, err := tx.DoDuties(h, []store.Duty{EndEntries, Retain}, store.DueOfStream)
	return err
}

// RefuseAppend returns the refusal of a writer that has no fence and wants to add entries to h, or nil.
func RefuseAppend(tx *store.Tx, h *store.Head) (*resp.Value, error) {
	if h.Fence != 0 {
		return protocol.Fenced(h.Fence), nil
	}
	return RefuseFull(tx, h)
}

// RefuseFullAdd is RefuseFull for the XADD a, which may make its own room.
func RefuseFullAdd(tx *store.Tx, h *store.Head, a *protocol.AddArgs) (*resp.Value, error) {
	refusal, err := RefuseFull(tx, h)
	if err != nil || refusal == nil || a.Delay.DueMS(tx.NowMS) > tx.NowMS {
		return refusal, err
	}
	if ok, err := MakesRoom(tx, h, &Writes{Entries: [][][]byte{a.Words}, Trim: a.Trim}); ok || err != nil {
		return nil, err
	}
	return refusal, nil
}

// TakesOwnEntry is Tx.MayAppend for the entry of a duty, which may make its own room. words is called only if h is full.
func TakesOwnEntry(tx *store.Tx, h *store.Head, words func() ([][]byte, error)) (bool, error) {
	if ok := tx.MayAppend(h); ok || tx.NoSpace || h.Last == streamid.Max || h.Expired(tx.NowMS) || !h.FullWith(0) {
		return ok, nil
	}
	entry, err := words()
	if err != nil {
		return false, err
	}
	return MakesRoom(tx, h, &Writes{Entries: [][][]byte{entry}})
}

// Writes is what a command is about to do to a full stream.
type Writes struct {
	Entries [][][]byte        // the words of each new entry
	Trim    protocol.TrimArgs // runs after them
	Group   *store.Group      // acknowledges Acked; nil: none
	Acked   []streamid.ID
	OnDisk  bool // whether the disks are full instead of the stream: cold entries free nothing, and FULL-BYTES does not count
}

// MakesRoom reports whether the full stream h takes w. It changes nothing.
func MakesRoom(tx *store.Tx, h *store.Head, w *Writes) (bool, error) {
	if tx.Level < level.FullStreamsMakeRoom {
		return false, nil
	}
	r := room{tx: tx, h: h, length: h.Length, gone: map[streamid.ID]bool{}, onDisk: w.OnDisk}
	for _, words := range w.Entries {
		if err := r.add(words); err != nil {
			return false, err
		}
	}
	if err := keyspace.FirstError(r.acknowledge(w.Group, w.Acked), r.trim(&w.Trim)); err != nil {
		return false, err
	}
	if h.Policy == nil {
		return r.enough(), nil
	}
	// A stream that is longer than its target already has entries that the policy cannot delete, unless they are part of a cold block.
	refs := h.Policy.Refs.Policy()
	if n, ok := h.Policy.MaxLen.Get(); ok && (h.Unspared() <= n || h.IsCold(h.First)) && (refs != protocol.AckedRef || h.GroupCount > 0) {
		if err := r.trim(&protocol.TrimArgs{By: protocol.TrimMaxLen, MaxLen: n, Refs: refs, Work: RoomEntries}); err != nil {
			return false, err
		}
	}
	return r.enough(), nil
}

// room weighs the entries that a write adds to a full stream against those that it deletes.
type room struct {
	tx           *store.Tx
	h            *store.Head
	length       uint64 // of the stream after the write
	added, freed uint64 // bytes of the records of entries
	gone         map[streamid.ID]bool
	onDisk       bool        // see Writes.OnDisk
	from         streamid.ID // where the present trim begins
}

// enough reports whether the write has made its room.
func (r *room) enough() bool {
	if r.onDisk {
		return r.freed >= r.added || r.freed > 0 && r.tx.Level >= level.CappedByCount
	}
	most, _ := r.h.Policy.FullBytes.Get()
	return r.freed >= r.added || r.h.Policy.Sizes.Bytes+r.h.Sched.Bytes < most+r.freed
}

// free counts that the entry id, which has the record raw, is deleted.
func (r *room) free(id streamid.ID, raw []byte) {
	if !r.gone[id] {
		r.gone[id] = true
		r.freed += uint64(len(raw))
		r.length--
	}
}

// add counts a new entry, and the one that it replaces in a compacted stream.
func (r *room) add(words [][]byte) error {
	tx, h, raw := r.tx, r.h, protocol.AppendEntry(nil, words)
	r.added += uint64(len(raw))
	r.length++
	hash, ok := h.Compaction.HashOf(raw)
	if !ok || tx.CompactionWaits(h) {
		return nil
	}
	id, known, err := tx.GetID(bytes.Clone(tx.IDKey(h, store.KindNewest, hash)))
	if err != nil || !known {
		return err
	}
	old, _, err := tx.GetEntry(h, id)
	if got, ok := h.Compaction.HashOf(old); ok && got == hash {
		r.free(id, old)
	}
	return keyspace.FirstError(err, tx.Step(1+len(old)>>10))
}

// acknowledge counts the entries that TRIM-REFS ACKED keeps only until g has acknowledged them.
func (r *room) acknowledge(g *store.Group, ids []streamid.ID) error {
	tx, h, p := r.tx, r.h, r.h.Policy
	if g == nil || p.Refs.Policy() != protocol.AckedRef {
		return nil
	}
	maxLen, byLen := p.MaxLen.Get()
	maxBytes, byBytes := p.MaxBytes.Get()
	maxAgeMS, byAge := p.MaxAgeMS.Get()
	ageMS, _, err := ApparentAge(tx, int64(maxAgeMS))
	if err != nil {
		return err
	}
	f := NewFinder(tx, h, len(ids))
	return f.Close(EachRising(ids, func(i int, again bool) error {
		id := ids[i]
		unwanted := byLen && r.length > maxLen || byBytes && p.Sizes.Bytes > maxBytes+r.freed ||
			byAge && p.Ages.EndsMS(id, ageMS) <= tx.NowMS
		if again || !unwanted || r.enough() {
			return nil
		}
		if held, err := f.Referenced(id, g); held || err != nil {
			return err
		}
		raw, ok, err := f.Entry(id)
		if ok {
			r.free(id, raw)
		}
		return keyspace.FirstError(err, tx.StepRead(len(raw)))
	}))
}

// trim counts the entries that t deletes, as far as the write needs them. It follows dropStart and trimRefs.
func (r *room) trim(t *protocol.TrimArgs) error {
	tx, h := r.tx, r.h
	if t.By == protocol.TrimNone || r.enough() {
		return nil
	}
	var (
		f               = NewFinder(tx, h, 1)
		limit           = effectiveLimit(t, tx.Settings().ChunkMaxEntries)
		c               store.Chunk
		whole           = true // whether the trim goes on behind c
		looked, deleted uint64
	)
	r.from = h.First
	if t.Refs != protocol.AckedRef && h.Spared.Count > 0 { // these stay, and come on top of MAXLEN
		r.from = h.UnsparedFrom()
		t.MaxLen += h.Spared.Count
	}
	if h.IsCold(r.from) {
		if passed, err := r.trimCold(f, t); !passed || r.enough() {
			return f.Close(err)
		}
	}
	return f.Close(tx.EachEntry(h, streamid.Greater(h.HotFrom(), r.from), streamid.Max, false, func(id streamid.ID, raw []byte) (_ bool, err error) {
		if t.By == protocol.TrimMaxLen && r.length <= t.MaxLen || t.By == protocol.TrimMinID && !id.Less(t.MinID) {
			return false, nil
		}
		if looked == 0 || c.Last.Less(id) {
			if c, err = tx.ChunkOf(h, id); err != nil || !whole || c.Live > limit-deleted {
				return false, err
			}
			// The last chunk may get the new entry.
			whole = t.Work > 0 || takesWholeChunk(t, &c, r.length) && (c.First != h.Tail.First || t.By == protocol.TrimMaxLen && t.MaxLen == 0)
			if !whole && t.ChunksOnly() {
				return false, nil
			}
		}
		held := false
		if t.Refs == protocol.AckedRef {
			if held, err = f.Referenced(id, nil); err != nil || f.Holders.unread.Less(id) {
				return false, err
			}
		}
		if looked++; !held {
			deleted++
			r.free(id, raw)
		}
		return looked < RoomEntries && !r.enough(), tx.StepRead(len(raw))
	}))
}

// trimCold is room.trim for the cold entries, and reports whether the trim goes on behind them. Entries beyond MAXLEN count
// although they stay until their whole block goes. Otherwise a full stream would never get there. So FULL-BYTES can be exceeded by a block.
func (r *room) trimCold(f *Finder, t *protocol.TrimArgs) (passed bool, err error) {
	tx, h, blocks := r.tx, r.h, 0
	coldEntries := h.ColdPart().Entries
	if h.First.Less(r.from) {
		coldEntries -= h.Spared.Count
	}
	takesAll := t.By == protocol.TrimMaxLen && r.length >= t.MaxLen+coldEntries || t.By == protocol.TrimMinID && !t.MinID.Less(h.HotFrom())
	if r.onDisk && t.Refs == protocol.KeepRef && takesAll { // the blocks free nothing, so none needs a look, however many they are
		r.length -= coldEntries
		return true, nil
	}
	return eachColdChunkFrom(tx, h, r.from, func(c store.Chunk) (bool, error) {
		if blocks++; blocks > maxHeldBlocks || r.enough() || t.By == protocol.TrimMaxLen && r.length <= t.MaxLen {
			return false, nil
		}
		whole, n := takesWholeChunk(t, &c, r.length), c.Live
		switch {
		case !whole && t.By == protocol.TrimMinID:
			return false, nil
		case !whole:
			n = r.length - t.MaxLen
		}
		if t.Refs == protocol.AckedRef {
			if err := f.ListHolders(); err != nil || f.Holders.unread.Less(c.Last) {
				return false, err
			}
			if needed, err := f.holdsAny(&c); needed || err != nil {
				t.MaxLen += c.Live
				return whole, err
			}
		}
		it := tx.ColdIter(h, c.First, c.Last)
		if !it.BlockFrom(c.First) {
			return false, keyspace.FirstError(it.Err, fmt.Errorf("stream: the cold chunk %v of %q has no block", c.First, h.Name))
		}
		if !r.onDisk {
			r.freed += store.ShareOf(uint64(it.Ref().Plain), n, uint64(it.Ref().Count))
		}
		r.length -= n
		return whole, nil
	})
}
