package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/state/keyspace"
	"millrace/kv"
)

// A stream with a local limit moves its oldest entries to a bucket; package cold has the terms and the formats. The
// cold entries are those up to tierHead.last. They have no records of their own. Each cold block is one ordinary chunk,
// so that counts and trims by whole chunks work without the bucket.
//
//	cold_segment.go  the manifest            cold_iter.go    reading
//	cold_gaps.go     deletions               cold_miss.go    commands that need an absent block
//	cold_load.go     blocks for writes       cold_policy.go  what to upload
//	cold_upload.go, cold_commit.go, cold_rewrite.go          the steps of an upload
//	cold_garbage.go  objects to delete       cold_work.go    what the leader asks for

// tierHead is the part of a head about cold entries.
//
//	+-------------------------------------+-----------------------------------------------+
//	| number, entries, bytes, segments,   | from, firstEnd, last, rewriteFrom: short IDs  |
//	| deletedMS: uvarints                 | wanted, draining: u8 | upload                 |
//	+-------------------------------------+-----------------------------------------------+
type tierHead struct {
	// number is in the keys of the manifest. It comes from the counter of modifications, and a stream gets a new one
	// whenever it begins to have cold entries. Zero: it has none.
	number   uint64
	entries  uint64 // live cold entries
	bytes    uint64 // the part of sizesHead.bytes that is cold
	segments uint64
	from     ID // no segment has an earlier entry
	firstEnd ID // the last ID of the first segment
	last     ID // entries up to it are cold

	deletedMS   int64 // since when segments have had deleted entries; zero: none has
	rewriteFrom ID    // where the pass over such segments goes on

	wanted   bool // whether the leader should call _TIERBEGIN
	draining bool // whether the last upload has ended before its aim
	upload   upload
}

// upload is an upload that is under way.
//
//	+----------------+-------------------------------------------------------------------------+
//	| object         | only if n is not 0: from, to, deleted.from, deleted.to: short IDs       |
//	| n uvarint, n B | rewrite u8                                                              |
//	+----------------+-------------------------------------------------------------------------+
type upload struct {
	object   string // empty: there is none
	from, to ID     // bound its entries, both included
	deleted  span   // bounds those that were deleted since it began; 0-0: none was
	rewrite  bool   // whether it replaces the segment that ends with to
}

func (t *tierHead) append(b []byte) []byte {
	for _, n := range [...]uint64{t.number, t.entries, t.bytes, t.segments, uint64(t.deletedMS)} {
		b = binary.AppendUvarint(b, n)
	}
	for _, id := range [...]ID{t.from, t.firstEnd, t.last, t.rewriteFrom} {
		b = id.appendShort(b)
	}
	u := &t.upload
	if b = wire.AppendBytes(wire.AppendBool(wire.AppendBool(b, t.wanted), t.draining), u.object); u.object == "" {
		return b
	}
	for _, id := range [...]ID{u.from, u.to, u.deleted.from, u.deleted.to} {
		b = id.appendShort(b)
	}
	return wire.AppendBool(b, u.rewrite)
}

func readTier(r *keyspace.Reader) *tierHead {
	t := &tierHead{
		number: r.Uvarint(), entries: r.Uvarint(), bytes: r.Uvarint(), segments: r.Uvarint(), deletedMS: int64(r.Uvarint()),
		from: readShortID(r), firstEnd: readShortID(r), last: readShortID(r), rewriteFrom: readShortID(r),
		wanted: r.Bool(), draining: r.Bool(),
	}
	if object := string(r.Bytes()); object != "" {
		t.upload = upload{object, readShortID(r), readShortID(r), span{readShortID(r), readShortID(r)}, r.Bool()}
	}
	return t
}

// hasCold reports whether h has cold entries, or had some when the command began.
func (h *Head) hasCold() bool { return h.tier != nil && h.tier.number != 0 }

// isCold reports whether an entry id of h would be cold.
func (h *Head) isCold(id ID) bool { return h.hasCold() && !h.tier.last.Less(id) }

// hotFrom returns a lower bound of the live entries of h that are not cold.
func (h *Head) hotFrom() ID {
	if !h.isCold(h.First) {
		return h.First
	}
	return following(h.tier.last)
}

// following returns the ID after id, or MaxID if there is none.
func following(id ID) ID {
	if next, err := id.Succ(); err == nil {
		return next
	}
	return MaxID
}

// wantUpload asks the leader to begin an upload of h.
func (tx *Tx) wantUpload(h *Head) error {
	if h.tier == nil {
		h.tier = new(tierHead)
	}
	if h.tier.wanted {
		return nil
	}
	h.tier.wanted = true
	tx.state.Sys.Tiered, tx.state.Sys.Dirty = true, true
	return tx.noteTier(h)
}

// noteTier stores a change of h.tier that may matter to the leader. h.tier is nil afterwards if nothing is left in it.
func (tx *Tx) noteTier(h *Head) error {
	tx.QueueFlush(&h.Key)
	err := tx.putHint(h)
	if *h.tier == (tierHead{}) {
		h.tier = nil
	}
	return err
}

// A hint tells the leader that a stream has work for it. Its key is a system key of the section, with the tag
// kv.SystemTierHint and the name. The value is a uvarint: tierHead.deletedMS if only a rewrite is due, and otherwise 0.

func (tx *Tx) hintKey(name []byte) []byte {
	return append(kv.SystemKey(tx.Home(name), kv.SystemTierHint), name...)
}

// hint returns the value of the hint of t, or nil if it needs none.
func (t *tierHead) hint() []byte {
	switch {
	case t.wanted || t.upload.object != "":
		return []byte{0}
	case t.deletedMS != 0:
		return binary.AppendUvarint(nil, uint64(t.deletedMS))
	}
	return nil
}

// putHint writes or deletes the hint of h.
func (tx *Tx) putHint(h *Head) (err error) {
	if h.tier == nil {
		return nil
	}
	if value := h.tier.hint(); value != nil {
		err = tx.Batch.Set(tx.hintKey(h.Name), value)
	} else {
		err = tx.Batch.Delete(tx.hintKey(h.Name))
	}
	if err != nil {
		return fmt.Errorf("write the hint of %q: %w", h.Name, err)
	}
	return nil
}

// dropHint deletes the hint of h, which loses its name.
func (tx *Tx) dropHint(h *Head) error {
	if h.tier == nil || h.tier.hint() == nil {
		return nil
	}
	return tx.Batch.Delete(tx.hintKey(h.Name))
}

// leaveCold takes the cold ones among the first count entries from h, and returns how many of count are hot.
// If some are, it moves Head.First behind the cold ones.
func (tx *Tx) leaveCold(h *Head, count uint64) (hot uint64) {
	n := min(count, h.tier.entries)
	h.tier.entries -= n
	h.Length -= n
	tx.unsettle(h, 0) // so that Tx.EndCommand drops the segments
	if n < count {
		h.First = h.hotFrom()
	}
	return count - n
}

// spanOf returns the IDs of a row.
func spanOf(row *cold.Row) span { return span{ID(row.First), ID(row.Last)} }
