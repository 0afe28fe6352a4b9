package streams

import (
	"fmt"
	"slices"

	"millrace/internal/keyspace"
)

// A stream at its cap is trimmed by nearly every XADD. Each trim needs the chunk or the entry that becomes the first, and these
// are the oldest records of the stream, which are seldom in memory. So a trim that has to read some reads the next ones too:
// chunks into Head.following, and IDs into Head.ahead. Replicas may differ in what they hold there, so no result and no
// unit depends on it.

const (
	// shortFront is the number of chunks, and of IDs, that any cached head may hold.
	shortFront = 8
	// longFront is that number for a head with a room, and roomBytes their memory.
	longFront = 64
	roomBytes = longFront * (72 + idBytes)

	defaultFrontBytes = 1 << 20
	// refusalsPerRoom is how many streams for each room must ask in vain before all rooms are cleared.
	refusalsPerRoom = 64
)

// frontRooms bounds the streams of a State that read far ahead. A stream keeps its room, even when it is deleted, until all are cleared.
type frontRooms struct{ taken, refused int }

// frontDepth returns how many chunks or IDs h may hold.
func (h *Head) frontDepth() uint64 {
	if h.hasRoom {
		return longFront
	}
	return shortFront
}

// askDepth returns how many of n chunks or IDs to read ahead. It gives h a room if it needs one and one is free.
func (s *State) askDepth(h *Head, n uint64) uint64 {
	if n > shortFront && !h.hasRoom {
		budget := defaultFrontBytes
		if s.FrontBytes != nil {
			budget = s.FrontBytes()
		}
		h.hasRoom = s.fronts.taken < budget/roomBytes
		if h.hasRoom {
			s.fronts.taken++
		} else {
			s.fronts.refused++
		}
	}
	return min(n, h.frontDepth())
}

// boundFronts clears all rooms once many other streams have needed one.
func (s *State) boundFronts() {
	if s.fronts.refused <= refusalsPerRoom*s.fronts.taken {
		return
	}
	for h := range s.heads {
		if h.hasRoom {
			h.hasRoom = false
			h.following = nil
			h.ahead = nil
			h.spared.front = nil
		}
	}
	s.fronts = frontRooms{}
}

// chunkAfter returns the chunk after c, which is neither the last chunk of h nor the one before that. It takes the
// chunk out of h.following. If there is none, it reads at least n ahead.
func (tx *Tx) chunkAfter(h *Head, c *chunk, n uint64) (next chunk, err error) {
	if len(h.following) == 0 {
		n = max(n, tx.state.askDepth(h, h.Chunks-2))
		h.following = make([]chunk, 0, n)
		lo, hi := tx.bounds(h, kindChunk, c.First, h.Tail.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			if first := idOfKey(key); c.First.Less(first) {
				if next, err = decodeChunk(first, value); err != nil {
					return false, err
				}
				h.following = append(h.following, next)
			}
			return uint64(len(h.following)) < n, nil
		})
		if err == nil && len(h.following) == 0 {
			err = fmt.Errorf("stream: %q has no chunk after %v", h.Name, c.First)
		}
		if err != nil {
			return next, err
		}
	}
	next, h.following = h.following[0], h.following[1:]
	return next, nil
}

// eachFrontID calls f on the IDs of h from the first on, until f returns false or an error. h.First must be exact. It costs no units.
func (tx *Tx) eachFrontID(h *Head, f func(id ID) (bool, error)) error {
	if h.hasCold() { // no cache, because all replicas must miss the same blocks
		return tx.walkEntries(h, h.First, MaxID, false, func(id ID, _ []byte) (bool, error) { return f(id) })
	}
	last := h.First
	more, err := f(last)
	for i := 0; more && err == nil && i < len(h.ahead); i++ {
		last = h.ahead[i]
		more, err = f(last)
	}
	if !more || err != nil || last == h.LastEntry {
		return err
	}
	depth := int(tx.state.askDepth(h, h.Length-1))
	h.ahead = slices.Grow(h.ahead, max(depth-len(h.ahead), 0))
	it, err := tx.entryIter(h, following(last), MaxID) // not walkEntries, which would read the values
	if err != nil {
		return err
	}
	wanted := func() bool { return err == nil && (more || len(h.ahead) < depth) }
	for ok := it.first(); ok; ok = wanted() && it.next() {
		if len(h.ahead) < depth {
			h.ahead = append(h.ahead, it.id())
		}
		if more {
			more, err = f(it.id())
		}
	}
	return keyspace.FirstError(it.close(), err)
}

// extendAhead notes the ID of an entry that is about to be added, if h.ahead has all others. So a short stream never reads its IDs.
func (h *Head) extendAhead(id ID) {
	n := len(h.ahead)
	hasAll := uint64(n)+1 == h.Length && h.unsettled == 0 && !h.hasCold()
	if hasAll && n < cap(h.ahead) {
		h.ahead = append(h.ahead, id)
	}
}

// entryAfter returns the ID of the entry n places after the first of h. n must be above zero and below Length. It costs n units.
func (tx *Tx) entryAfter(h *Head, n uint64) (at ID, err error) {
	if err := tx.Step(int(n)); err != nil {
		return ID{}, err
	}
	seen := uint64(0)
	err = tx.eachFrontID(h, func(id ID) (bool, error) {
		at = id
		seen++
		return seen <= n, nil
	})
	if err == nil && seen <= n {
		err = fmt.Errorf("stream: %q counts %d entries and has %d", h.Name, h.Length, seen)
	}
	return at, err
}
