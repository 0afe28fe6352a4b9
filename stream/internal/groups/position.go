package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The position of a group is the ID up to which it has read. The group also counts the entries behind its position, so that it can tell
// how many entries a trim has taken before it read them. Each move of the position keeps that count right.

// advance moves g to the entry id of h, which is the next one after its position.
func advance(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) {
	if tx.Level >= level.TrimsAreCounted {
		g.Misses = g.MissesNow(h)
		if !h.Spared.Has(id) {
			g.Misses.Behind = min(g.Misses.Behind+1, h.Unspared())
		}
		if id == h.LastEntry {
			g.Misses.Behind = h.Unspared()
		}
	}
	g.Advance(h, id)
}

// FutureMS is how far the position of a group in a partition may be ahead of the clock, because shards have different clocks.
const FutureMS = 1000

// SkipTo moves g to any ID, and assumes that all entries of h are behind it. The entries that it skips are not missed.
func SkipTo(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) {
	if tx.Level < level.TrimsAreCounted || tx.Mirroring { // the groups of a mirror follow those of the source with a delay
		g.Delivered, g.Misses = id, store.MissCount{}
		return
	}
	g.Misses = g.MissesNow(h)
	g.Delivered, g.Misses.Behind = id, h.Unspared()
	// All partitions get the same position, which is after the last ID of most. But their next IDs come from the clock.
	isPast := h.IsPartition() && id.MS <= uint64(tx.PeakMS())+FutureMS
	if h.Last.Less(id) && !isPast {
		g.Misses.Behind = store.UnknownBehind
	}
}

// countBehind follows SkipTo, and makes the number of entries behind g exact. It reads at most about LagRecords records, and none
// if it can use entries-read, because an import sends an XGROUP SETID with ENTRIESREAD for each read in its source.
func countBehind(tx *store.Tx, h *store.Head, g *store.Group) error {
	if !g.Misses.Kept || !g.Delivered.Less(h.LastEntry) {
		return nil
	}
	if ahead, known := g.Unread(h); known && ahead > 0 && uint64(ahead) <= h.Length {
		g.Misses.Behind = h.Unspared() - min(uint64(ahead), h.Unspared())
		return nil
	}
	counter := LagCounter{Tx: tx, H: h, Left: LagRecords}
	ahead, exact, err := counter.countUnread(g)
	if exact {
		g.Misses.Behind = h.Unspared() - min(uint64(ahead), h.Unspared())
	}
	return keyspace.FirstError(err, tx.Step(LagRecords-counter.Left))
}

// withMissed adds the missed entries of g to its row in XINFO GROUPS key POLICY.
func withMissed(tx *store.Tx, h *store.Head, g *store.Group, policy resp.Value) resp.Value {
	if tx.Level >= level.TrimsAreCounted {
		policy.Elems = append(policy.Elems, resp.BulkString("missed"), protocol.CountValue(g.MissesNow(h).Missed))
	}
	return policy
}
