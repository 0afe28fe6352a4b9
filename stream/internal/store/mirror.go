package store

import (
	"encoding/json"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream may have a million delayed entries, and a mirror must find the three that are new without reading the others. So each
// replica notes in a Journal which spans of state it has changed. The journal lives in memory, and is no part of the replicated
// state. A mirror that finds a gap in it, as after a change of the source's leader, reads the whole state once.

// Journal has the latest changes of the streams of a shard.
type Journal = changes.Journal[SpanChange]

// Moves has the latest renames and copies of the streams of a shard.
type Moves = changes.Moves

// SpanChange says that items in a span may have changed.
type SpanChange struct {
	Section  protocol.StateSection
	GID      uint64 // of the group, in a section of a group
	From, To streamid.ID
}

// NoteItems notes a change of the delayed entries or the idempotent IDs of h.
func (tx *Tx) NoteItems(h *Head, section protocol.StateSection, from, to streamid.ID) {
	tx.State.Journal.Add(h.Number, SpanChange{Section: section, From: from, To: to})
}

// NoteGroup notes a change of the consumers of g, or of the entries that it holds.
func (tx *Tx) NoteGroup(h *Head, g *Group, section protocol.StateSection, from, to streamid.ID) {
	if g.CopiedExactly() {
		tx.State.Journal.Add(h.Number, SpanChange{Section: section, GID: g.GID, From: from, To: to})
	}
}

// CopiedExactly reports whether a mirror copies the pending entries of g. Without retries nothing would take them from the workers
// that are lost with the source. So the copy of such a group has none, and stands before the oldest one.
func (g *Group) CopiedExactly() bool {
	p := g.Retry
	return p != nil && (p.AckTimeoutMS > 0 || len(p.BackoffMS) > 0 || p.MaxDeliveries > 0)
}

// Lowerings counts the XSETIDs that have lowered the last ID of a stream, from level.LoweringsAreCounted on. After one, an ID may name
// another entry than before, and no other figure of the head need show that. So a mirror compares the entries again if Own at the
// source differs from Source in the copy.
//
//	+-------------+----------------+-------------+
//	| own uvarint | source uvarint | to short ID |
//	+-------------+----------------+-------------+
type Lowerings struct {
	Own    uint64
	Source uint64 // Own of the stream that Head.Origin names, when the mirror last compared the two

	To streamid.ID // the last ID that the latest of them has set; it has left the entries up to this one alone
}

func (l Lowerings) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, l.Own, l.Source)
	return l.To.AppendShort(b)
}

func readLowerings(r *keyspace.Reader) Lowerings {
	l := Lowerings{Own: r.Uvarint(), Source: r.Uvarint(), To: protocol.ReadShortID(r)}
	r.Require(l != Lowerings{})
	return l
}

func (l Lowerings) print() string {
	if l == (Lowerings{}) {
		return ""
	}
	return fmt.Sprintf(" lowered={own:%d source:%d to:%v}", l.Own, l.Source, l.To)
}

// LoadMirrors reads the mirrors of the shard that begins with firstSlot.
func LoadMirrors(r kv.Reader, firstSlot uint16) (all []protocol.Mirror, err error) {
	b, ok, err := r.Get(kv.SystemKey(firstSlot, kv.SystemMirrors))
	if ok {
		err = json.Unmarshal(b, &all)
	}
	return all, err
}

// HasMirrors reports whether the shard knows any mirror. Otherwise no command needs [feed.RefuseMirrored].
func (s *State) HasMirrors() bool { return len(s.Mirrors) > 0 }

// MirrorOf returns the mirror that keeps clients from writing to a name, or nil. Only a write may call it.
func (tx *Tx) MirrorOf(name []byte) *protocol.Mirror {
	if len(tx.State.Mirrors) > 0 {
		name = tx.MatchedName(name)
	}
	for i := range tx.State.Mirrors {
		if m := &tx.State.Mirrors[i]; m.Holds() && m.Covers(name) {
			return m
		}
	}
	return nil
}

// MatchedName returns the name that the prefixes of mirrors are compared with: that of the root for a partition. If the head
// cannot be read, it returns name; the command meets the same error.
func (tx *Tx) MatchedName(name []byte) []byte {
	if hidden, _ := tx.Hidden(name); hidden {
		name, _, _ = partition.ParseName(name)
	}
	return name
}

// Copying reports whether the call brings entries that a mirror must keep as they are, whatever rules their stream has here.
func (tx *Tx) Copying() bool { return tx.Mirroring && tx.Level >= level.CopiesDeferPolicies }

// addedMS returns the time from which the age of a new entry counts. A copy is as old as its ID says, if that may be a time.
func (tx *Tx) addedMS(id streamid.ID) int64 {
	if tx.Copying() && FirstTimeMS <= id.MS && id.MS < uint64(tx.NowMS) {
		return int64(id.MS)
	}
	return tx.NowMS
}
