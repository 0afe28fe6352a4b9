package retention

import (
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A stream at its cap is trimmed by nearly every XADD. Each trim needs the chunk or the entry that becomes the first, and these
// are the oldest records of the stream, which are seldom in memory. So a trim that has to read some reads the next ones too:
// chunks into Head.Following, and IDs into Head.Ahead. Replicas may differ in what they hold there, so no result and no
// unit depends on it.

const (
	// ShortFront is the number of chunks, and of IDs, that any cached head may hold.
	ShortFront = 8
	// longFront is that number for a head with a room, and roomBytes their memory.
	longFront = 64
	roomBytes = longFront * (72 + streamid.Size)

	defaultFrontBytes = 1 << 20
)

// frontDepth returns how many chunks or IDs h may hold.
func frontDepth(h *store.Head) uint64 {
	if h.HasRoom {
		return longFront
	}
	return ShortFront
}

// askDepth returns how many of n chunks or IDs to read ahead. It gives h a room if it needs one and one is free.
func askDepth(s *store.State, h *store.Head, n uint64) uint64 {
	if n > ShortFront && !h.HasRoom {
		budget := defaultFrontBytes
		if s.FrontBytes != nil {
			budget = s.FrontBytes()
		}
		h.HasRoom = s.Fronts.Taken < budget/roomBytes
		if h.HasRoom {
			s.Fronts.Taken++
		} else {
			s.Fronts.Refused++
		}
	}
	return min(n, frontDepth(h))
}

// chunkAfter returns the chunk after c, which is neither the last chunk of h nor the one before that. It takes the
// chunk out of h.Following. If there is none, it reads at least n ahead.
func chunkAfter(tx *store.Tx, h *store.Head, c *store.Chunk, n uint64) (next store.Chunk, err error) {
	if len(h.Following) == 0 {
		n = max(n, askDepth(tx.State, h, h.Chunks-2))
		h.Following = make([]store.Chunk, 0, n)
		lo, hi := tx.Bounds(h, store.KindChunk, c.First, h.Tail.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			if first := store.IDOfKey(key); c.First.Less(first) {
				if next, err = store.DecodeChunk(first, value); err != nil {
					return false, err
				}
				h.Following = append(h.Following, next)
			}
			return uint64(len(h.Following)) < n, nil
		})
		if err == nil && len(h.Following) == 0 {
			err = fmt.Errorf("stream: %q has no chunk after %v", h.Name, c.First)
		}
		if err != nil {
			return next, err
		}
	}
	next, h.Following = h.Following[0], h.Following[1:]
	return next, nil
}

// eachFrontID calls f on the IDs of h from the first on, until f returns false or an error. h.First must be exact. It costs no units.
func eachFrontID(tx *store.Tx, h *store.Head, f func(id streamid.ID) (bool, error)) error {
	if h.HasCold() { // no cache, because all replicas must miss the same blocks
		return tx.WalkEntries(h, h.First, streamid.Max, false, func(id streamid.ID, _ []byte) (bool, error) { return f(id) })
	}
	last := h.First
	more, err := f(last)
	for i := 0; more && err == nil && i < len(h.Ahead); i++ {
		last = h.Ahead[i]
		more, err = f(last)
	}
	if !more || err != nil || last == h.LastEntry {
		return err
	}
	depth := int(askDepth(tx.State, h, h.Length-1))
	h.Ahead = slices.Grow(h.Ahead, max(depth-len(h.Ahead), 0))
	it, err := tx.EntryIter(h, streamid.Following(last), streamid.Max) // not WalkEntries, which would read the values
	if err != nil {
		return err
	}
	wanted := func() bool { return err == nil && (more || len(h.Ahead) < depth) }
	for ok := it.First(); ok; ok = wanted() && it.Next() {
		if len(h.Ahead) < depth {
			h.Ahead = append(h.Ahead, it.ID())
		}
		if more {
			more, err = f(it.ID())
		}
	}
	return keyspace.FirstError(it.Close(), err)
}

// entryAfter returns the ID of the entry n places after the first of h. n must be above zero and below Length. It costs n units.
func entryAfter(tx *store.Tx, h *store.Head, n uint64) (at streamid.ID, err error) {
	if err := tx.Step(int(n)); err != nil {
		return streamid.ID{}, err
	}
	seen := uint64(0)
	err = eachFrontID(tx, h, func(id streamid.ID) (bool, error) {
		at = id
		seen++
		return seen <= n, nil
	})
	if err == nil && seen <= n {
		err = fmt.Errorf("stream: %q counts %d entries and has %d", h.Name, h.Length, seen)
	}
	return at, err
}
