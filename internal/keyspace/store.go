package keyspace

import (
	"fmt"
	"iter"
	"maps"

	"millrace/internal/format/changes"
	"millrace/internal/kv"
)

// maxCached bounds the decoded keys of a Store. When there are more at the end of a batch,
// some are dropped and read again when commands need them.
const maxCached = 4096

// cachedPerSlot raises that bound for a shard with many slots. So three shards keep as many keys together as eight.
const cachedPerSlot = 2

// maxCachedNames bounds the names of decoded keys, in bytes: 4,096 long ones would take 500 MB. All keys
// are dropped at the end of the batch in which the names since the last time have so many bytes.
const maxCachedNames = 16 << 20

// maxUntrimmed is the memory of the keys that are decoded between two trims, in bytes.
const maxUntrimmed = 16 << 20

// Store is the memory of the key space of one shard. It keeps changed keys until Flush, so that many commands on one key in a
// batch write its metadata only once. The goroutine that applies records owns it.
type Store struct {
	FirstSlot, LastSlot uint16

	// Sys is the shard's own record. It is nil until Load.
	Sys *System
	// Removed holds the ranges of removed records, for which Flush writes range tombstones.
	Removed []KeyRange
	// Published holds the messages of PUBLISH that the shard has not taken yet, in the format of package feed.
	Published []byte
	// Changes holds the keys that the batch has written or removed, for the census.
	Changes changes.Batch
	// Copies bounds the elements that decoded keys keep in memory.
	Copies Copies
	// JobEvents is nil if they are not counted.
	JobEvents *JobEvents
	// LargeCall is shared by the shards of a node, or nil. A call holds it while it takes much memory, so that several such calls
	// do not add up. Waiting for it changes no result.
	LargeCall    Locker
	hasLargeCall bool

	cached map[string]*Key // the decoded keys, by name
	// dropped are names that were removed or missed lately, and not added again. Pebble steps over all versions of a deleted record, and
	// a lock or a list that is mostly empty leaves thousands of them. It has the bounds of cached.
	dropped     map[string]struct{}
	cachedNames int    // bytes of the names that were decoded since all were dropped; see maxCachedNames
	dirty       []*Key // keys that Flush has to write
	added       []*Key // those of them whose names may be missing in the batch; see writeAdded
	flushBuf    []byte // reused by Flush
	untrimmed   int    // bytes of the keys that were decoded since the last trim or Evict

	meter meter // of the call that runs

	sections        map[uint16]*Section // those loaded, by the slot of their system keys
	changedSections []*Section          // those that Flush has to write

	touched    [][]byte // names that Touched will return
	touchedAll bool     // whether every key was touched, and the names in touched afterwards
	round      uint64   // number of calls of Touched, plus one
}

// KeyRange is the records from Lo up to Hi, which is excluded.
type KeyRange struct{ Lo, Hi []byte }

// NewStore returns the Store of a shard with the slots first to last.
func NewStore(first, last uint16) *Store {
	return &Store{
		FirstSlot: first, LastSlot: last, round: 1,
		cached: make(map[string]*Key), dropped: make(map[string]struct{}), sections: make(map[uint16]*Section),
	}
}

// Load reads the shard's own record. It must be called before the first write, and after each Reset.
func (s *Store) Load(r kv.Reader) (err error) {
	s.Sys, err = LoadSystem(r, s.FirstSlot)
	return err
}

// Cached returns the decoded keys, in any order.
func (s *Store) Cached() iter.Seq[*Key] { return maps.Values(s.cached) }

// Sections returns the decoded sections, in any order.
func (s *Store) Sections() iter.Seq[*Section] { return maps.Values(s.sections) }

