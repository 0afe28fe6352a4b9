package store

import (
	"math"
	"sort"

	"millrace/stream/streamid"
)

// MaxHeldKeys bounds a list. While a parent has more keys, its children go on waiting.
const MaxHeldKeys = 1000

// HeldKeys lists keys by rising hashes, each with the number of its pending entries in the ancestors.
//
//	+---------+-----------+
//	| hash 16 | count u16 |   for each key
//	+---------+-----------+
type HeldKeys string

const (
	HeldKeyBytes = streamid.Size + 2
	// HeldWholly is the count of a key with parked entries. These go first, so the child delivers none of that key.
	HeldWholly = math.MaxUint16
)

func (l HeldKeys) Len() int { return len(l) / HeldKeyBytes }

func (l HeldKeys) hashAt(i int) string { return string(l[i*HeldKeyBytes:][:streamid.Size]) }

func (l HeldKeys) countAt(i int) uint64 {
	return uint64(l[i*HeldKeyBytes+streamid.Size])<<8 | uint64(l[i*HeldKeyBytes+streamid.Size+1])
}

// All yields the keys with their counts.
func (l HeldKeys) All(yield func(KeyHash, uint64) bool) {
	for i := 0; i < l.Len() && yield(KeyHash([]byte(l.hashAt(i))), l.countAt(i)); {
		i++
	}
}

// Count returns the count of a key, or zero if it is not held.
func (l HeldKeys) Count(hash KeyHash) uint64 {
	i := sort.Search(l.Len(), func(i int) bool { return l.hashAt(i) >= string(hash[:]) })
	if i == l.Len() || l.hashAt(i) != string(hash[:]) {
		return 0
	}
	return l.countAt(i)
}

// Valid reports whether a parent could have made l.
func (l HeldKeys) Valid() bool {
	for i := range l.Len() {
		if l.countAt(i) == 0 || i > 0 && l.hashAt(i) <= l.hashAt(i-1) {
			return false
		}
	}
	return len(l)%HeldKeyBytes == 0 && l.Len() <= MaxHeldKeys
}

// noteLeaving makes the group tell its children of a key again if the pending or parked entry id, which is leaving that state, is an old one.
func (b BusyKeys) noteLeaving(hash KeyHash, id streamid.ID) error {
	if b.G.Wait.Owed == 0 {
		return nil
	}
	f := &b.H.Part.Family
	cut := f.Cuts[len(f.Cuts)-1]
	if !cut.Less(id) {
		b.G.Wait.Listed = 0
	}
	if !b.H.IsOrigin() && streamid.Greater(cut, f.Stray).Less(id) {
		return nil
	}
	return b.noteStale(hash)
}
