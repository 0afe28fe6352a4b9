package retention

import (
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// LimitCareful follows a move of g. After a move backwards, fewer MINIDs are careful for it.
func LimitCareful(tx *store.Tx, h *store.Head, g *store.Group) {
	if upTo := streamid.Following(g.Delivered); g.Ordered() && upTo.Less(h.Spared.CarefulUpTo) {
		h.Spared.CarefulUpTo = upTo
		tx.Dirty(h)
	}
}

// ForgetSpared makes the next trim begin at the first entry of h again. It precedes changes that the zone cannot follow: cold
// blocks that may lie across its end, IDs that become free again, and trims that drop whole chunks without a look at it.
func ForgetSpared(tx *store.Tx, h *store.Head) error {
	if h.Spared.None() {
		return nil
	}
	if h.Spared.Count > 0 {
		groups, err := tx.ListGroups(h)
		if err != nil {
			return err
		}
		if err := tx.Step(len(groups)); err != nil {
			return err
		}
		for _, g := range groups {
			countUnspared(tx, h, g)
		}
	}
	h.Spared = store.SparedHead{}
	tx.Dirty(h)
	return nil
}

// firstUnsparedChunk returns the chunk of the first entry of h that is not spared, of which there must be one. It never searches
// backward from the end of the zone, because it would cross the tombstones of all chunks that trims have deleted there.
func firstUnsparedChunk(tx *store.Tx, h *store.Head) (store.Chunk, error) {
	if h.Spared.Count == 0 {
		return tx.FrontChunk(h)
	}
	first := h.Spared.Zone.UpTo
	if h.IsCold(first) {
		c, _, err := nextChunk(tx, h, first)
		return c, err
	}
	return chunkBehindZone(tx, h)
}

const (
	// maxSpared and maxSparedBytes bound the spared entries in the shard.
	maxSpared      = 10_000
	maxSparedBytes = 64 << 20
	// maxSparedCold bounds the entries in spared cold blocks. One job can keep thousands of them, but they take no room on the disk.
	maxSparedCold = 10_000_000
)

// ExcessSpared reports whether h spares too many entries, and returns a lower bound of those that have to go first.
func ExcessSpared(h *store.Head) (from streamid.ID, isOver bool) {
	s := &h.Spared
	count, size, coldCount := s.Count, s.Bytes, uint64(0)
	if h.HasCold() {
		coldCount = min(count, h.Tier.Entries)
		count -= coldCount
		size -= min(size, h.Tier.Bytes)
	}
	most := uint64(maxSpared)
	if !s.CarefulUpTo.IsZero() { // a careful trim is no cap, and must lose nothing that a group may park
		most += store.MaxParked * h.GroupCount
		size = 0
	}
	if count > most || count > 0 && size > maxSparedBytes {
		return h.HotFrom(), true
	}
	return h.First, coldCount > maxSparedCold
}
