package streams

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// A group misses an entry if a trim takes it before the group has delivered it. A stream may have thousands of groups, so a trim
// visits none of them. It only adds to a counter in the head. Each group remembers that counter as of its last move, and how many
// live entries were behind its position then. Trims take those entries first, and the group has missed the rest. For example:
//
//	command                 length   trimmed   behind   missed
//	XADD, ten times         10       0         0        0
//	XREADGROUP … COUNT 3    10       0         3        0
//	XTRIM MAXLEN 8          8        2         1        0
//	XTRIM MAXLEN 3          3        7         0        4
//
// The group stores the last two columns only when it moves. Until then, group.missesNow derives them.
//
// Where the entries behind a position cannot be counted, the group assumes too many. So the result may be too low, but it does not
// blame a trim for entries that were skipped on purpose. It is exact again once the group has reached an end of the stream.
//
// group_missed_held.go counts the other losses: pending and parked entries, and those whose deadline has passed.

// removals counts the entries that have left a stream while it had groups, from level.TrimsAreCounted on.
//
//	+-----------------+-----------------+
//	| trimmed uvarint | deleted uvarint |
//	+-----------------+-----------------+
type removals struct {
	trimmed uint64 // by trims of all kinds
	deleted uint64 // one by one: by XDEL and its relatives, by their deadlines, or by compaction
}

func (r removals) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, r.trimmed), r.deleted)
}

func readRemovals(r *keyspace.Reader) removals { return removals{r.Uvarint(), r.Uvarint()} }

func (r removals) print() string {
	if r == (removals{}) {
		return ""
	}
	return fmt.Sprintf(" removed={trimmed:%d deleted:%d}", r.trimmed, r.deleted)
}

// countsRemovals reports whether an entry that leaves h counts in Head.removed.
func (tx *Tx) countsRemovals(h *Head) bool {
	return h.GroupCount > 0 && tx.Level >= level.TrimsAreCounted
}

// groupMisses is the bit in the version of a group's record that says that a missCount follows. It needs level.TrimsAreCounted.
const groupMisses = 8

// missCount is a group's count of missed entries, as of its last move.
//
//	+---------------+----------------+----------------+--------------------------------+
//	| seen removals | behind uvarint | missed uvarint | lostMS uvarint, unless it is 0 |
//	+---------------+----------------+----------------+--------------------------------+
type missCount struct {
	kept   bool     // false until a group from an earlier level, a RESTORE or a mirror moves; then the rest is zero
	seen   removals // Head.removed
	behind uint64   // at least the number of live entries up to the position, without spared ones
	missed uint64
	lostMS uint64 // when Tx.countLost last counted an entry; zero: never
}

// unknownBehind is missCount.behind for a position after the last ID, where entries may yet be added behind it.
const unknownBehind = math.MaxInt64

func (m missCount) append(b []byte) []byte {
	b = keyspace.AppendUvarints(m.seen.append(b), m.behind, m.missed)
	if m.lostMS == 0 {
		return b
	}
	return binary.AppendUvarint(b, m.lostMS)
}

// readMissCount reads the end of a group's record.
func readMissCount(r *keyspace.Reader) missCount {
	m := missCount{kept: true, seen: readRemovals(r), behind: r.Uvarint(), missed: r.Uvarint()}
	if len(r.Rest) > 0 {
		m.lostMS = r.Uvarint()
		r.Require(m.lostMS != 0)
	}
	return m
}

func (m missCount) print() string {
	if !m.kept {
		return ""
	}
	text := fmt.Sprintf(" seen=%d,%d behind=%d missed=%d", m.seen.trimmed, m.seen.deleted, m.behind, m.missed)
	if m.lostMS != 0 {
		text += fmt.Sprintf(" lostMS=%d", m.lostMS)
	}
	return text
}

// startsAfter reports whether h has no entry up to id, apart from spared ones.
func (h *Head) startsAfter(id ID) bool { return h.unspared() == 0 || id.Less(h.unsparedFrom()) }

