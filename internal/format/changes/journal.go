package changes

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
)

// A note is made before its change is committed, so the journal never lacks a change that a view has. But it may have changes that
// a view lacks. A reader therefore moves its position only up to a JournalMark.Committed that it has learnt before its read.

// maxNotes bounds the notes of a shard, which then take 12 MiB. At the bound, the older half is dropped.
const maxNotes = 1 << 18

// Journal has the latest changes of the streams of a shard, while a mirror asks for them. It is safe for concurrent use.
type Journal[C any] struct {
	mu    sync.Mutex // guards the rest
	mark  JournalMark
	last  uint64               // the number of the newest note
	notes map[uint64][]Note[C] // by the value number of their stream; nil while no mirror asks
	asked bool                 // since notes were last dropped
}

// JournalMark describes a Journal.
type JournalMark struct {
	Epoch     uint64 // tells journals apart; never zero
	Dropped   uint64 // the notes up to this number are gone
	Committed uint64 // each read that begins now sees the changes up to this number
}

// JournalPosition says that a reader has seen all changes of a stream up to a note. The zero position has seen none.
type JournalPosition struct{ Epoch, Note uint64 }

// Follows reports whether the journal has all changes since p.
func (m JournalMark) Follows(p JournalPosition) bool {
	return p.Epoch == m.Epoch && p.Note >= m.Dropped
}

// Position returns the position of a reader that reads the whole state after it has learnt m.
func (m JournalMark) Position() JournalPosition { return JournalPosition{m.Epoch, m.Committed} }

// Note is a change with its number.
type Note[C any] struct {
	Number uint64
	Change C
}

// Add notes a change of the stream with a value number.
func (j *Journal[C]) Add(stream uint64, change C) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last++
	if j.notes == nil {
		j.mark.Dropped = j.last
		return
	}
	j.notes[stream] = append(j.notes[stream], Note[C]{j.last, change})
	if j.last-j.mark.Dropped >= maxNotes {
		j.dropOlderHalf()
	}
}

// dropOlderHalf makes room. It drops all notes if no mirror has asked since the last time.
func (j *Journal[C]) dropOlderHalf() {
	if !j.asked {
		j.notes = nil
		j.mark.Dropped = j.last
		return
	}
	j.asked = false
	j.mark.Dropped += maxNotes / 2
	for stream, notes := range j.notes {
		if kept := notesAfter(notes, j.mark.Dropped); len(kept) > 0 {
			j.notes[stream] = slices.Clone(kept)
		} else {
			delete(j.notes, stream)
		}
	}
}

func notesAfter[C any](notes []Note[C], number uint64) []Note[C] {
	i, _ := slices.BinarySearchFunc(notes, number+1, func(n Note[C], number uint64) int { return cmp.Compare(n.Number, number) })
	return notes[i:]
}

// Commit says that reads see all changes so far.
func (j *Journal[C]) Commit() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mark.Committed = j.last
}

// Lose says that anything may have changed, and that reads see it.
func (j *Journal[C]) Lose() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last++
	j.notes = nil
	j.mark.Dropped = j.last
	j.mark.Committed = j.last
}

// Watch makes j keep notes, and describes it.
func (j *Journal[C]) Watch() JournalMark {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.watchLocked()
}

func (j *Journal[C]) watchLocked() JournalMark {
	if j.mark.Epoch == 0 {
		j.mark.Epoch = rand.Uint64() | 1
	}
	if j.notes == nil {
		j.notes = make(map[uint64][]Note[C])
	}
	j.asked = true
	return j.mark
}

// Newest returns the number of the newest note about a stream, or else one up to which notes are gone.
func (j *Journal[C]) Newest(stream uint64) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	if notes := j.notes[stream]; len(notes) > 0 {
		return notes[len(notes)-1].Number
	}
	return j.mark.Dropped
}

// After returns at most so many notes about a stream after a number, and whether there are more.
func (j *Journal[C]) After(stream, number uint64, most int) (notes []Note[C], more bool, mark JournalMark) {
	j.mu.Lock()
	defer j.mu.Unlock()
	mark = j.watchLocked()
	notes = notesAfter(j.notes[stream], number)
	return slices.Clone(notes[:min(len(notes), most)]), len(notes) > most, mark
}
