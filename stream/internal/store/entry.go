package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream has two kinds of users with different needs. Producers and readers want few, large records, because each
// Pebble key has a fixed cost. Trims and XINFO must behave as in Redis, which divides a stream into nodes of about 100
// entries. So the entries are divided twice, and the two divisions are independent:
//
//   - A block stores the entries that one Raft record has added, under the ID of the last one (entry_block.go).
//   - A chunk stores no entries. It counts those of one Redis node, under the ID of the first one (entry_chunk.go).
//
// For example, three Raft records add three entries, one entry and two entries, and a node holds four:
//
//	entries   1-0   1-1   1-2   2-0   3-0   3-1
//	blocks   [            1-2] [2-0] [      3-1]
//	chunks   [1-0                  ] [3-0      ]   the last chunk is Head.Tail
//
// A deletion does not rewrite a block, because a queue will soon delete the rest of it too. Instead it sets a bit
// beside the block, or moves Head.First. The example goes on:
//
//	step               Length   First   live in chunk 1-0   block 1-2
//	XDEL s 1-1         5        1-0     3                   unchanged; a record of holes marks 1-1
//	XTRIM s MAXLEN 4   4        1-2     2                   unchanged; 1-0 is now before First
//	30 s later         4        1-2     2                   Tx.Reclaim replaces it and its holes by the entry 1-2
//
// So a stored entry is live unless it is before Head.First or has a hole. An EntryIter (entry_iter.go) applies that
// rule. It also joins the three places where an entry can be: the bucket (cold.go), the stored blocks, and the open
// block of the current Raft record. Other packages read through Tx.EachEntry, Tx.GetEntry or a cursor. They delete
// single entries through a finder (retention/finder.go), which keeps the chunks and the head in step.
//
// The code relies on these invariants:
//
//   - Blocks do not overlap, and neither do chunks. Each live entry lies in exactly one chunk.
//   - Head.Length is the sum of the chunks' live counts, so XLEN reads no entry.
//   - Between commands, Head.First and Head.LastEntry are the first and the last live entry. Scans stay between them,
//     so that they do not cross the tombstones of trimmed entries. Within a command both may be bounds; see Tx.Unsettle.
//   - A new ID is above Head.Last. Only XSETID lowers that, and it first forgets all notes about the IDs that become
//     free again; see entries.mayReturn and Tx.ClearAfter.
//
// entries/xadd.go shows the path of a write, with its conditions: idempotent IDs (entries/idmp.go) and fences
// (entries/fence.go). docs/design/streams.md gives the measurements and the rejected designs.

// RangeDeleteMin is the smallest number of adjacent records that one range tombstone
// deletes. Fewer records are deleted one by one, because every later iterator pays for
// each range tombstone. Point tombstones cost little: they lie before the first live
// entry, where no iterator starts.
const RangeDeleteMin = 1024

// Span is a range of IDs, both included.
type Span struct{ From, To streamid.ID }

// Meets reports whether s and o have an ID in common.
func (s Span) Meets(o Span) bool {
	return !streamid.Lesser(s.To, o.To).Less(streamid.Greater(s.From, o.From))
}

// Covers reports whether s has all IDs of o.
func (s Span) Covers(o Span) bool { return !o.From.Less(s.From) && !s.To.Less(o.To) }

// appendEntryEnd appends the deadline of an entry to its value. Zero means that it has none.
func appendEntryEnd(dst []byte, endMS int64) []byte {
	if endMS == 0 {
		return dst
	}
	return binary.AppendUvarint(dst, uint64(endMS))
}

// EntryFields yields the fields and values in the record of an entry.
func EntryFields(raw []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(field, value []byte) bool) {
		r := keyspace.NewReader(raw)
		for n := r.Uvarint(); n > 0 && !r.Bad && yield(r.Bytes(), r.Bytes()); n-- {
		}
	}
}

// EndOf returns the deadline in the record of an entry, or zero.
func EndOf(raw []byte) int64 {
	r := keyspace.NewReader(raw)
	for range 2 * r.Uvarint() {
		if r.Bytes(); r.Bad {
			return 0
		}
	}
	return protocol.ReadEnd(&r)
}

// idArenaBytes is the size of one buffer of NewID.
const idArenaBytes = 4096

// NewID returns id as a bulk string. It writes the texts of many IDs into one buffer, so
// that XADD does not allocate for each. The buffer lives as long as any of the replies.
func (tx *Tx) NewID(id streamid.ID) resp.Value {
	b := tx.State.idArena
	if cap(b)-len(b) < 41 {
		b = make([]byte, 0, idArenaBytes)
	}
	n := len(b)
	b = id.Append(b)
	tx.State.idArena = b
	return resp.Bulk(b[n:len(b):len(b)])
}

// GetEntry returns the value of the entry id of h, and whether there is one. The value is valid until h changes.
func (tx *Tx) GetEntry(h *Head, id streamid.ID) (raw []byte, ok bool, err error) {
	if h.Length == 0 || id.Less(h.First) || h.LastEntry.Less(id) {
		return nil, false, nil
	}
	if !h.Span.None() {
		tx.blockBytes += maxBlockBytes
	}
	if h.HasRecent(id) {
		raw, ok = h.Recent.find(id)
		return raw, ok, nil
	}
	if h.Open != nil || !h.Span.None() || h.IsCold(id) {
		c := EntryCursor{Tx: tx, H: h, Narrow: true, prepaid: true}
		raw, ok, err = c.Get(id)
		return bytes.Clone(raw), ok, keyspace.FirstError(err, c.Close())
	}
	raw, ok, err = tx.KV.Get(tx.IDKey(h, KindEntry, id))
	if err != nil {
		return nil, false, fmt.Errorf("read entry %v of %q: %w", id, h.Name, err)
	}
	return raw, ok, nil
}

