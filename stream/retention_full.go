package streams

import (
	"bytes"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// FULL-BYTES keeps a stream from growing. So a full stream still takes a write that makes its own room: one that deletes at
// least as many bytes as it adds, or so many that the stream is below the limit without the new entries.
//
// For example, a stream is full with ten entries of 100 bytes. XADD MAXLEN 10 with 100 bytes passes, and so does
// XADD MAXLEN 5 with 800. XADD with 100 bytes alone is refused, unless compaction or TRIM-MAXLEN deletes an entry for it.

// roomEntries bounds the entries at the start of a stream that one write looks at to find its room.
const roomEntries = 4096

// full returns the refusal of a write to h if the stream has as many bytes as FULL-BYTES allows, and nil otherwise. Entries
// that may go are deleted before.
func (tx *Tx) full(h *Head) (*resp.Value, error) {
	if h.fullWith(h.sched.bytes) {
		if err := tx.retainNow(h); err != nil {
			return nil, err
		}
	}
	if !h.fullWith(h.sched.bytes) {
		return nil, nil
	}
	most, _ := h.policy.fullBytes.get()
	e := resp.Err(fmt.Sprintf("FULL The stream holds %d of at most %d bytes. The command was not done.", h.policy.sizes.bytes+h.sched.bytes, most))
	return &e, nil
}

// retainNow deletes the entries of h that its duties are about to delete. No duty that adds entries runs here, because the
// caller has read the last IDs of its streams.
func (tx *Tx) retainNow(h *Head) error {
	if h.AgendaMS == 0 || h.AgendaMS > tx.NowMS+retainPauseMS {
		return nil
	}
	_, err := tx.doDuties(h, []duty{endEntries, retain}, dueOfStream)
	return err
}

// fullWith reports whether the entries of h, with so many more bytes, take all that FULL-BYTES allows.
func (h *Head) fullWith(more uint64) bool {
	if h.policy == nil {
		return false
	}
	most, ok := h.policy.fullBytes.get()
	return ok && h.policy.sizes.complete() && h.policy.sizes.bytes+more >= most
}

// admits returns the refusal of a writer that has no fence and wants to add entries to h, or nil.
func (tx *Tx) admits(h *Head) (*resp.Value, error) {
	if h.Fence != 0 {
		return fenced(h.Fence), nil
	}
	return tx.full(h)
}

// fullFor is full for the XADD a, which may make its own room.
func (tx *Tx) fullFor(h *Head, a *addArgs) (*resp.Value, error) {
	refusal, err := tx.full(h)
	if err != nil || refusal == nil || a.delay.dueMS(tx.NowMS) > tx.NowMS {
		return refusal, err
	}
	if ok, err := tx.makesRoom(h, &write{entries: [][][]byte{a.words}, trim: a.trim}); ok || err != nil {
		return nil, err
	}
	return refusal, nil
}

// takesOwn is mayAppend for the entry of a duty, which may make its own room. words is called only if h is full.
func (tx *Tx) takesOwn(h *Head, words func() ([][]byte, error)) (bool, error) {
	if ok := tx.mayAppend(h); ok || tx.noSpace || h.Last == MaxID || h.Expired(tx.NowMS) || !h.fullWith(0) {
		return ok, nil
	}
	entry, err := words()
	if err != nil {
		return false, err
	}
	return tx.makesRoom(h, &write{entries: [][][]byte{entry}})
}

// write is what a command is about to do to a full stream.
type write struct {
	entries [][][]byte // the words of each new entry
	trim    trimArgs   // runs after them
	group   *group     // acknowledges acked; nil: none
	acked   []ID
	onDisk  bool // whether the disks are full instead of the stream: cold entries free nothing, and FULL-BYTES does not count
}

// makesRoom reports whether the full stream h takes w. It changes nothing.
func (tx *Tx) makesRoom(h *Head, w *write) (bool, error) {
	if tx.Level < level.Three {
		return false, nil
	}
	r := room{tx: tx, h: h, length: h.Length, gone: map[ID]bool{}, onDisk: w.onDisk}
	for _, words := range w.entries {
		if err := r.add(words); err != nil {
			return false, err
		}
	}
	if err := keyspace.FirstError(r.acknowledge(w.group, w.acked), r.trim(&w.trim)); err != nil {
		return false, err
	}
	if h.policy == nil {
		return r.enough(), nil
	}
	// A stream that is longer than its target already has entries that the policy cannot delete, unless they are part of a cold block.
	refs := h.policy.refs.policy()
	if n, ok := h.policy.maxLen.get(); ok && (h.unspared() <= n || h.isCold(h.First)) && (refs != ackedRef || h.GroupCount > 0) {
		if err := r.trim(&trimArgs{by: trimMaxLen, maxLen: n, refs: refs, work: roomEntries}); err != nil {
			return false, err
		}
	}
	return r.enough(), nil
}

// room weighs the entries that a write adds to a full stream against those that it deletes.
type room struct {
	tx           *Tx
	h            *Head
	length       uint64 // of the stream after the write
	added, freed uint64 // bytes of the records of entries
	gone         map[ID]bool
	onDisk       bool // see write
	from         ID   // where the present trim begins
}

// enough reports whether the write has made its room.
func (r *room) enough() bool {
	if r.onDisk {
		return r.freed >= r.added || r.freed > 0 && r.tx.Level >= level.CappedByCount
	}
	most, _ := r.h.policy.fullBytes.get()
	return r.freed >= r.added || r.h.policy.sizes.bytes+r.h.sched.bytes < most+r.freed
}

// free counts that the entry id, which has the record raw, is deleted.
func (r *room) free(id ID, raw []byte) {
	if !r.gone[id] {
		r.gone[id] = true
		r.freed += uint64(len(raw))
		r.length--
	}
}

// add counts a new entry, and the one that it replaces in a compacted stream.
func (r *room) add(words [][]byte) error {
	tx, h, raw := r.tx, r.h, appendEntry(nil, words)
	r.added += uint64(len(raw))
	r.length++
	hash, ok := h.compaction.hashOf(raw)
	if !ok || tx.compactionWaits(h) {
		return nil
	}
	id, known, err := tx.getID(bytes.Clone(tx.idKey(h, kindNewest, hash)))
	if err != nil || !known {
		return err
	}
	old, _, err := tx.getEntry(h, id)
	if got, ok := h.compaction.hashOf(old); ok && got == hash {
		r.free(id, old)
	}
	return keyspace.FirstError(err, tx.Step(1+len(old)>>10))
}

// acknowledge counts the entries that TRIM-REFS ACKED keeps only until g has acknowledged them.
func (r *room) acknowledge(g *group, ids []ID) error {
	tx, h, p := r.tx, r.h, r.h.policy
	if g == nil || p.refs.policy() != ackedRef {
		return nil
	}
	maxLen, byLen := p.maxLen.get()
	maxBytes, byBytes := p.maxBytes.get()
	maxAgeMS, byAge := p.maxAgeMS.get()
	ageMS, _, err := tx.apparentAge(int64(maxAgeMS))
	if err != nil {
		return err
	}
	f := tx.finder(h, len(ids))
	return f.close(eachRising(ids, func(i int, again bool) error {
		id := ids[i]
		unwanted := byLen && r.length > maxLen || byBytes && p.sizes.bytes > maxBytes+r.freed ||
			byAge && p.ages.endsMS(id, ageMS) <= tx.NowMS
		if again || !unwanted || r.enough() {
			return nil
		}
		if held, err := f.referenced(id, g); held || err != nil {
			return err
		}
		raw, ok, err := f.entry(id)
		if ok {
			r.free(id, raw)
		}
		return keyspace.FirstError(err, tx.StepRead(len(raw)))
	}))
}

// trim counts the entries that t deletes, as far as the write needs them. It follows Tx.trim and Tx.trimRefs.
func (r *room) trim(t *trimArgs) error {
	tx, h := r.tx, r.h
	if t.by == trimNone || r.enough() {
		return nil
	}
	var (
		f               = tx.finder(h, 1)
		limit           = t.effectiveLimit(tx.Settings().ChunkMaxEntries)
		c               chunk
		whole           = true // whether the trim goes on behind c
		looked, deleted uint64
	)
	r.from = h.First
	if t.refs != ackedRef && h.spared.count > 0 { // these stay, and come on top of MAXLEN
		r.from = h.unsparedFrom()
		t.maxLen += h.spared.count
	}
	if h.isCold(r.from) {
		if passed, err := r.trimCold(f, t); !passed || r.enough() {
			return f.close(err)
		}
	}
	return f.close(tx.eachEntry(h, maxID(h.hotFrom(), r.from), MaxID, false, func(id ID, raw []byte) (_ bool, err error) {
		if t.by == trimMaxLen && r.length <= t.maxLen || t.by == trimMinID && !id.Less(t.minID) {
			return false, nil
		}
		if looked == 0 || c.Last.Less(id) {
			if c, err = tx.chunkOf(h, id); err != nil || !whole || c.Live > limit-deleted {
				return false, err
			}
			// The last chunk may get the new entry.
			whole = t.work > 0 || t.whole(&c, r.length) && (c.First != h.Tail.First || t.by == trimMaxLen && t.maxLen == 0)
			if !whole && t.chunksOnly() {
				return false, nil
			}
		}
		held := false
		if t.refs == ackedRef {
			if held, err = f.referenced(id, nil); err != nil || f.holders.unread.Less(id) {
				return false, err
			}
		}
		if looked++; !held {
			deleted++
			r.free(id, raw)
		}
		return looked < roomEntries && !r.enough(), tx.StepRead(len(raw))
	}))
}
