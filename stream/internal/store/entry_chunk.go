package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Chunk describes a run of entries. Redis keeps the entries of a stream in listpacks, which
// it calls nodes. A listpack has up to stream-node-max-entries entries or
// stream-node-max-bytes bytes, and trimming with "~" removes whole listpacks only. Chunks
// divide a stream at the same entries, so that "~" removes the same entries as in Redis and
// XINFO answers the same.
//
// The last chunk is in the head, because it changes with every XADD. Each other chunk is a
// record under the ID of its first entry. Every chunk has a live entry, with one exception:
// when XTRIM MINID deletes the last live entries of a stream, but greater IDs of their chunk
// were deleted before, Redis keeps the empty listpack for new entries. Then an empty stream
// has one chunk without live entries; see Head.DeadTail.
//
//	+---------+----------+---------------+--------------+---------------+--------+
//	| version | last:    | total uvarint | live uvarint | bytes uvarint | fields |
//	| u8 = 2  | short ID |               |              |               | u64    |
//	+---------+----------+---------------+--------------+---------------+--------+
//
// The version is 3 if Counted is set.
type Chunk struct {
	First  streamid.ID // ID of the first entry ever put into it; the chunk's key
	Last   streamid.ID // ID of the last entry ever put into it
	Total  uint64      // entries ever put into it
	Live   uint64      // entries that are not deleted
	Bytes  uint64      // size of Redis's listpack, which decides when the chunk is full
	Fields uint64      // hash of its first entry's field names, which Redis stores only once

	// Counted says that Total includes the entry First. That is not so if RESTORE or an upload has left deleted entries out,
	// and unknown for a chunk from before level.ChunksCountDeletions.
	Counted bool
}

const (
	chunkVersion        = 2
	CountedChunkVersion = 3
)

// BeginsLive reports whether c.First is known to be a live entry.
func (c *Chunk) BeginsLive() bool { return c.Counted && c.Live == c.Total }

// ListpackMaxBytes is the size above which Redis begins a new listpack, whatever the settings.
const ListpackMaxBytes = 1 << 30

// Append appends the record of c to dst.
func (c *Chunk) Append(dst []byte) []byte {
	version := byte(chunkVersion)
	if c.Counted {
		version = CountedChunkVersion
	}
	dst = c.Last.AppendShort(append(dst, version))
	dst = binary.AppendUvarint(dst, c.Total)
	dst = binary.AppendUvarint(dst, c.Live)
	dst = binary.AppendUvarint(dst, c.Bytes)
	return binary.BigEndian.AppendUint64(dst, c.Fields)
}

// readChunk reads what Append wrote.
func readChunk(first streamid.ID, r *keyspace.Reader) Chunk {
	version := r.U8()
	counted := version == CountedChunkVersion
	r.Require(counted || version == chunkVersion)
	return Chunk{First: first, Last: protocol.ReadShortID(r), Total: r.Uvarint(), Live: r.Uvarint(), Bytes: r.Uvarint(), Fields: r.U64(), Counted: counted}
}

// DecodeChunk reads the record of the chunk that begins at first.
func DecodeChunk(first streamid.ID, b []byte) (Chunk, error) {
	r := keyspace.NewReader(b)
	c := readChunk(first, &r)
	return c, r.Err("chunk "+first.String(), nil)
}

// Print shows c in words.
func (c *Chunk) Print() string {
	return fmt.Sprintf("last=%v total=%d live=%d bytes=%d fields=%016x", c.Last, c.Total, c.Live, c.Bytes, c.Fields)
}

// full reports whether an entry whose fields and values have size bytes needs a new chunk.
// The rule is Redis's: streamAppendItem in redis src/t_stream.c.
func (c *Chunk) full(size, maxEntries, maxBytes uint64) bool {
	if maxBytes == 0 || maxBytes > ListpackMaxBytes {
		maxBytes = ListpackMaxBytes
	}
	return c.Bytes+size >= maxBytes || maxEntries > 0 && c.Total >= maxEntries
}

// begin makes c a new chunk with one entry.
func (c *Chunk) begin(id streamid.ID, words [][]byte, fields uint64, counted bool) {
	*c = Chunk{First: id, Last: id, Total: 1, Live: 1, Fields: fields, Counted: counted}
	c.Bytes = listpackEmpty + listpackInt(1) + listpackInt(0) + listpackInt(int64(len(words)/2)) + listpackInt(0)
	for i := 0; i < len(words); i += 2 {
		c.Bytes += listpackString(words[i])
	}
	c.Bytes += entryListpackBytes(c.First, id, words, true)
}

