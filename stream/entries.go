package streams

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// A stream has two kinds of users with different needs. Producers and readers want few, large records, because each
// Pebble key has a fixed cost. Trims and XINFO must behave as in Redis, which divides a stream into nodes of about 100
// entries. So the entries are divided twice, and the two divisions are independent:
//
//   - A block stores the entries that one Raft record has added, under the ID of the last one (entries_block.go).
//   - A chunk stores no entries. It counts those of one Redis node, under the ID of the first one (entries_chunk.go).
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
//	30 s later         4        1-2     2                   Tx.reclaim replaces it and its holes by the entry 1-2
//
// So a stored entry is live unless it is before Head.First or has a hole. An entryIter (entries_iter.go) applies that
// rule. It also joins the three places where an entry can be: the bucket (cold.go), the stored blocks, and the open
// block of the current Raft record. Other families read through Tx.eachEntry, Tx.getEntry or a cursor. They delete
// single entries through a finder (entries_batchlookup.go), which keeps the chunks and the head in step.
//
// The code relies on these invariants:
//
//   - Blocks do not overlap, and neither do chunks. Each live entry lies in exactly one chunk.
//   - Head.Length is the sum of the chunks' live counts, so XLEN reads no entry.
//   - Between commands, Head.First and Head.LastEntry are the first and the last live entry. Scans stay between them,
//     so that they do not cross the tombstones of trimmed entries. Within a command both may be bounds; see Tx.unsettle.
//   - A new ID is above Head.Last. Only XSETID lowers that, and it first forgets all notes about the IDs that become
//     free again; see Tx.mayReturn and Tx.clearAfter.
//
// entries_xadd.go shows the path of a write, with its conditions: idempotent IDs (entries_idmp.go) and fences
// (entries_fence.go). docs/design/streams.md gives the measurements and the rejected designs.

// rangeDeleteMin is the smallest number of adjacent records that one range tombstone
// deletes. Fewer records are deleted one by one, because every later iterator pays for
// each range tombstone. Point tombstones cost little: they lie before the first live
// entry, where no iterator starts.
const rangeDeleteMin = 1024

// maxEntryFields bounds the fields of an entry, because each takes 144 bytes in a reply of XREADGROUP, even if
// it is empty.
const maxEntryFields = 1 << 16

var errEntryFields = resp.Err(fmt.Sprintf("ERR an entry has at most %d fields", maxEntryFields))

// appendEntry appends the value of an entry with these words: field, value, field, value …
//
// The ID is in the key, or in the block (entries_block.go).
// The format has no version of its own: the version of the stream's head covers it.
//
//	+---------+----------+-------+----------+-------+----
//	| pairs   | n        | field | n        | value | …
//	| uvarint | uvarint  | n B   | uvarint  | n B   |
//	+---------+----------+-------+----------+-------+----
//
// If the entry has a deadline (retention_entry_ttl.go), that follows as a uvarint, in ms.
func appendEntry(dst []byte, words [][]byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(words)/2))
	for _, w := range words {
		dst = wire.AppendBytes(dst, w)
	}
	return dst
}

// appendEntryEnd appends the deadline of an entry to its value. Zero means that it has none.
func appendEntryEnd(dst []byte, endMS int64) []byte {
	if endMS == 0 {
		return dst
	}
	return binary.AppendUvarint(dst, uint64(endMS))
}

// entryWords returns the words of an entry's value. They share memory with raw.
func entryWords(raw []byte) ([][]byte, error) {
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return nil, fmt.Errorf("stream: entry of %d bytes claims %d fields", len(raw), pairs)
	}
	words := make([][]byte, 0, 2*pairs)
	for range 2 * pairs {
		words = append(words, r.Bytes())
	}
	readEnd(&r)
	if !r.Done() {
		return nil, fmt.Errorf("stream: entry of %d bytes cannot be decoded", len(raw))
	}
	return words, nil
}

// entryElems returns the fields and values of raw as reply elements, after head empty
// elements that the caller fills. They share memory with raw.
func entryElems(raw []byte, head int) ([]resp.Value, error) {
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return nil, fmt.Errorf("stream: entry of %d bytes claims %d fields", len(raw), pairs)
	}
	elems := make([]resp.Value, head, head+2*int(pairs))
	for range 2 * pairs {
		elems = append(elems, resp.Bulk(r.Bytes()))
	}
	readEnd(&r)
	if !r.Done() {
		return nil, fmt.Errorf("stream: entry of %d bytes cannot be decoded", len(raw))
	}
	return elems, nil
}

// entryValue returns the reply [id, [field, value, …]]. It copies raw.
func entryValue(id ID, raw []byte) (resp.Value, error) { return entryValueWith(id, raw, 0) }

// entryValueWith is entryValue with extra more elements after the fields: Elems[2:],
// which the caller fills.
func entryValueWith(id ID, raw []byte, extra int) (resp.Value, error) {
	// Two allocations: one for the text of the ID and the copy, one for all elements.
	buf := id.Append(make([]byte, 0, 41+len(raw)))
	n := len(buf)
	buf = append(buf, raw...)
	elems, err := entryElems(buf[n:], 2+extra)
	if err != nil {
		return resp.Value{}, fmt.Errorf("entry %v: %w", id, err)
	}
	elems[0] = resp.Bulk(buf[:n:n])
	elems[1] = resp.Array(elems[2+extra:]...)
	return resp.Array(elems[: 2+extra : 2+extra]...), nil
}

// idValue returns id as a bulk string.
func idValue(id ID) resp.Value { return resp.Bulk(id.Append(make([]byte, 0, 24))) }

// idArenaBytes is the size of one buffer of newID.
const idArenaBytes = 4096

