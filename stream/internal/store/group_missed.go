package store

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
// The group stores the last two columns only when it moves. Until then, Group.MissesNow derives them.
//
// Where the entries behind a position cannot be counted, the group assumes too many. So the result may be too low, but it does not
// blame a trim for entries that were skipped on purpose. It is exact again once the group has reached an end of the stream.
//
// retention/missed.go counts the other losses: pending and parked entries, and those whose deadline has passed.

// removals counts the entries that have left a stream while it had groups, from level.TrimsAreCounted on.
//
//	+-----------------+-----------------+
//	| trimmed uvarint | deleted uvarint |
//	+-----------------+-----------------+
type removals struct {
	Trimmed uint64 // by trims of all kinds
	Deleted uint64 // one by one: by XDEL and its relatives, by their deadlines, or by compaction
}

func (r removals) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, r.Trimmed), r.Deleted)
}

func readRemovals(r *keyspace.Reader) removals { return removals{r.Uvarint(), r.Uvarint()} }

func (r removals) print() string {
	if r == (removals{}) {
		return ""
	}
	return fmt.Sprintf(" removed={trimmed:%d deleted:%d}", r.Trimmed, r.Deleted)
}

// groupMisses is the bit in the version of a group's record that says that a MissCount follows. It needs level.TrimsAreCounted.
const groupMisses = 8

// MissCount is a group's count of missed entries, as of its last move.
//
//	+---------------+----------------+----------------+--------------------------------+
//	| seen removals | behind uvarint | missed uvarint | LostMS uvarint, unless it is 0 |
//	+---------------+----------------+----------------+--------------------------------+
type MissCount struct {
	Kept   bool     // false until a group from an earlier level, a RESTORE or a mirror moves; then the rest is zero
	Seen   removals // Head.Removed
	Behind uint64   // at least the number of live entries up to the position, without spared ones
	Missed uint64
	LostMS uint64 // when retention.CountLost last counted an entry; zero: never
}

// UnknownBehind is MissCount.Behind for a position after the last ID, where entries may yet be added behind it.
const UnknownBehind = math.MaxInt64

func (m MissCount) append(b []byte) []byte {
	b = keyspace.AppendUvarints(m.Seen.append(b), m.Behind, m.Missed)
	if m.LostMS == 0 {
		return b
	}
	return binary.AppendUvarint(b, m.LostMS)
}

// readMissCount reads the end of a group's record.
func readMissCount(r *keyspace.Reader) MissCount {
	m := MissCount{Kept: true, Seen: readRemovals(r), Behind: r.Uvarint(), Missed: r.Uvarint()}
	if len(r.Rest) > 0 {
		m.LostMS = r.Uvarint()
		r.Require(m.LostMS != 0)
	}
	return m
}

// Print shows m in words; nothing if it is not kept.
func (m MissCount) Print() string {
	if !m.Kept {
		return ""
	}
	text := fmt.Sprintf(" seen=%d,%d behind=%d missed=%d", m.Seen.Trimmed, m.Seen.Deleted, m.Behind, m.Missed)
	if m.LostMS != 0 {
		text += fmt.Sprintf(" lostMS=%d", m.LostMS)
	}
	return text
}

// startsAfter reports whether h has no entry up to id, apart from spared ones.
func (h *Head) startsAfter(id streamid.ID) bool {
	return h.Unspared() == 0 || id.Less(h.UnsparedFrom())
}

// MissesNow returns the misses of g, with the removals from h since its last move.
func (g *Group) MissesNow(h *Head) MissCount {
	m := g.Misses
	if !m.Kept {
		return g.FirstMisses(h)
	}
	trimmed, deleted := h.Removed.Trimmed-m.Seen.Trimmed, h.Removed.Deleted-m.Seen.Deleted
	if !g.Delivered.Less(h.MaxDeleted) { // otherwise some of them lay ahead, and nobody knows how many
		m.Behind -= min(deleted, m.Behind)
	}
	had := min(trimmed, m.Behind)
	m.Seen, m.Behind = h.Removed, m.Behind-had
	if h.startsAfter(g.Delivered) && g.Delivered.Less(h.Last) {
		m.Missed, m.Behind = m.Missed+trimmed-had, 0
	}
	return m
}

// FirstMisses is MissesNow for a group that keeps no misses yet. It relies on entries-read.
func (g *Group) FirstMisses(h *Head) MissCount {
	m := MissCount{Kept: true, Seen: h.Removed, Behind: h.Unspared()}
	gone, read := h.Added-h.Length, uint64(g.EntriesRead)
	readIsExact := g.EntriesRead != protocol.UnknownRead && !g.Delivered.Less(h.MaxDeleted)
	switch {
	case h.Last.Less(g.Delivered):
		m.Behind = UnknownBehind
	case g.Delivered.IsZero():
		m.Behind, m.Missed = 0, h.Removed.Trimmed
	case h.startsAfter(g.Delivered):
		m.Behind = 0
		if readIsExact && read < gone && g.Delivered != h.Last {
			m.Missed = min(gone-read, h.Removed.Trimmed)
		}
	case readIsExact && read > gone:
		m.Behind = min(read-gone, h.Length)
	}
	return m
}

// AddMissed counts n entries that MissesNow cannot derive: those of a retired origin, and parked ones below level.LossesAreCounted.
func (tx *Tx) AddMissed(h *Head, g *Group, n uint64) {
	if n > 0 && tx.Level >= level.TrimsAreCounted {
		g.Misses = g.MissesNow(h)
		g.Misses.Missed += n
		tx.ChangedGroup(h, g)
	}
}
