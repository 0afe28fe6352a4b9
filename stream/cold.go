package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// A stream with a local limit moves its oldest entries to a bucket. But commands must give the same result on all
// replicas, and must never wait for the bucket. So this package never uses the bucket itself. It keeps the index, and the
// shard's leader moves the bytes and reports back through internal commands. Package cold has the terms and the formats,
// and docs/design/tiering.md the whole design.
//
// The cold entries are a prefix of the stream: those up to tierHead.last. They have no records of their own. The manifest
// says where their blocks are, and each cold block is one ordinary chunk. So counts and trims by whole chunks work
// without the bucket. For example, a stream has the entries 1-0 to 900-0, and has uploaded 600 of them in two blocks:
//
//	entries    1-0 … 300-0    301-0 … 600-0    601-0 … 900-0
//	stored in  block 1        block 2          the shard
//	           '------ one segment -------'
//	chunks     300 live       300 live         as before
//
// Commands on this stream need a block only if they need its entries:
//
//  1. XLEN answers 900 from the head.
//  2. XDEL s 450-0 must know whether that entry exists. Block 2 is not loaded, so the call misses. Every replica undoes
//     it and refuses it with ErrCold.
//  3. The leader fetches the block and proposes _TIERLOAD, which stores a copy in the replicated state.
//  4. The XDEL is sent again. It notes a gap for block 2, whose chunk now counts 299. The segment does not change.
//  5. XTRIM s MINID 601-0 drops both chunks without a block. The segment goes to the garbage list, and the leader
//     deletes it later.
//
// The code relies on these invariants:
//
//   - An entry is either stored in the shard or cold, never both. _TIERCOMMIT adds the segment to the manifest and
//     deletes the local entries in one step. Until then they are ordinary entries.
//   - A cold block has a chunk exactly as long as it has a live entry.
//   - A write sees only loaded blocks, never a node's cache, so all replicas miss at the same place.
//   - A call that cannot be undone never fails with a miss. XADD needs no block, and _DUE tries again later (Tx.forgive).
//   - Each object has one record: in an upload, in a manifest, or on the garbage list.
//
// The files follow the life of a segment:
//
//	cold_policy.go   when to upload              cold_iter.go     reading cold entries
//	cold_work.go     what the leader asks for    cold_miss.go     calls that need an absent block
//	cold_upload.go   _TIERBEGIN and _TIERREAD    cold_load.go     loaded blocks
//	cold_commit.go   _TIERCOMMIT                 cold_gaps.go     deleted cold entries
//	cold_segment.go  the manifest                cold_rewrite.go  segments without those entries
//	cold_lost.go     checks, and lost blocks     cold_garbage.go  objects to delete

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