// newID returns id as a bulk string. It writes the texts of many IDs into one buffer, so
// that XADD does not allocate for each. The buffer lives as long as any of the replies.
func (tx *Tx) newID(id ID) resp.Value {
	b := tx.state.idArena
	if cap(b)-len(b) < 41 {
		b = make([]byte, 0, idArenaBytes)
	}
	n := len(b)
	b = id.Append(b)
	tx.state.idArena = b
	return resp.Bulk(b[n:len(b):len(b)])
}

// getEntry returns the value of the entry id of h, and whether there is one. The value is valid until h changes.
func (tx *Tx) getEntry(h *Head, id ID) (raw []byte, ok bool, err error) {
	if h.Length == 0 || id.Less(h.First) || h.LastEntry.Less(id) {
		return nil, false, nil
	}
	if !h.span.none() {
		tx.blockBytes += maxBlockBytes
	}
	if h.hasRecent(id) {
		raw, ok = h.recent.find(id)
		return raw, ok, nil
	}
	if h.open != nil || !h.span.none() || h.isCold(id) {
		c := entryCursor{tx: tx, h: h, narrow: true, prepaid: true}
		raw, ok, err = c.get(id)
		return bytes.Clone(raw), ok, keyspace.FirstError(err, c.close())
	}
	raw, ok, err = tx.KV.Get(tx.idKey(h, kindEntry, id))
	if err != nil {
		return nil, false, fmt.Errorf("read entry %v of %q: %w", id, h.Name, err)
	}
	return raw, ok, nil
}

// putEntry adds an entry to the end of h, whose greatest ID is below id. size is the
// number of bytes of all words. The entry ends at endMS; zero means never.
func (tx *Tx) putEntry(h *Head, id ID, words [][]byte, size uint64, endMS int64) error {
	raw, err := tx.storeEntry(h, id, words, endMS)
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
	first := h.recent.buf == nil
	h.remember(id, raw, modified, last)
	if first && h.recent.buf != nil {
		tx.state.withRecent++
	}
	if p := h.policy; p != nil {
		if n, ok := p.maxAgeMS.get(); ok {
			p.ages.added(id, tx.addedMS(id), int64(n))
		}
		if n, ok := p.localAgeMS.get(); ok {
			p.local.ages.added(id, tx.addedMS(id), int64(n))
		}
		return tx.appendSized(h, id, words, size)
	}
	return tx.appendChunk(h, id, words, size)
}

// streamEnds is a set of the ends of a stream.
type streamEnds uint8

const (
	firstEnd streamEnds = 1 << iota
	lastEnd
)

// unsettle marks First or LastEntry of h as a bound only, because the entry there
// was deleted. For example, after 1-0 of 1-0, 2-0 and 3-0 was deleted, First may stay
// 1-0 until settle makes it 2-0.
//
// Both are exact between commands and in a stored head. Within a command, a bound can reach stored bytes: the start of
// the trimmed entries, or a time on the agenda. So the places that settle are part of the rules of a level, and from
// level 3 on they do not depend on a cache.
func (tx *Tx) unsettle(h *Head, ends streamEnds) {
	if h.unsettled == 0 {
		tx.unsettled = append(tx.unsettled, h)
	}
	h.unsettled |= ends
}

// settle makes First and LastEntry of h exact after deletions.
func (tx *Tx) settle(h *Head) error {
	ends := h.unsettled
	if ends == 0 || h.Gone {
		return nil
	}
	h.unsettled = 0
	if h.Length == 0 {
		if err := tx.dropTrimmed(h, 1); err != nil {
			return err
		}
		h.First, h.LastEntry = ID{}, ID{}
		return nil
	}
	it, err := tx.entryIter(h, h.First, h.LastEntry)
	if err != nil {
		return err
	}
	var id ID
	ok := true
	if ends&firstEnd != 0 {
		if id, ok = it.firstID(); ok {
			h.First = id
		}
	}
	if ends&lastEnd != 0 && ok {
		if id, ok = it.lastID(); ok {
			h.LastEntry = id
		}
	}
	if err := it.close(); err != nil || ok {
		return err
	}
	return fmt.Errorf("stream: %q counts %d entries and has none", h.Name, h.Length)
}

// eachEntry calls f on the entries of h from from to to, both included, in order or in
// reverse, until f returns false or an error. raw is valid only during the call. Each entry
// costs a unit.
func (tx *Tx) eachEntry(h *Head, from, to ID, reverse bool, f func(id ID, raw []byte) (bool, error)) error {
	return tx.walkEntries(h, from, to, reverse, func(id ID, raw []byte) (bool, error) {
		more, err := f(id, raw)
		if err == nil && more {
			err = tx.Step(1)
		}
		return more, err
	})
}

// walkEntries is eachEntry, but costs nothing. A walk that fills a cache uses it, because a
// replica that has the cache already must spend as much.
func (tx *Tx) walkEntries(h *Head, from, to ID, reverse bool, f func(id ID, raw []byte) (bool, error)) (err error) {
	if h.Length == 0 || to.Less(from) || to.Less(h.First) || h.LastEntry.Less(from) {
		return nil
	}
	if !reverse && h.hasRecent(from) {
		return h.recent.each(from, to, f)
	}
	it, err := tx.entryIter(h, from, to)
	if err != nil {
		return err
	}
	start, move := (*entryIter).first, (*entryIter).next
	if reverse {
		start, move = (*entryIter).last, (*entryIter).prev
	}
	for more := start(it); more; more = more && err == nil && move(it) {
		more, err = f(it.id(), it.value())
	}
	// A value that could not be read is empty, and the iterator's error says why.
	return keyspace.FirstError(it.close(), err)
}
