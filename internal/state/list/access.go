package list

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"millrace/internal/state/keyspace"
	"millrace/kv"
	"millrace/resp"
)

const (
	// listWriteCost is the number of units for writing or deleting the record of an element, beside its bytes.
	listWriteCost = 2
	// carefulSteps is the number of elements at the start of a walk that avoid old versions; see listAccess.mustSeek.
	carefulSteps = 1024
)

// listSearchWork is the bound of a command that searches a list. Each of its operations costs a unit.
var listSearchWork = keyspace.Work{Fixed: keyspace.ValueWork.Fixed + keyspace.MaxLargeCost}

var (
	// errListLimit ends a command that has reached listAccess.limit; see changeList.
	errListLimit = errors.New("stream: the command takes too much work on a list")
	errListWork  = resp.Err(fmt.Sprintf("ERR the command needs more than %d steps on this list, and has changed nothing; "+
		"take fewer elements at a time, or work from the nearer end", keyspace.MaxLargeCost))
)

// listAccess reads and writes the elements of one list for a command, and takes the units for that. A command pays
// for all its writes before the first one, so that a refusal has changed nothing.
type listAccess struct {
	tx    *keyspace.Tx
	h     *meta
	limit int // the value of tx.Spent above which pay returns errListLimit
}

// accessList returns an access to h that only the budget of the call bounds.
func accessList(tx *keyspace.Tx, h *meta) listAccess { return listAccess{tx, h, math.MaxInt} }

// changeList runs the body of a write on the list at name, or answers missing if there is none. A call without a
// budget gets keyspace.MaxLargeCost. The flag command.Large would do the same, but at the price of a savepoint for each call.
func changeList(tx *keyspace.Tx, name []byte, missing resp.Value, body func(listAccess) (resp.Value, error)) (resp.Value, error) {
	return onList(tx, name, missing, func(l listAccess) (resp.Value, error) {
		if tx.Budget == math.MaxInt {
			l.limit = tx.Spent + keyspace.MaxLargeCost
		}
		v, err := body(l)
		if errors.Is(err, errListLimit) {
			return errListWork, nil
		}
		return v, err
	})
}

// onList runs the body of a command on the list at name, or answers missing if there is none.
func onList(tx *keyspace.Tx, name []byte, missing resp.Value, body func(listAccess) (resp.Value, error)) (resp.Value, error) {
	h, refusal, err := lookup(tx, name)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return missing, nil
	}
	return body(accessList(tx, h))
}

// pay takes units.
func (l listAccess) pay(units int) error {
	if err := l.tx.Step(units); err != nil || l.tx.Spent <= l.limit {
		return err
	}
	return errListLimit
}

// payWrite takes the units for writing an element of size bytes, or for deleting one if size is zero.
func (l listAccess) payWrite(size int) error { return l.pay(listWriteCost + size/keyspace.WriteUnit) }

// payVisit takes the units for an element that has been read.
func (l listAccess) payVisit(e *listElement) error {
	if l.tx.Store != nil {
		return l.pay(1 + len(e.value)/keyspace.ReadUnit)
	}
	if !l.tx.Walk() { // a small read, which its caller runs again as a large one
		return keyspace.ErrOverspent
	}
	return l.pay(len(e.value) / keyspace.ReadUnit)
}

// key returns the key of the element at a position. It is valid until the next key is built.
func (l listAccess) key(position int64) []byte {
	l.tx.KeyBuf = l.h.appendListKey(l.tx.KeyBuf[:0], position)
	return l.tx.KeyBuf
}

// load returns the element at a position, in memory of its own. It takes no units.
func (l listAccess) load(position int64) (listElement, error) {
	record, ok, err := l.tx.KV.Get(l.key(position))
	if err != nil || !ok {
		return listElement{}, keyspace.FirstError(err, l.errMissing(position))
	}
	return decodeListElement(position, record)
}

func (l listAccess) errMissing(position int64) error {
	return fmt.Errorf("stream: the list %q has no element at %d", l.h.Name, position)
}

// get is load, and takes the units.
func (l listAccess) get(position int64) (listElement, error) {
	e, err := l.load(position)
	if err != nil {
		return e, err
	}
	return e, l.payVisit(&e)
}

func (l listAccess) put(e *listElement) error {
	l.tx.ValueBuf = e.append(l.tx.ValueBuf[:0])
	return l.tx.Batch.Set(l.key(e.position), l.tx.ValueBuf)
}

// setGap rewrites the element at a position with another gap on one side.
func (l listAccess) setGap(position int64, side End, width int64) error {
	e, err := l.load(position)
	if err != nil {
		return err
	}
	e.gaps[side] = width
	return l.put(&e)
}

// drop deletes the records at some positions, and counts them off.
func (l listAccess) drop(positions ...int64) error {
	for _, position := range positions {
		if err := l.tx.Batch.Delete(l.key(position)); err != nil {
			return err
		}
	}
	l.h.Length -= uint64(len(positions))
	return nil
}

// endAt makes e the last element towards an end.
func (l listAccess) endAt(end End, e *listElement) {
	l.h.list.ends[end], l.h.list.outer[end] = e.position, e.gaps[end]
}

