package list

import (
	"bytes"
	"slices"
	"sort"
)

// Job frameworks end each job with an LREM that searches all running jobs. That list is full of gaps, so nearly each element
// costs a seek. A list that records search again and again therefore keeps a plain copy of its elements. A search takes the same
// units with and without it.

const (
	// minCopied is the length from which a copy pays.
	minCopied = 32
	// copiedBytes is the memory of an element in a copy, beside its value.
	copiedBytes = 80
	// metaBytes bounds the memory of the metadata beside the name. A copy keeps both alive after a DEL.
	metaBytes = 4 << 10

	// A list gets a copy once searches have passed it copyAfter times, and their credit ends at maxPasses. Each element that
	// comes or goes moves the others in the copy, and movesPerPass of them use up the credit of one pass.
	copyAfter    = 4
	maxPasses    = 32
	movesPerPass = 16
)

// listCopy is the part of a list's metadata that is only in memory.
type listCopy struct {
	elements []element // all of them, by position; nil: there is no copy
	room     int       // reserved bytes that they do not use
	credit   int       // elements that searches have passed, less the cost of changes
}

// DropCopy implements keyspace.CopyHolder.
func (m *meta) DropCopy() { m.copy = listCopy{} }

// find returns the index of the first element from a position on, and whether that element is at the position.
func (c *listCopy) find(position int64) (int, bool) {
	i := sort.Search(len(c.elements), func(i int) bool { return c.elements[i].position >= position })
	return i, i < len(c.elements) && c.elements[i].position == position
}

// copyForSearch returns the copy of the list, or nil if it has not earned one.
func (l access) copyForSearch() (*listCopy, error) {
	if l.tx.Batch == nil { // reads on a view may share the metadata
		return nil, nil
	}
	c, length := &l.copy, int(l.Length)
	c.credit = min(c.credit, maxPasses*length)
	earned := length >= minCopied && c.credit >= copyAfter*length
	if c.elements == nil && earned {
		if err := l.makeCopy(); err != nil {
			return nil, err
		}
	}
	if c.elements == nil {
		return nil, nil
	}
	return c, nil
}

// makeCopy reads all elements, unless they need more memory than is left. It takes no units.
func (l access) makeCopy() error {
	copies := &l.tx.Store.Copies
	size := metaBytes + 2*len(l.Name) + int(l.Length)*copiedBytes
	left := copies.Left()
	var elements []element
	err := l.iterate(nil, l.ends[Left], Right, func(e *element, _ bool) (bool, error) {
		size += len(e.value)
		if size > left {
			return false, nil
		}
		elements = append(elements, e.clone())
		return true, nil
	})
	if err != nil || !copies.Take(l.meta, size) {
		l.DropCopy()
		return err
	}
	l.copy.elements = elements
	return nil
}

func (e *element) clone() element {
	c := *e
	c.value = bytes.Clone(e.value)
	return c
}

// copyPut repeats the write of e in the copy.
func (l access) copyPut(e *element) {
	c := &l.copy
	i, replaces := c.find(e.position)
	if !replaces {
		l.payMove()
	}
	if c.elements == nil {
		return
	}
	c.room -= copiedBytes + len(e.value)
	if replaces {
		c.room += copiedBytes + len(c.elements[i].value)
		c.elements[i] = e.clone()
	} else {
		c.elements = slices.Insert(c.elements, i, e.clone())
	}
	if c.room >= 0 {
		return
	}
	more := minCopied*copiedBytes - c.room
	c.room += more
	if !l.tx.Store.Copies.Take(l.meta, more) {
		l.DropCopy()
	}
}

// copyDelete repeats the deletion of the element at a position in the copy.
func (l access) copyDelete(position int64) {
	l.payMove()
	c := &l.copy
	if i, found := c.find(position); found {
		c.room += copiedBytes + len(c.elements[i].value)
		c.elements = slices.Delete(c.elements, i, i+1)
	}
}

// payMove takes the credit for an element that comes or goes. So a queue that is seldom searched has no copy.
func (l access) payMove() {
	l.copy.credit -= int(l.Length) / movesPerPass
	if l.copy.credit < 0 {
		l.DropCopy()
	}
}
