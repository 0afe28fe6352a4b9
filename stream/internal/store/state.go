package store

import (
	"encoding/json"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/format/cold"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// State is the memory of the streams of one shard, beside their heads in the Store. The goroutine that applies records owns it.
type State struct {
	*keyspace.Store

	// Events is nil if they are not counted.
	Events *protocol.Events

	// Journal tells mirrors what has changed. Unlike the rest, reads use it too, and Reset keeps it.
	Journal Journal

	// TrimBound replaces protocol.MaxTrimChunks and retention.maxTrimWork in tests. Zero keeps them.
	TrimBound int

	bulky   []*Head // heads with MaxGroupCached or more decoded groups and consumers
	decoded int     // groups and consumers decoded since all were dropped; see MaxDecoded

	Open    openBlocks // the entries that the record has added
	idArena []byte     // buffer of NewID

	RunHolders []runHolder // groups with runs in memory
	RunMemory  int         // about the memory of these runs; see MaxRunMemory

	Rules       []protocol.PolicyRule // of stream-policies; see Tx.Policies
	RulesLoaded bool
	Mirrors     []protocol.Mirror // see Load

	withRecent int // about the number of cached heads with copies of entries; see maxRecentStreams

	WithAhead    int // about the number of cached heads with room for entries read ahead
	AheadRefused int // reads that found no such room; see boundAhead

	// FrontBytes returns the memory for what trims read ahead; see frontRooms. Nil means retention.defaultFrontBytes.
	FrontBytes func() int
	Fronts     frontRooms

	loaded     *LoadedList   // nil until read
	ColdBlocks decodedBlocks // some of them
	missed     *cold.Miss    // see Missed
	wishes     []cold.Ref    // see Wishes
}

// Load reads the records that every write needs. It must be called before the first write, and after each Reset.
func (s *State) Load(r kv.Reader) (err error) {
	if s.Mirrors, err = LoadMirrors(r, s.FirstSlot); err != nil {
		return err
	}
	return s.Store.Load(r)
}

// HasMirrors reports whether the shard knows any mirror. Otherwise no command needs [feed.RefuseMirrored].
func (s *State) HasMirrors() bool { return len(s.Mirrors) > 0 }

// BeginCall forgets the last call.
func (s *State) BeginCall() { s.missed = nil }

// EndCall writes the entries of a call into b, unless the call is part of a record.
func (s *State) EndCall(b kv.Batch) error {
	if s.Open.inRecord {
		return nil
	}
	return s.Open.sealAll(b)
}

// FlushKeys writes the open blocks into b, and then all changed keys.
func (s *State) FlushKeys(b kv.Batch) error {
	if err := s.Open.sealAll(b); err != nil {
		return err
	}
	return s.Store.FlushKeys(b)
}

// Heads yields the cached heads.
func (s *State) Heads(yield func(*Head) bool) {
	for k := range s.Cached() {
		if h, ok := k.Value.(*Head); ok && !yield(h) {
			return
		}
	}
}

// Committed keeps the caches within their bounds after a commit. It drops the decoded groups of streams that
// have too many, or of all streams, and then decoded keys.
func (s *State) Committed() {
	s.Journal.Commit()
	for _, h := range s.bulky {
		h.dropGroups()
	}
	s.bulky = slices.Delete(s.bulky, 0, len(s.bulky))
	if s.decoded >= MaxDecoded {
		for h := range s.Heads {
			h.dropGroups()
		}
		s.resetRuns() // because it refers to groups
		s.decoded = 0
	}
	s.boundRecent()
	s.boundAhead()
	s.boundFronts()
	if s.Evict() {
		s.resetRuns() // because it refers to heads
	}
}

// Reset drops everything in memory, also that of the Store.
func (s *State) Reset() {
	s.Store.Reset()
	s.Open.reset()
	s.bulky = slices.Delete(s.bulky, 0, len(s.bulky))
	s.resetRuns()
	s.decoded, s.withRecent, s.WithAhead, s.AheadRefused = 0, 0, 0, 0
	s.Fronts = frontRooms{}
	s.loaded, s.Rules, s.RulesLoaded = nil, nil, false
}

func LoadMirrors(r kv.Reader, firstSlot uint16) (all []protocol.Mirror, err error) {
	b, ok, err := r.Get(kv.SystemKey(firstSlot, kv.SystemMirrors))
	if ok {
		err = json.Unmarshal(b, &all)
	}
	return all, err
}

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
func (tx *Tx) Copying() bool { return tx.Mirroring && tx.Level >= level.Three }

// addedMS returns the time from which the age of a new entry counts. A copy is as old as its ID says, if that may be a time.
func (tx *Tx) addedMS(id streamid.ID) int64 {
	if tx.Copying() && FirstTimeMS <= id.MS && id.MS < uint64(tx.NowMS) {
		return int64(id.MS)
	}
	return tx.NowMS
}

// A stream may have a million delayed entries, and a mirror must find the three that are new without reading the others. So each
// replica notes in a Journal which spans of state it has changed. The journal lives in memory, and is no part of the replicated
// state. A mirror that finds a gap in it, as after a change of the source's leader, reads the whole state once.

// Journal has the latest changes of the streams of a shard.
type Journal = changes.Journal[SpanChange]

// SpanChange says that items in a span may have changed.
type SpanChange struct {
	Section  protocol.StateSection
	GID      uint64 // of the group, in a section of a group
	From, To streamid.ID
}

// NoteGroup notes a change of the consumers of g, or of the entries that it holds.
func (tx *Tx) NoteGroup(h *Head, g *Group, section protocol.StateSection, from, to streamid.ID) {
	if g.CopiedExactly() {
		tx.State.Journal.Add(h.Number, SpanChange{Section: section, GID: g.GID, From: from, To: to})
	}
}

// NoteItems notes a change of the delayed entries or the idempotent IDs of h.
func (tx *Tx) NoteItems(h *Head, section protocol.StateSection, from, to streamid.ID) {
	tx.State.Journal.Add(h.Number, SpanChange{Section: section, From: from, To: to})
}