// add appends an entry to c.
func (c *Chunk) add(id streamid.ID, words [][]byte, fields uint64) {
	c.Bytes += entryListpackBytes(c.First, id, words, fields == c.Fields)
	c.Bytes += listpackInt(int64(c.Live+1)) - listpackInt(int64(c.Live))
	c.Last = id
	c.Total++
	c.Live++
}

// Drop counts count more entries of c as deleted.
func (c *Chunk) Drop(count uint64) {
	live, dead := c.Live-count, c.Total-c.Live+count
	c.Bytes += listpackInt(int64(live)) - listpackInt(int64(c.Live))
	c.Bytes += listpackInt(int64(dead)) - listpackInt(int64(c.Total-c.Live))
	c.Live = live
}

// listpackEmpty is the size of a listpack without elements: header and end.
const listpackEmpty = 7

// entryListpackBytes returns the number of bytes that an entry adds to the listpack of a
// chunk. The entry is stored as flags, the two differences to the chunk's ID, the number of
// fields and the fields (unless the chunk's first entry has the same), the values, and the
// number of elements.
func entryListpackBytes(first, id streamid.ID, words [][]byte, sameFields bool) uint64 {
	pairs := int64(len(words) / 2)
	size := listpackInt(0) + listpackInt(int64(id.MS-first.MS)) + listpackInt(int64(id.Seq-first.Seq))
	count := pairs + 3
	if !sameFields {
		size += listpackInt(pairs)
		count += pairs + 1
	}
	for i, w := range words {
		if i%2 == 1 || !sameFields {
			size += listpackString(w)
		}
	}
	return size + listpackInt(count)
}

// listpackInt returns the size of an integer element with its backward length.
func listpackInt(v int64) uint64 {
	switch {
	case 0 <= v && v <= 127:
		return 1 + 1
	case -4096 <= v && v <= 4095:
		return 2 + 1
	case -1<<15 <= v && v < 1<<15:
		return 3 + 1
	case -1<<23 <= v && v < 1<<23:
		return 4 + 1
	case -1<<31 <= v && v < 1<<31:
		return 5 + 1
	}
	return 9 + 1
}

// listpackString returns the size of a string element with its backward length. A string
// that is the text of an integer is stored as an integer.
func listpackString(s []byte) uint64 {
	if v, ok := command.ParseInt(s); ok {
		return listpackInt(v)
	}
	n := uint64(len(s))
	switch {
	case n < 64:
		n += 1
	case n < 4096:
		n += 2
	default:
		n += 5
	}
	switch {
	case n <= 127:
		return n + 1
	case n < 16383:
		return n + 2
	case n < 2097151:
		return n + 3
	case n < 268435455:
		return n + 4
	}
	return n + 5
}

// HashFields returns FNV-1a over the number of fields and each field name with its length.
// A chunk keeps the hash instead of the names. A collision would only make the size of a
// chunk differ from Redis's, and in the same way on every replica.
func HashFields(words [][]byte) uint64 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := (offset ^ uint64(len(words)/2)) * prime
	for i := 0; i < len(words); i += 2 {
		h = (h ^ uint64(len(words[i]))) * prime
		for _, b := range words[i] {
			h = (h ^ uint64(b)) * prime
		}
	}
	return h
}

// appendChunk counts a new entry, whose fields and values have size bytes, in the last
// chunk of h, or begins a new chunk with it when the last one is full.
func (tx *Tx) appendChunk(h *Head, id streamid.ID, words [][]byte, size uint64) error {
	fields := HashFields(words)
	counted := tx.Level >= level.ChunksCountDeletions
	if h.Chunks == 0 {
		h.Chunks = 1
		h.Tail.begin(id, words, fields, counted)
		return nil
	}
	set := tx.Settings()
	if !h.Tail.full(size, set.ChunkMaxEntries, set.ChunkMaxBytes) && !h.IsCold(h.Tail.First) {
		h.Tail.add(id, words, fields)
		return nil
	}
	if h.DeadTail() { // it has no entries, so its record would never be read
		h.Tail.begin(id, words, fields, counted)
		return nil
	}
	if err := tx.PutChunk(h, &h.Tail); err != nil {
		return err
	}
	h.Chunks++
	h.Tail.begin(id, words, fields, counted)
	return nil
}

// DeadTail reports whether h has no entries but still a chunk, which takes the next entry.
func (h *Head) DeadTail() bool { return h.Chunks == 1 && h.Tail.Live == 0 }

// KeepDead makes c, whose entries are all deleted, the only chunk of the empty stream h.
func (h *Head) KeepDead(c Chunk) { h.Chunks, h.Tail = 1, c }

