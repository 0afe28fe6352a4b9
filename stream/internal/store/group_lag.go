package store

import (
	"millrace/internal/base/level"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// TombstoneFrom reports whether the greatest deleted ID is at or after id, and not before
// the first live entry. For example, after 2-0 of 1-0, 2-0 and 3-0 was deleted, the answer
// is true for 2-0 and false for 3-0. It is also true if a trim has passed spared entries and may have deleted some after id.
func (h *Head) TombstoneFrom(id streamid.ID) bool {
	if h.Spared.Count > 0 && h.Spared.Has(streamid.Following(id)) {
		return true
	}
	if h.Length == 0 || h.MaxDeleted.IsZero() || h.MaxDeleted.Less(h.First) {
		return false
	}
	return !h.MaxDeleted.Less(id)
}

// readUpTo returns the number of entries that were ever added up to id, with id included,
// or protocol.UnknownRead. The stream must not be empty.
func (h *Head) readUpTo(id streamid.ID) int64 {
	switch {
	case id == h.Last:
		return int64(h.Added)
	case h.TombstoneFrom(h.First) || h.First.Less(id):
		return protocol.UnknownRead
	case id == h.First:
		return int64(h.Added-h.Length) + 1
	}
	return int64(h.Added - h.Length)
}

// Advance moves the group g of h to the entry id, which is being delivered.
func (g *Group) Advance(h *Head, id streamid.ID) {
	if g.EntriesRead != protocol.UnknownRead && !g.Delivered.Less(h.First) && !h.TombstoneFrom(g.Delivered) {
		g.EntriesRead++
	} else {
		g.EntriesRead = h.readUpTo(id)
	}
	g.Delivered = id
}

// Lag returns the number of entries of h that g has not delivered, and whether it is known.
func (g *Group) Lag(h *Head) (int64, bool) {
	n, ok := g.Unread(h)
	return g.WithParked(h, n), ok
}

// Unread is Lag without the parked entries.
func (g *Group) Unread(h *Head) (int64, bool) {
	switch {
	case h.Length == 0:
		return 0, true
	case g.Delivered.Less(h.First) && h.MaxDeleted.Less(h.First):
		return int64(h.Length), true
	case g.EntriesRead != protocol.UnknownRead && !h.TombstoneFrom(g.Delivered):
		return int64(h.Added) - g.EntriesRead, true
	}
	read := h.readUpTo(g.Delivered)
	return int64(h.Added) - read, read != protocol.UnknownRead
}

// CountsLags reports whether h deletes entries by itself, or has done so; see NoteGaps. The source of a mirror may have done so.
func (h *Head) CountsLags() bool {
	return h.Policy != nil || h.Compaction.Field != "" || h.Origin.Epoch != 0
}

// HasGaps reports whether an entry was deleted behind the first one.
func (h *Head) HasGaps() bool { return h.TombstoneFrom(h.First) }

// NoteGaps is called after h has deleted entries by itself. If they have left gaps, h gets a policy without rules, so that its
// lags are still counted when the last entry with a deadline is gone.
func (tx *Tx) NoteGaps(h *Head) {
	if tx.Level >= level.GapsKeepLag && h.HasGaps() && !h.CountsLags() {
		h.Policy = &Policy{}
		tx.Dirty(h)
	}
}
