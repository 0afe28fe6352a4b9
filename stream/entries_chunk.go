package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
)

// chunk describes a run of entries. Redis keeps the entries of a stream in listpacks, which
// it calls nodes. A listpack has up to stream-node-max-entries entries or
// stream-node-max-bytes bytes, and trimming with "~" removes whole listpacks only. Chunks
// divide a stream at the same entries, so that "~" removes the same entries as in Redis and
// XINFO answers the same.
//
// The last chunk is in the head, because it changes with every XADD. Each other chunk is a
// record under the ID of its first entry. Every chunk has a live entry, with one exception:
// when XTRIM MINID deletes the last live entries of a stream, but greater IDs of their chunk
// were deleted before, Redis keeps the empty listpack for new entries. Then an empty stream
// has one chunk without live entries; see Head.deadTail.
//
//	+---------+----------+---------------+--------------+---------------+--------+
//	| version | last:    | total uvarint | live uvarint | bytes uvarint | fields |
//	| u8 = 2  | short ID |               |              |               | u64    |
//	+---------+----------+---------------+--------------+---------------+--------+
//
// The version is 3 if counted is set.
type chunk struct {
	First  ID     // ID of the first entry ever put into it; the chunk's key
	Last   ID     // ID of the last entry ever put into it
	Total  uint64 // entries ever put into it
	Live   uint64 // entries that are not deleted
	Bytes  uint64 // size of Redis's listpack, which decides when the chunk is full
	Fields uint64 // hash of its first entry's field names, which Redis stores only once

	// counted says that Total includes the entry First. That is not so if RESTORE or an upload has left deleted entries out,
	// and unknown for a chunk from before level.ChunksCountDeletions.
	counted bool
}

const (
	chunkVersion        = 2
	countedChunkVersion = 3
)

// beginsLive reports whether c.First is known to be a live entry.
func (c *chunk) beginsLive() bool { return c.counted && c.Live == c.Total }

// listpackMaxBytes is the size above which Redis begins a new listpack, whatever the settings.
const listpackMaxBytes = 1 << 30

func (c *chunk) append(dst []byte) []byte {
	version := byte(chunkVersion)
	if c.counted {
		version = countedChunkVersion
	}
	dst = c.Last.appendShort(append(dst, version))
	dst = binary.AppendUvarint(dst, c.Total)
	dst = binary.AppendUvarint(dst, c.Live)
	dst = binary.AppendUvarint(dst, c.Bytes)
	return binary.BigEndian.AppendUint64(dst, c.Fields)
}

// readChunk reads what append wrote.
func readChunk(first ID, r *keyspace.Reader) chunk {
	version := r.U8()
	counted := version == countedChunkVersion
	r.Require(counted || version == chunkVersion)
	return chunk{First: first, Last: readShortID(r), Total: r.Uvarint(), Live: r.Uvarint(), Bytes: r.Uvarint(), Fields: r.U64(), counted: counted}
}

func decodeChunk(first ID, b []byte) (chunk, error) {
	r := keyspace.NewReader(b)
	c := readChunk(first, &r)
	return c, r.Err("chunk "+first.String(), nil)
}

// full reports whether an entry whose fields and values have size bytes needs a new chunk.
// The rule is Redis's: streamAppendItem in redis src/t_stream.c.
func (c *chunk) full(size, maxEntries, maxBytes uint64) bool {
	if maxBytes == 0 || maxBytes > listpackMaxBytes {
		maxBytes = listpackMaxBytes
	}
	return c.Bytes+size >= maxBytes || maxEntries > 0 && c.Total >= maxEntries
}

// begin makes c a new chunk with one entry.
func (c *chunk) begin(id ID, words [][]byte, fields uint64, counted bool) {
	*c = chunk{First: id, Last: id, Total: 1, Live: 1, Fields: fields, counted: counted}
	c.Bytes = listpackEmpty + listpackInt(1) + listpackInt(0) + listpackInt(int64(len(words)/2)) + listpackInt(0)
	for i := 0; i < len(words); i += 2 {
		c.Bytes += listpackString(words[i])
	}
	c.Bytes += entryListpackBytes(c.First, id, words, true)
}

// add appends an entry to c.
func (c *chunk) add(id ID, words [][]byte, fields uint64) {
	c.Bytes += entryListpackBytes(c.First, id, words, fields == c.Fields)
	c.Bytes += listpackInt(int64(c.Live+1)) - listpackInt(int64(c.Live))
	c.Last = id
	c.Total++
	c.Live++
}

