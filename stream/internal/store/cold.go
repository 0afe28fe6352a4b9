package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream with a local limit moves its oldest entries to a bucket. But commands must give the same result on all
// replicas, and must never wait for the bucket. So the state machine never uses the bucket itself. It keeps the index, and the
// shard's leader moves the bytes and reports back through internal commands. Package cold has the terms and the formats,
// and docs/design/tiering.md the whole design.
//
// The cold entries are a prefix of the stream: those up to TierHead.Last. They have no records of their own. The manifest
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
//   - A call that cannot be undone never fails with a miss. XADD needs no block, and _DUE tries again later (Tx.Forgive).
//   - Each object has one record: in an upload, in a manifest, or on the garbage list.
//
// The files follow the life of a segment:
//
//	retention/local.go  when to upload               cold_iter.go     reading cold entries
//	cold_upload.go      an upload under way          cold_miss.go     calls that need an absent block
//	tier/upload.go      _TIERBEGIN and _TIERREAD     cold_load.go     loaded blocks
//	tier/commit.go      _TIERCOMMIT                  cold_gaps.go     deleted cold entries
//	cold_segment.go     the manifest                 tier/rewrite.go  segments without those entries
//	tier/lost.go        checks, and lost blocks      tier/garbage.go  objects to delete

// TierHead is the part of a head about cold entries.
//
//	+-------------------------------------+-----------------------------------------------+
//	| number, entries, bytes, segments,   | from, FirstEnd, last, RewriteFrom: short IDs  |
//	| DeletedMS: uvarints                 | wanted, draining: u8 | upload                 |
//	+-------------------------------------+-----------------------------------------------+
type TierHead struct {
	// Number is in the keys of the manifest. It comes from the counter of modifications, and a stream gets a new one
	// whenever it begins to have cold entries. Zero: it has none.
	Number   uint64
	Entries  uint64 // live cold entries
	Bytes    uint64 // the part of SizesHead.Bytes that is cold
	Segments uint64
	From     streamid.ID // no segment has an earlier entry
	FirstEnd streamid.ID // the last ID of the first segment
	Last     streamid.ID // entries up to it are cold

	DeletedMS   int64       // since when segments have had deleted entries; zero: none has
	RewriteFrom streamid.ID // where the pass over such segments goes on

	Wanted   bool // whether the leader should call _TIERBEGIN
	Draining bool // whether the last upload has ended before its aim
	Upload   Upload
}

func (t *TierHead) append(b []byte) []byte {
	for _, n := range [...]uint64{t.Number, t.Entries, t.Bytes, t.Segments, uint64(t.DeletedMS)} {
		b = binary.AppendUvarint(b, n)
	}
	for _, id := range [...]streamid.ID{t.From, t.FirstEnd, t.Last, t.RewriteFrom} {
		b = id.AppendShort(b)
	}
	u := &t.Upload
	if b = wire.AppendBytes(wire.AppendBool(wire.AppendBool(b, t.Wanted), t.Draining), u.Object); u.Object == "" {
		return b
	}
	for _, id := range [...]streamid.ID{u.From, u.To, u.Deleted.From, u.Deleted.To} {
		b = id.AppendShort(b)
	}
	return wire.AppendBool(b, u.Rewrite)
}

func readTier(r *keyspace.Reader) *TierHead {
	t := &TierHead{
		Number: r.Uvarint(), Entries: r.Uvarint(), Bytes: r.Uvarint(), Segments: r.Uvarint(), DeletedMS: int64(r.Uvarint()),
		From: protocol.ReadShortID(r), FirstEnd: protocol.ReadShortID(r), Last: protocol.ReadShortID(r), RewriteFrom: protocol.ReadShortID(r),
		Wanted: r.Bool(), Draining: r.Bool(),
	}
	if object := string(r.Bytes()); object != "" {
		t.Upload = Upload{object, protocol.ReadShortID(r), protocol.ReadShortID(r), Span{protocol.ReadShortID(r), protocol.ReadShortID(r)}, r.Bool()}
	}
	return t
}

// print describes t, which may be nil, as a part of its head.
func (t *TierHead) print() string {
	if t == nil {
		return ""
	}
	text := fmt.Sprintf(" tier=[number=%d entries=%d bytes=%d segments=%d from=%v firstEnd=%v last=%v deletedMS=%d rewriteFrom=%v wanted=%t draining=%t]",
		t.Number, t.Entries, t.Bytes, t.Segments, t.From, t.FirstEnd, t.Last, t.DeletedMS, t.RewriteFrom, t.Wanted, t.Draining)
	if u := &t.Upload; u.Object != "" {
		text += fmt.Sprintf(" upload=[%q %v…%v deleted=%v…%v rewrite=%t]", u.Object, u.From, u.To, u.Deleted.From, u.Deleted.To, u.Rewrite)
	}
	return text
}

// HasCold reports whether h has cold entries, or had some when the command began.
func (h *Head) HasCold() bool { return h.Tier != nil && h.Tier.Number != 0 }

// IsCold reports whether an entry id of h would be cold.
func (h *Head) IsCold(id streamid.ID) bool { return h.HasCold() && !h.Tier.Last.Less(id) }

// HotFrom returns a lower bound of the live entries of h that are not cold.
func (h *Head) HotFrom() streamid.ID {
	if !h.IsCold(h.First) {
		return h.First
	}
	return streamid.Following(h.Tier.Last)
}

// ColdPart returns h.Tier, or zeros if there is none.
func (h *Head) ColdPart() *TierHead {
	if h.Tier == nil {
		return &noTier
	}
	return h.Tier
}

// noTier is never changed.
var noTier TierHead

// A hint tells the leader that a stream has work for it. Its key is a system key of the section, with the tag
// kv.SystemTierHint and the name. The value is a uvarint: TierHead.DeletedMS if only a rewrite is due, and otherwise 0.

// UsesBucket reports whether h has cold entries, or an upload that is under way.
func (h *Head) UsesBucket() bool { return h.HasCold() || h.Tier != nil && h.Tier.Upload.Object != "" }
