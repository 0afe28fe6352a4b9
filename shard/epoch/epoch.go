// Package epoch describes a Raft log by the indexes at which its terms begin, as Kafka's leader epochs do.
//
// Such a list is small, and outlives the records. So two replicas can find out where their logs
// part, although both have truncated that place long ago:
//
//	replica A   term 2 from 1,  term 4 from 23                     ends at 106
//	leader      term 2 from 1,  term 3 from 23,  term 5 from 900   ends at 80,000
//
// The logs fork at record 23. The package does no I/O.
package epoch

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"millrace/internal/base/wire"
)

// Max is the number of epochs that a List keeps. The oldest ones make room.
const Max = 256

// Position names a record of a Raft log.
type Position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Compare orders the ends of two logs as an election does: the later term is newer, and then the longer log.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Term, o.Term), cmp.Compare(p.Index, o.Index))
}

// Epoch is the part of a log that one leader has written.
type Epoch struct {
	Term  uint64 `json:"term"`
	First uint64 `json:"first"`
	// Author is the random number of the process that led, or 0 if no record shows it. Voters that have
	// forgotten their votes can elect a second leader for a term, and only this tells the two apart.
	Author uint64 `json:"author"`
}

// List describes the records from the first one of its first epoch up to Last. It knows nothing of earlier
// records, so the first epoch may have begun before its First. The zero List describes an empty log.
type List struct {
	Epochs []Epoch `json:"epochs"`
	Last   uint64  `json:"last"`
}

// Append adds a record, in place of those from its index on. After a gap, the list begins anew.
func (l *List) Append(p Position, author uint64) {
	if p.Index > l.Last+1 {
		l.Epochs = nil
	}
	l.cut(p.Index - 1)
	l.Last = p.Index
	if n := len(l.Epochs); n > 0 && l.Epochs[n-1].Term == p.Term {
		l.Epochs[n-1].Author = cmp.Or(l.Epochs[n-1].Author, author)
		return
	}
	if len(l.Epochs) == Max {
		l.Epochs = slices.Delete(l.Epochs, 0, 1)
	}
	l.Epochs = append(l.Epochs, Epoch{p.Term, p.Index, author})
}

// cut drops the epochs that begin after index.
func (l *List) cut(index uint64) {
	for n := len(l.Epochs); n > 0 && l.Epochs[n-1].First > index; n-- {
		l.Epochs = l.Epochs[:n-1]
	}
}

// Clone returns a copy that shares no memory with l.
func (l List) Clone() List { return List{slices.Clone(l.Epochs), l.Last} }

// End returns the last record.
func (l List) End() Position {
	p, _ := l.At(l.Last)
	return p
}

// At returns the record at index, and false if the list does not reach it.
func (l List) At(index uint64) (Position, bool) {
	for _, e := range slices.Backward(l.Epochs) {
		if e.First <= index && index <= l.Last {
			return Position{index, e.Term}, true
		}
	}
	return Position{}, false
}

// Lacks reports whether the log certainly does not have the record p.
func (l List) Lacks(p Position) bool {
	if at, ok := l.At(p.Index); ok {
		return at != p
	}
	return p.Index > l.Last || len(l.Epochs) > 0 && p.Term > l.Epochs[0].Term
}

// Fork returns the first index at which two logs are known to have different records, or 0. sameTerm reports
// that these records have one term and two authors, so that Raft would take them for equal.
func (l List) Fork(o List) (index uint64, sameTerm bool) {
	for _, e := range slices.Concat(l.Epochs, o.Epochs) {
		a, inL := l.At(e.First)
		b, inO := o.At(e.First)
		if inL && inO && a != b && (index == 0 || e.First < index) {
			index = e.First
		}
	}
	for _, e := range l.Epochs {
		rival := func(r Epoch) bool { return r.Term == e.Term && r.Author != e.Author && r.Author != 0 && e.Author != 0 }
		if slices.ContainsFunc(o.Epochs, rival) {
			return min(cmp.Or(index, e.First), e.First), true
		}
	}
	return index, false
}

// The stored form has no end, so that it changes only with a term. The numbers are uvarints.
//
//	+---------+------+-------+--------+---
//	| version | term | first | author | …      one group for each epoch
//	| u8 = 1  |      |       |        |
//	+---------+------+-------+--------+---
const version = 1

// ErrFormat is returned by Decode for bytes that Encode has not written.
var ErrFormat = errors.New("epoch: bad list")

// Encode returns the stored form of the epochs that begin at or before index.
func (l List) Encode(index uint64) []byte {
	l.cut(index)
	b := []byte{version}
	for _, e := range l.Epochs {
		b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, e.Term), e.First), e.Author)
	}
	return b
}

// Decode returns the list of a log that ends with the record end. If b is empty or does not lead up to
// that record, the list describes this record alone.
func Decode(b []byte, end Position) (List, error) {
	l := List{Last: end.Index}
	if len(b) > 0 && b[0] != version {
		return List{}, ErrFormat
	}
	for r := (wire.Reader{Rest: b[min(1, len(b)):]}); len(r.Rest) > 0; {
		e, n := Epoch{r.Uvarint(), r.Uvarint(), r.Uvarint()}, len(l.Epochs)
		rises := n == 0 || e.Term > l.Epochs[n-1].Term && e.First > l.Epochs[n-1].First
		if r.Bad || !rises || n == Max {
			return List{}, ErrFormat
		}
		l.Epochs = append(l.Epochs, e)
	}
	if l.cut(end.Index); l.End() != end {
		l.Epochs = []Epoch{{Term: end.Term, First: end.Index}}
	}
	return l, nil
}