// ChunkOf returns the chunk of the entry id of h.
func (tx *Tx) ChunkOf(h *Head, id streamid.ID) (Chunk, error) {
	if !id.Less(h.Tail.First) {
		return h.Tail, nil
	}
	if h.Front.Live > 0 && !h.Front.Last.Less(id) {
		return h.Front, nil
	}
	c, ok, err := tx.chunkBefore(h, id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: no chunk of %q holds %v", h.Name, id)
	}
	return c, err
}

// chunkBefore returns the last chunk record at or before id. It searches backward from id,
// so that it does not have to skip the tombstones of trimmed chunks.
func (tx *Tx) chunkBefore(h *Head, id streamid.ID) (c Chunk, ok bool, err error) {
	it, err := tx.KV.Iter(tx.Bounds(h, KindChunk, streamid.ID{}, id))
	if err != nil {
		return Chunk{}, false, fmt.Errorf("find the chunk of %v in %q: %w", id, h.Name, err)
	}
	c, ok, err = ChunkAt(it, it.Last())
	if ok && c.First == h.Front.First && h.Front.Live > 0 {
		c = h.Front
	}
	return c, ok, keyspace.FirstError(err, it.Close())
}

// ChunkAt returns the chunk at the place of it. ok is the result of the iterator's last
// move.
func ChunkAt(it kv.Iterator, ok bool) (Chunk, bool, error) {
	if !ok {
		return Chunk{}, false, it.Error()
	}
	c, err := DecodeChunk(IDOfKey(it.Key()), it.Value())
	return c, err == nil, err
}

// FrontChunk returns the first chunk of h, which must have one. It keeps the chunk in
// memory, because every trim looks at it.
//
// From level 3 on, Head.First is exact afterwards. Below, it may stay a bound if the chunk needs no search; see Tx.Unsettle.
func (tx *Tx) FrontChunk(h *Head) (Chunk, error) {
	if searches := h.Chunks > 1 && h.Front.Live == 0; searches || tx.Level >= level.ExactFirstID {
		if err := tx.Settle(h); err != nil {
			return Chunk{}, err
		}
	}
	switch {
	case h.Chunks == 1:
		return h.Tail, nil
	case h.Front.Live > 0:
		return h.Front, nil
	}
	c, err := tx.ChunkOf(h, h.First)
	if err == nil {
		h.Front, h.Following = c, nil
	}
	return c, err
}

// UpdateChunk stores the changed chunk c, or removes it when it has no live entry left.
func (tx *Tx) UpdateChunk(h *Head, c *Chunk) error {
	tx.Dirty(h)
	if err := tx.resize(h, c); err != nil {
		return err
	}
	tail, front := c.First == h.Tail.First, h.Front.Live > 0 && c.First == h.Front.First
	switch {
	case c.Live > 0 && tail:
		h.Tail = *c
		return nil
	case c.Live > 0 && front:
		h.Front, h.FrontDirty = *c, true
		return nil
	}
	h.Following = nil
	switch {
	case c.Live > 0:
		return tx.PutChunk(h, c)
	case tail:
		return tx.DropTail(h)
	case front:
		h.Front, h.FrontDirty = Chunk{}, false
	}
	h.Chunks--
	return tx.Batch.Delete(tx.IDKey(h, KindChunk, c.First))
}

// DropTail removes the last chunk. The one before it, if any, moves into the head.
func (tx *Tx) DropTail(h *Head) error {
	h.Chunks--
	if h.Chunks == 0 {
		h.Tail = Chunk{}
		return nil
	}
	c, ok, err := tx.chunkBefore(h, h.Tail.First)
	if err == nil && !ok {
		err = fmt.Errorf("stream: %q counts %d chunks before its last and has none", h.Name, h.Chunks)
	}
	if err != nil {
		return err
	}
	if c.First == h.Front.First {
		h.Front, h.FrontDirty = Chunk{}, false
	}
	h.Tail = c
	return tx.Batch.Delete(tx.IDKey(h, KindChunk, c.First))
}

// PutChunk stores the record of c, which is not the last chunk of h, or will not be after
// the caller adds another.
func (tx *Tx) PutChunk(h *Head, c *Chunk) error {
	tx.ValueBuf = c.Append(tx.ValueBuf[:0])
	if err := tx.Batch.Set(tx.IDKey(h, KindChunk, c.First), tx.ValueBuf); err != nil {
		return fmt.Errorf("put chunk %v of %q: %w", c.First, h.Name, err)
	}
	return nil
}
