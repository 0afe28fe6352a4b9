package store

import (
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
)

// State is the memory of the streams of one shard, beside their heads in the Store. The goroutine that applies records owns it.
type State struct {
	*keyspace.Store

	// Events is nil if they are not counted.
	Events *protocol.Events

	// Journal tells mirrors what has changed. Unlike the rest, reads use it too, and Reset keeps it.
	Journal Journal
	// Moves tells a purge which streams were renamed or copied. Reads use it too, and Reset keeps it.
	Moves Moves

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
	if err := s.Store.Load(r); err != nil {
		return err
	}
	s.Moves.Begin(s.Sys.Modified)
	return nil
}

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
