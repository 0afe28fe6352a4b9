// Package paged shows a key space that lies elsewhere, in a cluster or in a repository, without copying all of it.
//
// A [Cache] fetches the pages that reads touch, and keeps the last ones in memory. An [Overlay] adds writes, which stay in a
// local database. Both are for one goroutine.
package paged

import (
	"bytes"
	"errors"
	"slices"
	"sort"

	"millrace/internal/base/wire"
)

// A Page has all records of the keys in [Lo, Hi).
type Page struct {
	Lo, Hi []byte

	piece   []byte
	offsets []int32 // of the records in piece
	usedAt  uint64  // Cache.clock at the last use
}

// NewPage returns a page with the records of a piece, as package shard draws it. The caller sets Lo and Hi.
func NewPage(piece []byte) (*Page, error) {
	p := &Page{piece: piece}
	var before []byte
	for r := (wire.Reader{Rest: piece}); len(r.Rest) > 0; {
		p.offsets = append(p.offsets, int32(len(piece)-len(r.Rest)))
		key := r.Bytes()
		if r.Bytes(); r.Bad || bytes.Compare(key, before) <= 0 {
			return nil, errors.New("a piece is cut short, or out of order")
		}
		before = key
	}
	return p, nil
}

// Len returns the number of records.
func (p *Page) Len() int { return len(p.offsets) }

// Record returns the record with an index below Len.
func (p *Page) Record(i int) (key, value []byte) {
	r := wire.Reader{Rest: p.piece[p.offsets[i]:]}
	return slices.Clip(r.Bytes()), slices.Clip(r.Bytes())
}

// search returns the index of the first record whose key is not below key.
func (p *Page) search(key []byte) int {
	return sort.Search(p.Len(), func(i int) bool {
		k, _ := p.Record(i)
		return bytes.Compare(k, key) >= 0
	})
}

// clip narrows p to [lo, hi), and reports whether any of its range is left.
func (p *Page) clip(lo, hi []byte) bool {
	p.Lo, p.Hi = bytes.Clone(maxKey(p.Lo, lo)), bytes.Clone(minKey(p.Hi, hi))
	if bytes.Compare(p.Lo, p.Hi) >= 0 {
		return false
	}
	p.offsets = p.offsets[p.search(p.Lo):p.search(p.Hi)]
	return true
}

func minKey(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return a
	}
	return b
}

func maxKey(a, b []byte) []byte {
	if bytes.Compare(a, b) > 0 {
		return a
	}
	return b
}

// Successor returns the least key above key.
func Successor(key []byte) []byte { return append(slices.Clip(key), 0) }
