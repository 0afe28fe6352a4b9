// Package changes tells the census of a shard which streams, lists and sorted sets have changed, so that it need not
// walk all keys. It lives in memory, and is no part of the replicated state.
//
// The goroutine that applies records notes keys in a [Batch], and commits that to the [Log] of its replica. While the
// replica leads, the census holds a [Feed] of the Log, and takes the newest figures of each changed key from it.
//
// A [Journal] likewise tells mirrors which parts of a stream have changed.
package changes

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"millrace/internal/base/wake"
)

const (
	// maxBytes bounds the memory of a Feed, and of a Batch. Beyond it, changes are lost.
	maxBytes = 8 << 20
	// keyBytes is about the memory of a key in them, without its name.
	keyBytes = 128
	// keptNotes is the capacity that a Batch keeps for the next one.
	keptNotes = 1024
)

// Batch holds the changes that are not committed yet. The zero Batch is empty.
type Batch struct {
	notes []note
	lost  bool
}

type note struct {
	name []byte
	Key
}

// Note adds a key, and returns its figures for the caller to fill in at once. name must not change afterwards.
func (b *Batch) Note(name []byte) *Key {
	if len(b.notes) == maxBytes/keyBytes {
		b.lost = true
		return new(Key)
	}
	b.notes = append(b.notes, note{name: name})
	return &b.notes[len(b.notes)-1].Key
}

// Cancel takes back the last Note, if its key has got no kind.
func (b *Batch) Cancel() {
	if n := len(b.notes) - 1; b.notes[n].Kind == None {
		b.notes = b.notes[:n]
	}
}

// Lose says that any key may have changed.
func (b *Batch) Lose() { b.lost = true }

// Len returns the argument of Undo for the present state.
func (b *Batch) Len() int { return len(b.notes) }

// Undo forgets the notes after the first n.
func (b *Batch) Undo(n int) { b.notes = b.notes[:n] }

// Log takes the committed changes of one replica. All methods are safe for concurrent use.
type Log struct {
	feed   atomic.Pointer[Feed] // nil while nobody watches
	stamps stamps
}

// NewLog returns a Log that nobody watches.
func NewLog() *Log {
	l := new(Log)
	l.stamps.epoch.Store(rand.Uint64())
	return l
}

// Commit hands the changes of b on, and empties b. Reads must see these changes already. l may be nil.
func (l *Log) Commit(b *Batch) {
	if len(b.notes) == 0 && !b.lost {
		return
	}
	if l != nil {
		l.stamps.add(b)
		if f := l.feed.Load(); f != nil {
			f.add(b)
		}
	}
	clear(b.notes)
	b.notes, b.lost = b.notes[:0], false
	if cap(b.notes) > keptNotes {
		b.notes = nil
	}
}

// Watch returns a Feed with all changes that reads cannot see yet. An earlier Feed gets no more.
func (l *Log) Watch() *Feed {
	f := &Feed{log: l, Filling: wake.NewSignal(), keys: make(map[string]*Key)}
	l.feed.Store(f)
	return f
}

// Feed collects changes for one reader.
type Feed struct {
	// Filling is sent when half of the memory is used, so that the reader can Take before changes are lost.
	Filling wake.Signal

	log   *Log
	mu    sync.Mutex
	keys  map[string]*Key // guarded by mu, as all below
	bytes int
	lost  bool
}

func (f *Feed) add(b *Batch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lost = f.lost || b.lost
	for i := 0; i < len(b.notes) && !f.lost; i++ {
		n := &b.notes[i]
		k := f.keys[string(n.name)]
		if k == nil {
			k = &Key{Was: n.Was}
			f.keys[string(n.name)] = k
			f.bytes += keyBytes + len(n.name)
			f.lost = f.bytes > maxBytes
		}
		n.Was, n.Flow = k.Was, n.Flow.plus(k.Flow)
		*k = n.Key
	}
	if f.bytes > maxBytes/2 {
		f.Filling.Send()
	}
}

// Take returns the keys that have changed since the last call. lost says that others may have changed too.
func (f *Feed) Take() (keys map[string]*Key, lost bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	keys, lost = f.keys, f.lost
	f.keys, f.bytes, f.lost = make(map[string]*Key, len(keys)), 0, false
	return keys, lost
}

// Close ends the collecting.
func (f *Feed) Close() { f.log.feed.CompareAndSwap(f, nil) }