// drop counts count more entries of c as deleted.
func (c *chunk) drop(count uint64) {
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
func entryListpackBytes(first, id ID, words [][]byte, sameFields bool) uint64 {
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

// hashFields returns FNV-1a over the number of fields and each field name with its length.
// A chunk keeps the hash instead of the names. A collision would only make the size of a
// chunk differ from Redis's, and in the same way on every replica.
func hashFields(words [][]byte) uint64 {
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
func (tx *Tx) appendChunk(h *Head, id ID, words [][]byte, size uint64) error {
	fields := hashFields(words)
	counted := tx.Level >= level.ChunksCountDeletions
	if h.Chunks == 0 {
		h.Chunks = 1
		h.Tail.begin(id, words, fields, counted)
		return nil
	}
	set := tx.Settings()
	if !h.Tail.full(size, set.ChunkMaxEntries, set.ChunkMaxBytes) && !h.isCold(h.Tail.First) {
		h.Tail.add(id, words, fields)
		return nil
	}
	if h.deadTail() { // it has no entries, so its record would never be read
		h.Tail.begin(id, words, fields, counted)
		return nil
	}
	if err := tx.putChunk(h, &h.Tail); err != nil {
		return err
	}
	h.Chunks++
	h.Tail.begin(id, words, fields, counted)
	return nil
}

// deadTail reports whether h has no entries but still a chunk, which takes the next entry.
func (h *Head) deadTail() bool { return h.Chunks == 1 && h.Tail.Live == 0 }

// keepDead makes c, whose entries are all deleted, the only chunk of the empty stream h.
func (h *Head) keepDead(c chunk) { h.Chunks, h.Tail = 1, c }

// chunkOf returns the chunk of the entry id of h.
func (tx *Tx) chunkOf(h *Head, id ID) (chunk, error) {
	if !id.Less(h.Tail.First) {
		return h.Tail, nil
	}
	if h.front.Live > 0 && !h.front.Last.Less(id) {
		return h.front, nil
	}
	c, ok, err := tx.chunkBefore(h, id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: no chunk of %q holds %v", h.Name, id)
	}
	return c, err
}

// chunkBefore returns the last chunk record at or before id. It searches backward from id,
// so that it does not have to skip the tombstones of trimmed chunks.
func (tx *Tx) chunkBefore(h *Head, id ID) (c chunk, ok bool, err error) {
	it, err := tx.KV.Iter(tx.bounds(h, kindChunk, ID{}, id))
	if err != nil {
		return chunk{}, false, fmt.Errorf("find the chunk of %v in %q: %w", id, h.Name, err)
	}
	c, ok, err = chunkAt(it, it.Last())
	if ok && c.First == h.front.First && h.front.Live > 0 {
		c = h.front
	}
	return c, ok, keyspace.FirstError(err, it.Close())
}

// chunkAt returns the chunk at the place of it. ok is the result of the iterator's last
// move.
func chunkAt(it kv.Iterator, ok bool) (chunk, bool, error) {
	if !ok {
		return chunk{}, false, it.Error()
	}
	c, err := decodeChunk(idOfKey(it.Key()), it.Value())
	return c, err == nil, err
}

// frontChunk returns the first chunk of h, which must have one. It keeps the chunk in
// memory, because every trim looks at it.
//
// From level 3 on, Head.First is exact afterwards. Below, it may stay a bound if the chunk needs no search; see Tx.unsettle.
func (tx *Tx) frontChunk(h *Head) (chunk, error) {
	if searches := h.Chunks > 1 && h.front.Live == 0; searches || tx.Level >= level.Three {
		if err := tx.settle(h); err != nil {
			return chunk{}, err
		}
	}
	switch {
	case h.Chunks == 1:
		return h.Tail, nil
	case h.front.Live > 0:
		return h.front, nil
	}
	c, err := tx.chunkOf(h, h.First)
	if err == nil {
		h.front, h.following = c, nil
	}
	return c, err
}

// updateChunk stores the changed chunk c, or removes it when it has no live entry left.
func (tx *Tx) updateChunk(h *Head, c *chunk) error {
	tx.dirty(h)
	if err := tx.resize(h, c); err != nil {
		return err
	}
	tail, front := c.First == h.Tail.First, h.front.Live > 0 && c.First == h.front.First
	switch {
	case c.Live > 0 && tail:
		h.Tail = *c
		return nil
	case c.Live > 0 && front:
		h.front, h.frontDirty = *c, true
		return nil
	}
	h.following = nil
	switch {
	case c.Live > 0:
		return tx.putChunk(h, c)
	case tail:
		return tx.dropTail(h)
	case front:
		h.front, h.frontDirty = chunk{}, false
	}
	h.Chunks--
	return tx.Batch.Delete(tx.idKey(h, kindChunk, c.First))
}

// dropTail removes the last chunk. The one before it, if any, moves into the head.
func (tx *Tx) dropTail(h *Head) error {
	h.Chunks--
	if h.Chunks == 0 {
		h.Tail = chunk{}
		return nil
	}
	c, ok, err := tx.chunkBefore(h, h.Tail.First)
	if err == nil && !ok {
		err = fmt.Errorf("stream: %q counts %d chunks before its last and has none", h.Name, h.Chunks)
	}
	if err != nil {
		return err
	}
	if c.First == h.front.First {
		h.front, h.frontDirty = chunk{}, false
	}
	h.Tail = c
	return tx.Batch.Delete(tx.idKey(h, kindChunk, c.First))
}

// putChunk stores the record of c, which is not the last chunk of h, or will not be after
// the caller adds another.
func (tx *Tx) putChunk(h *Head, c *chunk) error {
	tx.ValueBuf = c.append(tx.ValueBuf[:0])
	if err := tx.Batch.Set(tx.idKey(h, kindChunk, c.First), tx.ValueBuf); err != nil {
		return fmt.Errorf("put chunk %v of %q: %w", c.First, h.Name, err)
	}
	return nil
}