// FlushKeys writes the changed keys, the shard's own record and those of its sections into b.
func (s *Store) FlushKeys(b kv.Batch) (err error) {
	for _, k := range s.dirty {
		k.queued = false
		if s.flushBuf, err = k.flush(b, s.flushBuf); err != nil {
			return err
		}
		if !k.Gone {
			s.noteChange(k, false)
		}
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
	s.forgetAdded()
	if s.Sys != nil && s.Sys.Dirty {
		if err := b.Set(kv.SystemKey(s.FirstSlot, kv.SystemState), s.Sys.Encode()); err != nil {
			return err
		}
		s.Sys.Dirty = false
	}
	return s.flushSections(b)
}

// FlushRemoved writes the range tombstones into b. They should come last, because each look-up in a batch takes time for every
// range tombstone before it.
func (s *Store) FlushRemoved(b kv.Batch) error {
	for _, r := range s.Removed {
		if err := b.DeleteRange(r.Lo, r.Hi); err != nil {
			return fmt.Errorf("stream: remove the records from %x to %x: %w", r.Lo, r.Hi, err)
		}
	}
	s.Removed = nil
	return nil
}

// Evict drops decoded keys, in any order, until the cache is within its bounds. No key may be dirty. all reports that
// it has dropped every key because of their long names, so that the caller must drop its own references too.
func (s *Store) Evict() (all bool) {
	s.untrimmed = 0
	most := max(maxCached, cachedPerSlot*(int(s.LastSlot-s.FirstSlot)+1))
	if all = s.cachedNames > maxCachedNames; all {
		most, s.cachedNames = 0, 0
	}
	if len(s.dropped) > most {
		s.dropped = make(map[string]struct{})
	}
	for name := range s.cached {
		if len(s.cached) <= most {
			break
		}
		delete(s.cached, name)
	}
	return all
}

// noteMissing remembers that there is no key of this name.
func (s *Store) noteMissing(name []byte) {
	s.dropped[string(name)] = struct{}{}
	s.cachedNames += len(name)
	s.untrimmed += keyBytes + len(name)
}

// trim drops unchanged keys between two commands, so that a call that reads a million keys does not keep them. The budget of memory
// cannot count them, because replicas have different caches. Streams stay, because other caches refer to them.
func (s *Store) trim() {
	if s.untrimmed < maxUntrimmed {
		return
	}
	s.untrimmed = 0
	clear(s.dropped)
	maps.DeleteFunc(s.cached, func(_ string, k *Key) bool { return !k.queued && k.Type != TypeStream })
}

// Reset drops everything that was read from the storage or is to be written there.
func (s *Store) Reset() {
	s.ReleaseLargeCall()
	s.Copies.dropAll()
	clear(s.cached)
	clear(s.dropped)
	clear(s.dirty)
	s.dirty, s.cachedNames = s.dirty[:0], 0
	s.forgetAdded()
	s.Sys, s.Removed = nil, nil
	s.dropSections()
	s.touched, s.touchedAll = nil, false
}

// Touched returns the names that commands have touched since the last call, in that order. all means that every key was touched.
// The caller may keep the slice.
func (s *Store) Touched() (names [][]byte, all bool) {
	names, all = s.touched, s.touchedAll
	s.touched, s.touchedAll = nil, false
	s.round++
	return names, all
}

// Savepoint is the state of a batch before a call that may have to be undone.
type Savepoint struct {
	mark       kv.Mark
	touched    [][]byte
	touchedAll bool
	removed    []KeyRange
	published  int // bytes of Store.Published
	changes    int // length of Store.Changes
}

// Save returns the present state of b. The caller has flushed all changed keys into it.
func (s *Store) Save(b kv.Batch) Savepoint {
	return Savepoint{b.Mark(), s.touched, s.touchedAll, s.Removed, len(s.Published), s.Changes.Len()}
}

// Undo takes b back to p. The caller has called Reset, because the caches hold what the call has changed.
func (s *Store) Undo(b kv.Batch, p Savepoint) error {
	s.touched, s.touchedAll, s.Removed = p.touched, p.touchedAll, p.removed
	s.Published = s.Published[:p.published]
	s.Changes.Undo(p.changes)
	return b.Undo(p.mark)
}
