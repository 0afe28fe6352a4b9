package streams

import (
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// State is the memory of the streams of one shard, beside their heads in the Store. The goroutine that applies records owns it.
type State struct {
	*keyspace.Store

	// Events is nil if they are not counted.
	Events *Events

	// Journal tells mirrors what has changed. Unlike the rest, reads use it too, and Reset keeps it.
	Journal Journal

	// TrimBound replaces maxTrimChunks and maxTrimWork in tests. Zero keeps them.
	TrimBound int

	bulky   []*Head // heads with maxGroupCached or more decoded groups and consumers
	decoded int     // groups and consumers decoded since all were dropped; see maxDecoded

	open    openBlocks // the entries that the record has added
	idArena []byte     // buffer of newID

	runHolders []runHolder // groups with runs in memory
	runMemory  int         // about the memory of these runs; see maxRunMemory

	rules       []policyRule // of stream-policies; see Tx.policies
	rulesLoaded bool
	mirrors     []Mirror // see Load

	withRecent int // about the number of cached heads with copies of entries; see maxRecentStreams

	withAhead    int // about the number of cached heads with room for entries read ahead
	aheadRefused int // reads that found no such room; see boundAhead

	// FrontBytes returns the memory for what trims read ahead; see frontRooms. Nil means defaultFrontBytes.
	FrontBytes func() int
	fronts     frontRooms

	loaded     *loadedList   // nil until read
	coldBlocks decodedBlocks // some of them
	missed     *cold.Miss    // see Missed
	wishes     []cold.Ref    // see Wishes
}

// Load reads the records that every write needs. It must be called before the first write, and after each Reset.
func (s *State) Load(r kv.Reader) (err error) {
	if s.mirrors, err = loadMirrors(r, s.FirstSlot); err != nil {
		return err
	}
	return s.Store.Load(r)
}

// HasMirrors reports whether the shard knows any mirror. Otherwise no command needs [Tx.RefuseMirrored].
func (s *State) HasMirrors() bool { return len(s.mirrors) > 0 }

// BeginCall forgets the last call.
func (s *State) BeginCall() { s.missed = nil }

// EndCall writes the entries of a call into b, unless the call is part of a record.
func (s *State) EndCall(b kv.Batch) error {
	if s.open.inRecord {
		return nil
	}
	return s.open.sealAll(b)
}

// FlushKeys writes the open blocks into b, and then all changed keys.
func (s *State) FlushKeys(b kv.Batch) error {
	if err := s.open.sealAll(b); err != nil {
		return err
	}
	return s.Store.FlushKeys(b)
}

// heads yields the cached heads.
func (s *State) heads(yield func(*Head) bool) {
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
	if s.decoded >= maxDecoded {
		for h := range s.heads {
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
	s.open.reset()
	s.bulky = slices.Delete(s.bulky, 0, len(s.bulky))
	s.resetRuns()
	s.decoded, s.withRecent, s.withAhead, s.aheadRefused = 0, 0, 0, 0
	s.fronts = frontRooms{}
	s.loaded, s.rules, s.rulesLoaded = nil, nil, false
}
