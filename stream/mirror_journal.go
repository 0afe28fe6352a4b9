package streams

import "millrace/internal/format/changes"

// A stream may have a million delayed entries, and a mirror must find the three that are new without reading the others. So each
// replica notes in a Journal which spans of state it has changed. The journal lives in memory, and is no part of the replicated
// state. A mirror that finds a gap in it, as after a change of the source's leader, reads the whole state once.

// Journal has the latest changes of the streams of a shard.
type Journal = changes.Journal[spanChange]

// spanChange says that items in a span may have changed.
type spanChange struct {
	section  StateSection
	gid      uint64 // of the group, in a section of a group
	from, to ID
}

// noteItems notes a change of the delayed entries or the idempotent IDs of h.
func (tx *Tx) noteItems(h *Head, section StateSection, from, to ID) {
	tx.state.Journal.Add(h.Number, spanChange{section: section, from: from, to: to})
}

// noteGroup notes a change of the consumers of g, or of the entries that it holds.
func (tx *Tx) noteGroup(h *Head, g *group, section StateSection, from, to ID) {
	if g.copiedExactly() {
		tx.state.Journal.Add(h.Number, spanChange{section: section, gid: g.gid, from: from, to: to})
	}
}