// changed finishes a change of the list. An empty list is removed.
func (l listAccess) changed() error {
	if l.h.Length == 0 {
		return l.tx.Remove(&l.h.Key)
	}
	l.h.list.narrow(l.h.Length)
	l.tx.Modify(&l.h.Key)
	return nil
}

// walk calls f for the elements from a position towards an end, until f returns false or an error. The value of
// an element is valid during the call only.
func (l listAccess) walk(position int64, toward End, f func(e *listElement) (bool, error)) (err error) {
	ends := l.h.list.ends
	it, err := l.tx.KV.Iter(l.h.appendListKey(nil, ends[Left]), l.h.appendListKey(nil, ends[Right]+1))
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, it.Close()) }()
	var e listElement
	for steps, seek := 0, true; ; steps++ {
		if e, err = l.advance(it, position, toward, seek); err != nil {
			return err
		}
		if more, err := f(&e); err != nil || !more || position == ends[toward] {
			return err
		}
		next := e.neighbour(toward)
		seek = e.gaps[toward] > 0 || steps < carefulSteps && (l.mustSeek(position) || l.mustSeek(next))
		position = next
	}
}

// mustSeek reports whether the record at a position may have been rewritten thousands of times, as the ends and the
// neighbours of gaps are. A step of an iterator crosses the old versions that are not compacted yet, and a seek does not.
func (l listAccess) mustSeek(position int64) bool {
	h := &l.h.list
	return position == h.ends[Left] || position == h.ends[Right] ||
		h.hasGaps() && h.gapped[Left] <= position && position <= h.gapped[Right]
}

// advance moves an iterator to the element at a position, by a seek or by one step. A seek costs a unit more.
func (l listAccess) advance(it kv.Iterator, position int64, toward End, seek bool) (listElement, error) {
	var ok bool
	switch {
	case seek:
		l.tx.Spend(1) // payVisit checks the sum
		ok = it.SeekGE(l.key(position))
	case toward == Right:
		ok = it.Next()
	default:
		ok = it.Prev()
	}
	if !ok || positionOfKey(it.Key()) != position {
		return listElement{}, keyspace.FirstError(it.Error(), l.errMissing(position))
	}
	e, err := decodeListElement(position, it.Value())
	if err != nil {
		return e, err
	}
	return e, l.payVisit(&e)
}

// take is walk for at most n elements, where n is at least 1.
func (l listAccess) take(position int64, toward End, n int64, f func(e *listElement) error) error {
	return l.walk(position, toward, func(e *listElement) (bool, error) {
		n--
		return n > 0, f(e)
	})
}

// locate returns the position of the element with an index from 0 to Length-1. It walks only if there are gaps on both sides.
func (l listAccess) locate(index int64) (position int64, err error) {
	h := &l.h.list
	if !h.hasGaps() {
		return h.ends[Left] + index, nil
	}
	// The number of elements from each bound of the gaps inwards. It is negative for an element outside of that bound.
	inwards := [2]int64{
		index - (h.gapped[Left] - h.ends[Left]),
		int64(l.h.Length) - 1 - index - (h.ends[Right] - h.gapped[Right]),
	}
	nearer := Left
	if inwards[Right] < inwards[Left] {
		nearer = Right
	}
	if inwards[nearer] <= 0 {
		return nearer.from(h.gapped[nearer], -inwards[nearer]), nil
	}
	err = l.take(h.gapped[nearer], nearer.opposite(), inwards[nearer], func(e *listElement) error {
		position = e.neighbour(nearer.opposite())
		return nil
	})
	return position, err
}

// at returns the element with an index, which counts from the right if it is negative. ok is false if there is none.
func (l listAccess) at(index int64) (e listElement, ok bool, err error) {
	length := int64(l.h.Length)
	if index < 0 {
		index += length
	}
	if index < 0 || index >= length {
		return e, false, nil
	}
	position, err := l.locate(index)
	if err == nil {
		e, err = l.get(position)
	}
	return e, err == nil, err
}

// outermost returns the positions of the n elements at an end, where n is at least 1. It reads them only if they may have gaps.
func (l listAccess) outermost(end End, n int64) (positions []int64, err error) {
	h := &l.h.list
	if solid := max(h.gapped[end]-h.ends[end], h.ends[end]-h.gapped[end]) + 1; h.hasGaps() && n > solid {
		err = l.take(h.ends[end], end.opposite(), n, func(e *listElement) error {
			positions = append(positions, e.position)
			return nil
		})
		return positions, err
	}
	for i := range n {
		positions = append(positions, end.opposite().from(h.ends[end], i))
	}
	return positions, nil
}

// errListReply ends a walk whose reply has outgrown its room.
var errListReply = errors.New("stream: the reply is too large")

// collect adds the n elements from a position towards an end to r, and calls seen for each.
func (l listAccess) collect(r *keyspace.ArrayReply, position int64, toward End, n int64, seen func(e *listElement) error) error {
	return l.take(position, toward, n, func(e *listElement) error {
		if !r.Add(resp.Bulk(bytes.Clone(e.value))) {
			return errListReply
		}
		return seen(e)
	})
}
