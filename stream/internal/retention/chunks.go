package retention

import (
	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// Chunks answer where entries are, how many, and how large, without a read of the entries. That also holds for cold entries, because
// each cold block is one chunk.

// ChunkFrom returns the first chunk of h that ends at id or later, and whether there is one.
func ChunkFrom(tx *store.Tx, h *store.Head, id streamid.ID) (c store.Chunk, ok bool, err error) {
	if h.Length == 0 || h.Tail.Last.Less(id) {
		return c, false, nil
	}
	if _, err := tx.FrontChunk(h); err != nil { // so that Tx.ChunkOf finds a chunk for an ID before all
		return c, false, err
	}
	if h.Chunks == 1 {
		return h.Tail, true, nil
	}
	if c, err = tx.ChunkOf(h, id); err != nil || !c.Last.Less(id) {
		return c, err == nil, err
	}
	return chunkRecordFrom(tx, h, id)
}

// nextChunk is ChunkFrom for an id that follows the end of a chunk, which may be deleted. It never searches backward,
// because a trim would cross the tombstones of all chunks that it has deleted, again for each further one.
func nextChunk(tx *store.Tx, h *store.Head, id streamid.ID) (c store.Chunk, ok bool, err error) {
	if h.Length == 0 || h.Tail.Last.Less(id) {
		return c, false, nil
	}
	if c, err = tx.FrontChunk(h); err != nil || !c.Last.Less(id) {
		return c, err == nil, err
	}
	return chunkRecordFrom(tx, h, id)
}

// chunkRecordFrom returns the first chunk record of h at id or later, or else the last chunk.
func chunkRecordFrom(tx *store.Tx, h *store.Head, id streamid.ID) (c store.Chunk, ok bool, err error) {
	if c = h.Tail; !id.Less(c.First) {
		return c, true, nil
	}
	lo, hi := h.IDSpan(store.KindChunk, id, h.Tail.First)
	err = tx.Scan(lo, hi[:len(hi)-1], func(key, value []byte) (_ bool, err error) {
		c, err = store.DecodeChunk(store.IDOfKey(key), value)
		return false, err
	})
	return c, err == nil, err
}

// eachColdChunk calls f on the cold chunks of h in order, until f returns false or an error. f may delete its chunk.
// passed means that f has not ended the walk, and that hot entries follow.
func eachColdChunk(tx *store.Tx, h *store.Head, f func(c store.Chunk) (bool, error)) (passed bool, err error) {
	return eachColdChunkFrom(tx, h, h.First, f)
}

// eachColdChunkFrom is eachColdChunk for the chunks that end at an ID or later.
func eachColdChunkFrom(tx *store.Tx, h *store.Head, from streamid.ID, f func(c store.Chunk) (bool, error)) (passed bool, err error) {
	for find := ChunkFrom; ; find = nextChunk {
		c, ok, err := find(tx, h, from)
		if !ok || !h.IsCold(c.First) {
			return ok, err
		}
		if more, err := f(c); !more || err != nil || c.Last == streamid.Max {
			return false, err
		}
		if err := tx.Step(1); err != nil {
			return false, err
		}
		from = streamid.Following(c.Last)
	}
}

// MaxCountWork bounds the records that CountRange reads for one call.
const MaxCountWork = 1 << 14

// CountRange returns the number of entries of h behind one ID and up to another. It adds the records that it reads to
// work, and stops short when that reaches MaxCountWork.
func CountRange(tx *store.Tx, h *store.Head, after, to streamid.ID, work *int) (n uint64, err error) {
	if to = streamid.Lesser(to, h.LastEntry); h.Length == 0 || !after.Less(to) || to.Less(h.First) {
		return 0, nil
	}
	from, _ := after.Succ() // to is greater
	from = streamid.Greater(from, h.First)
	last, err := tx.ChunkOf(h, to)
	walk := func(from, to streamid.ID) error {
		return tx.WalkEntries(h, from, to, false, func(_ streamid.ID, raw []byte) (bool, error) {
			n++
			*work += 1 + len(raw)/keyspace.ReadUnit
			return *work < MaxCountWork, nil
		})
	}
	if err == nil && from.Less(last.First) {
		whole := last.First // the entries from here up to the last chunk are counted by their chunks
		lo, hi := tx.Bounds(h, store.KindChunk, from, last.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			next, err := store.DecodeChunk(store.IDOfKey(key), value)
			if next.First != last.First {
				n, whole = n+next.Live, streamid.Lesser(whole, next.First)
			}
			*work++
			return *work < MaxCountWork, err
		})
		end, _ := whole.Pred() // whole is not before from
		err, from = keyspace.FirstError(err, walk(from, end)), last.First
	}
	if err == nil && h.ColdFrom(from) && !streamid.Greater(last.First, h.First).Less(from) && !to.Less(last.Last) {
		return n + last.Live, nil // so that a range of whole cold blocks fetches none
	}
	err = keyspace.FirstError(err, walk(from, to))
	return n, err
}

// MeasureSizes adds up to most chunks of h that were not counted so far. It returns how many it read.
func MeasureSizes(tx *store.Tx, h *store.Head, most int) (n int, err error) {
	s := &h.Policy.Sizes
	tx.Dirty(h)
	if h.Tail.First.Less(s.UpTo) { // the chunks that were still to be counted are gone
		s.UpTo = streamid.Max
		return 1, nil
	}
	if h.Chunks > 1 {
		front, err := tx.FrontChunk(h)
		if err != nil {
			return 0, err
		}
		lo, hi := tx.Bounds(h, store.KindChunk, streamid.Greater(s.UpTo, front.First), h.Tail.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			if n >= most {
				return false, nil
			}
			c, err := store.DecodeChunk(store.IDOfKey(key), value)
			if c.First == front.First {
				c = front // its record may be old
			}
			if c.First == h.Tail.First || err != nil {
				return false, err
			}
			n++
			h.AddSize(&c, c.Size())
			s.UpTo, err = c.First.Succ()
			return true, err
		})
		if err != nil || n >= most {
			return n, err
		}
	}
	h.AddSize(&h.Tail, h.Tail.Size())
	s.UpTo = streamid.Max
	return n + 1, nil
}