// PutEntry adds an entry to the end of h, whose greatest ID is below id. size is the
// number of bytes of all words. The entry ends at endMS; zero means never.
func (tx *Tx) PutEntry(h *Head, id streamid.ID, words [][]byte, size uint64, endMS int64) error {
	raw, err := tx.StoreEntry(h, id, words, endMS)
	if err != nil {
		return err
	}
	if h.Length == 0 {
		h.First = id
	}
	h.extendAhead(id)
	h.Length++
	h.Added++
	modified, last := h.Modified, h.LastEntry
	h.Last, h.LastEntry = id, id
	tx.Modify(&h.Key)
	first := h.Recent.Buf == nil
	h.remember(id, raw, modified, last)
	if first && h.Recent.Buf != nil {
		tx.State.withRecent++
	}
	if p := h.Policy; p != nil {
		p.EmptySinceMS = 0
		if n, ok := p.MaxAgeMS.Get(); ok {
			p.Ages.added(id, tx.addedMS(id), int64(n))
		}
		if n, ok := p.LocalAgeMS.Get(); ok {
			p.Local.Ages.added(id, tx.addedMS(id), int64(n))
		}
		return tx.appendSized(h, id, words, size)
	}
	return tx.appendChunk(h, id, words, size)
}

// StreamEnds is a set of the ends of a stream.
type StreamEnds uint8

// The two ends, which Head.First and Head.LastEntry mark.
const (
	FirstEnd StreamEnds = 1 << iota
	LastEnd
)

// Unsettle marks First or LastEntry of h as a bound only, because the entry there
// was deleted. For example, after 1-0 of 1-0, 2-0 and 3-0 was deleted, First may stay
// 1-0 until Settle makes it 2-0.
//
// Both are exact between commands and in a stored head. Within a command, a bound can reach stored bytes: the start of
// the trimmed entries, or a time on the agenda. So the places that settle are part of the rules of a level, and from
// level 3 on they do not depend on a cache.
func (tx *Tx) Unsettle(h *Head, ends StreamEnds) {
	if h.unsettled == 0 {
		tx.unsettled = append(tx.unsettled, h)
	}
	h.unsettled |= ends
}

// Settle makes First and LastEntry of h exact after deletions.
func (tx *Tx) Settle(h *Head) error {
	ends := h.unsettled
	if ends == 0 || h.Gone {
		return nil
	}
	h.unsettled = 0
	if h.Length == 0 {
		if err := tx.DropTrimmed(h, 1); err != nil {
			return err
		}
		h.First, h.LastEntry = streamid.ID{}, streamid.ID{}
		return nil
	}
	it, err := tx.EntryIter(h, h.First, h.LastEntry)
	if err != nil {
		return err
	}
	var id streamid.ID
	ok := true
	if ends&FirstEnd != 0 {
		if id, ok = it.FirstID(); ok {
			h.First = id
		}
	}
	if ends&LastEnd != 0 && ok {
		if id, ok = it.lastID(); ok {
			h.LastEntry = id
		}
	}
	if err := it.Close(); err != nil || ok {
		return err
	}
	return fmt.Errorf("stream: %q counts %d entries and has none", h.Name, h.Length)
}

// EachEntry calls f on the entries of h from from to to, both included, in order or in
// reverse, until f returns false or an error. raw is valid only during the call. Each entry
// costs a unit.
func (tx *Tx) EachEntry(h *Head, from, to streamid.ID, reverse bool, f func(id streamid.ID, raw []byte) (bool, error)) error {
	return tx.WalkEntries(h, from, to, reverse, func(id streamid.ID, raw []byte) (bool, error) {
		more, err := f(id, raw)
		if err == nil && more {
			err = tx.Step(1)
		}
		return more, err
	})
}

// WalkEntries is EachEntry, but costs nothing. A walk that fills a cache uses it, because a
// replica that has the cache already must spend as much.
func (tx *Tx) WalkEntries(h *Head, from, to streamid.ID, reverse bool, f func(id streamid.ID, raw []byte) (bool, error)) (err error) {
	if h.Length == 0 || to.Less(from) || to.Less(h.First) || h.LastEntry.Less(from) {
		return nil
	}
	if !reverse && h.HasRecent(from) {
		return h.Recent.Each(from, to, f)
	}
	it, err := tx.EntryIter(h, from, to)
	if err != nil {
		return err
	}
	start, move := (*EntryIter).First, (*EntryIter).Next
	if reverse {
		start, move = (*EntryIter).Last, (*EntryIter).Prev
	}
	for more := start(it); more; more = more && err == nil && move(it) {
		more, err = f(it.ID(), it.Value())
	}
	// A value that could not be read is empty, and the iterator's error says why.
	return keyspace.FirstError(it.Close(), err)
}