// missesNow returns the misses of g, with the removals from h since its last move.
func (g *group) missesNow(h *Head) missCount {
	m := g.misses
	if !m.kept {
		return g.firstMisses(h)
	}
	trimmed, deleted := h.removed.trimmed-m.seen.trimmed, h.removed.deleted-m.seen.deleted
	if !g.delivered.Less(h.MaxDeleted) { // otherwise some of them lay ahead, and nobody knows how many
		m.behind -= min(deleted, m.behind)
	}
	had := min(trimmed, m.behind)
	m.seen, m.behind = h.removed, m.behind-had
	if h.startsAfter(g.delivered) && g.delivered.Less(h.Last) {
		m.missed, m.behind = m.missed+trimmed-had, 0
	}
	return m
}

// firstMisses is missesNow for a group that keeps no misses yet. It relies on entries-read.
func (g *group) firstMisses(h *Head) missCount {
	m := missCount{kept: true, seen: h.removed, behind: h.unspared()}
	gone, read := h.Added-h.Length, uint64(g.entriesRead)
	readIsExact := g.entriesRead != unknownRead && !g.delivered.Less(h.MaxDeleted)
	switch {
	case h.Last.Less(g.delivered):
		m.behind = unknownBehind
	case g.delivered.IsZero():
		m.behind, m.missed = 0, h.removed.trimmed
	case h.startsAfter(g.delivered):
		m.behind = 0
		if readIsExact && read < gone && g.delivered != h.Last {
			m.missed = min(gone-read, h.removed.trimmed)
		}
	case readIsExact && read > gone:
		m.behind = min(read-gone, h.Length)
	}
	return m
}

// advance moves g to the entry id of h, which is the next one after its position.
func (tx *Tx) advance(h *Head, g *group, id ID) {
	if tx.Level >= level.TrimsAreCounted {
		g.misses = g.missesNow(h)
		if !h.spared.has(id) {
			g.misses.behind = min(g.misses.behind+1, h.unspared())
		}
		if id == h.LastEntry {
			g.misses.behind = h.unspared()
		}
	}
	g.advance(h, id)
}

// futureMS is how far the position of a group in a partition may be ahead of the clock, because shards have different clocks.
const futureMS = 1000

// skipTo moves g to any ID, and assumes that all entries of h are behind it. The entries that it skips are not missed.
func (tx *Tx) skipTo(h *Head, g *group, id ID) {
	if tx.Level < level.TrimsAreCounted || tx.mirroring { // the groups of a mirror follow those of the source with a delay
		g.delivered, g.misses = id, missCount{}
		return
	}
	g.misses = g.missesNow(h)
	g.delivered, g.misses.behind = id, h.unspared()
	// All partitions get the same position, which is after the last ID of most. But their next IDs come from the clock.
	isPast := h.isPartition() && id.MS <= uint64(tx.PeakMS())+futureMS
	if h.Last.Less(id) && !isPast {
		g.misses.behind = unknownBehind
	}
}

// countBehind follows skipTo, and makes the number of entries behind g exact. It reads at most about lagRecords records, and none
// if it can use entries-read, because an import sends an XGROUP SETID with ENTRIESREAD for each read in its source.
func (tx *Tx) countBehind(h *Head, g *group) error {
	if !g.misses.kept || !g.delivered.Less(h.LastEntry) {
		return nil
	}
	if ahead, known := g.unread(h); known && ahead > 0 && uint64(ahead) <= h.Length {
		g.misses.behind = h.unspared() - min(uint64(ahead), h.unspared())
		return nil
	}
	counter := lagCounter{tx: tx, h: h, left: lagRecords}
	ahead, exact, err := counter.countUnread(g)
	if exact {
		g.misses.behind = h.unspared() - min(uint64(ahead), h.unspared())
	}
	return keyspace.FirstError(err, tx.Step(lagRecords-counter.left))
}

// addMissed counts n entries that missesNow cannot derive: those of a retired origin, and parked ones below level.LossesAreCounted.
func (tx *Tx) addMissed(h *Head, g *group, n uint64) {
	if n > 0 && tx.Level >= level.TrimsAreCounted {
		g.misses = g.missesNow(h)
		g.misses.missed += n
		tx.changedGroup(h, g)
	}
}

// withMissed adds the missed entries of g to its row in XINFO GROUPS key POLICY.
func (tx *Tx) withMissed(h *Head, g *group, policy resp.Value) resp.Value {
	if tx.Level >= level.TrimsAreCounted {
		policy.Elems = append(policy.Elems, resp.BulkString("missed"), countValue(g.missesNow(h).missed))
	}
	return policy
}
