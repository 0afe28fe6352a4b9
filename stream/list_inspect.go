package stream

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"millrace/resp"
	"millrace/stream/rdb"
)

// This file has what the commands for keys of any type, and the consistency check, need to know of a list.

// eachListRecord is eachRecord for a list.
func (tx *Tx) eachListRecord(h *Head, f func(key, value []byte) (bool, error)) error {
	var key, record []byte
	return tx.accessList(h).walk(h.list.ends[leftEnd], rightEnd, func(e *listElement) (bool, error) {
		key, record = h.appendListKey(key[:0], e.position), e.append(record[:0])
		return f(key, record)
	})
}

// fewListRecords is fewRecords for a list. A list with gaps must be read, so a few MiB count as many records too.
func (tx *Tx) fewListRecords(h *Head) (keys [][]byte, err error) {
	switch {
	case h.Length == 0:
		return nil, nil
	case h.large() || tx.deleted >= pointDeletesOfCall:
		return nil, errManyRecords
	}
	positions, err := listAccess{tx, h, tx.spent + 4*pointDeleteMax}.outermost(leftEnd, int64(h.Length))
	if errors.Is(err, errListLimit) {
		return nil, errManyRecords
	}
	for _, position := range positions {
		keys = append(keys, h.appendListKey(nil, position))
	}
	return keys, firstError(err, tx.step(len(keys)))
}

// sampleList estimates the size of all records of h except the head, from the first n.
func (tx *Tx) sampleList(h *Head, n int64) (uint64, error) {
	var t tally
	err := tx.eachListRecord(h, func(key, value []byte) (bool, error) {
		t.add(key, value)
		return t.records < uint64(n), nil
	})
	return t.of(h.Length), err
}

// listEncoding returns the answer of OBJECT ENCODING. Redis keeps a list as a listpack up to 8 KiB by default.
func (tx *Tx) listEncoding(h *Head) (resp.Value, error) {
	const listpackBytes, header, perElement = 8192, 7, 2
	size := header + perElement*h.Length
	err := tx.accessList(h).walk(h.list.ends[leftEnd], rightEnd, func(e *listElement) (bool, error) {
		size += uint64(len(e.value))
		return size <= listpackBytes, nil
	})
	if size > listpackBytes {
		return resp.BulkString("quicklist"), err
	}
	return resp.BulkString("listpack"), err
}

// exportList yields the elements of h, and notes the first error of its walks in walkErr.
func (tx *Tx) exportList(h *Head, walkErr *error) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		err := tx.accessList(h).walk(h.list.ends[leftEnd], rightEnd, func(e *listElement) (bool, error) {
			return yield(bytes.Clone(e.value)), nil
		})
		*walkErr = firstError(*walkErr, err)
	}
}

// dumpList returns the reply of DUMP for a list.
func (tx *Tx) dumpList(h *Head) (resp.Value, error) {
	var elements [][]byte
	budget := tx.dumpBudget(h.Name)
	err := tx.accessList(h).walk(h.list.ends[leftEnd], rightEnd, func(e *listElement) (bool, error) {
		elements = append(elements, bytes.Clone(e.value))
		return true, budget.ListElement(len(e.value))
	})
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		return refused(tx.tooLarge(&errDumpTooLarge))
	case err != nil:
		return resp.Value{}, err
	}
	return resp.Bulk(rdb.EncodeList(elements)), nil
}

// restoreList is restoreHash for a list.
func (tx *Tx) restoreList(name []byte, elements [][]byte, expireAtMS int64) error {
	h, err := tx.createList(name)
	if err != nil {
		return err
	}
	for i, value := range elements {
		if err := tx.accessList(h).put(&listElement{position: int64(i), value: value}); err != nil {
			return err
		}
	}
	h.Length, h.list.ends[rightEnd] = uint64(len(elements)), int64(len(elements)-1)
	tx.touchHead(h)
	return tx.setDeadline(h, expireAtMS)
}

// listCheck follows the elements of a list for Check, from left to right.
type listCheck struct {
	count       uint64
	first, last listElement // without their values
	bounds      int         // elements at the positions of listHead.gapped
	err         disagreement
}

// add takes one record of an element: its key after the kind, and its value.
func (c *listCheck) add(h *Head, rest, value []byte) error {
	if h.Type != TypeList || len(rest) != positionBytes {
		return fmt.Errorf("stream: a %v has an element of a list, with %d bytes after the kind", h.Type, len(rest))
	}
	e, err := decodeListElement(positionOfKey(rest), value)
	e.value = nil
	gapped := h.list.gapped
	if c.count == 0 {
		c.first = e
	} else {
		c.err.that(c.last.neighbour(rightEnd) == e.position && e.neighbour(leftEnd) == c.last.position,
			"the elements at %d and %d note the gaps %d and %d", c.last.position, e.position, c.last.gaps[rightEnd], e.gaps[leftEnd])
		c.err.that(e.gaps[leftEnd] == 0 || gapped[leftEnd] <= c.last.position && e.position <= gapped[rightEnd],
			"the gap before %d is outside of %v", e.position, gapped)
	}
	if e.position == gapped[leftEnd] || e.position == gapped[rightEnd] {
		c.bounds++
	}
	c.count, c.last = c.count+1, e
	return err
}

// finishList is finish for a list.
func (c *valueCheck) finishList() error {
	h, l, err := c.head, &c.list, c.list.err
	err.that(c.value == nil && len(c.chunks)+len(c.iids)+len(c.groups) == 0 && c.elements.empty(), "it has keys of another type")
	err.that(h.Length > 0, "there are no elements")
	err.count("elements", h.Length, l.count)
	ends, outer := [2]int64{l.first.position, l.last.position}, [2]int64{l.first.gaps[leftEnd], l.last.gaps[rightEnd]}
	err.that(h.list.ends == ends, "its ends are %v, not %v", ends, h.list.ends)
	err.that(h.list.outer == outer, "its outer gaps are %v, not %v", outer, h.list.outer)
	err.that(!h.list.hasGaps() || l.bounds == 2, "the bounds of its gaps, %v, are not elements", h.list.gapped)
	if err.first != nil {
		return fmt.Errorf("list %q: %w", h.Name, err.first)
	}
	return nil
}
