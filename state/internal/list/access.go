package list

import (
	"bytes"
	"errors"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
)

// carefulSteps is the number of elements at the start of a walk that avoid old versions; see access.mustSeek.
const carefulSteps = 1024

// carefulRun is the number of elements without a gap after which a walk steps instead of seeking, from level.InsertsLeaveGaps on.
// Otherwise the few gaps of LINSERT would make each search in a backlog expensive.
const carefulRun = 32

// In a record, a shard answers seeks from its cache, and the first step after one from the storage. So in a list with gaps that may fit
// the cache, a few elements behind a seek are sought too. This changes no units.
const (
	nearGap      = 16
	cachedLength = 16_384
)

// access reads and writes the elements of one list for a command, and takes the units for that (cost.go). A command that searches
// pays for all its writes before the first one, so that a refusal has changed nothing.
type access struct {
	tx *keyspace.Tx
	*meta
	limit *limit // nil: only the budget of the call bounds the command
}

func newAccess(tx *keyspace.Tx, m *meta) access { return access{tx: tx, meta: m} }

// withList runs the body of a command on the list at key, or answers missing if there is none.
func withList(tx *keyspace.Tx, key []byte, missing resp.Value, body func(access) (resp.Value, error)) (resp.Value, error) {
	m, refusal, err := lookup(tx, key)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil:
		return missing, nil
	}
	return body(newAccess(tx, m))
}

// recordKey returns the key of the element at a position. It is valid until the next key is built.
func (l access) recordKey(position int64) []byte {
	l.tx.KeyBuf = l.appendKey(l.tx.KeyBuf[:0], position)
	return l.tx.KeyBuf
}

// load returns the element at a position, in memory of its own. It takes no units.
func (l access) load(position int64) (element, error) {
	record, ok, err := l.tx.KV.Get(l.recordKey(position))
	if err != nil || !ok {
		return element{}, keyspace.FirstError(err, l.errMissing(position))
	}
	return decodeElement(position, record)
}

func (l access) errMissing(position int64) error {
	return fmt.Errorf("stream: the list %q has no element at %d", l.Name, position)
}

// get is load, and takes the units.
func (l access) get(position int64) (element, error) {
	e, err := l.load(position)
	if err != nil {
		return e, err
	}
	return e, l.payVisit(&e)
}

func (l access) put(e *element) error {
	if l.tx.Exhausted() {
		return keyspace.ErrOverspent
	}
	l.copyPut(e)
	l.tx.ValueBuf = e.append(l.tx.ValueBuf[:0])
	return l.tx.Batch.Set(l.recordKey(e.position), l.tx.ValueBuf)
}

// setGap rewrites the element at a position with another gap on one side.
func (l access) setGap(position int64, side End, width int64) error {
	e, err := l.load(position)
	if err != nil {
		return err
	}
	e.gaps[side] = width
	return l.put(&e)
}

// drop deletes the records at some positions, and counts them off.
func (l access) drop(positions ...int64) error {
	for _, position := range positions {
		if l.tx.Exhausted() {
			return keyspace.ErrOverspent
		}
		l.copyDelete(position)
		if err := l.tx.Batch.Delete(l.recordKey(position)); err != nil {
			return err
		}
	}
	l.Length -= uint64(len(positions))
	return nil
}

// endAt makes e the last element towards an end.
func (l access) endAt(end End, e *element) {
	l.ends[end], l.outer[end] = e.position, e.gaps[end]
}

// changed finishes a change of the list. An empty list is removed.
func (l access) changed() error {
	if l.Length == 0 {
		return l.tx.Remove(&l.Key)
	}
	l.narrow()
	l.tx.Modify(&l.Key)
	return nil
}

// walk calls f for the elements from a position towards an end, until f returns false or an error. The value of
// an element is valid during the call only.
func (l access) walk(position int64, toward End, f func(e *element) (bool, error)) error {
	return l.iterate(nil, position, toward, func(e *element, sought bool) (bool, error) {
		if sought {
			l.tx.Spend(1) // payVisit checks the sum
		}
		if err := l.payVisit(e); err != nil {
			return false, err
		}
		return f(e)
	})
}

// search is walk for a caller that only looks at most elements. From feature level 4 on, several of them share a unit.
// f must change neither the list nor the element.
func (l access) search(position int64, toward End, f func(e *element) (bool, error)) error {
	if l.tx.Level < level.LongListSearches {
		return l.walk(position, toward, f)
	}
	copied, err := l.copyForSearch()
	if err != nil {
		return err
	}
	unpaid, passed := 0, 0
	err = l.iterate(copied, position, toward, func(e *element, sought bool) (bool, error) {
		passed++
		if err := l.paySearch(e, sought, &unpaid); err != nil {
			return false, err
		}
		return f(e)
	})
	if l.tx.Batch != nil {
		l.copy.credit += passed
	}
	return err
}

// iterate is walk, but takes no units. sought says that a seek has reached the element, and not a step.
// Unless copied is nil, the elements come from there, and sought says what the storage would have needed.
func (l access) iterate(copied *listCopy, position int64, toward End, f func(e *element, sought bool) (bool, error)) (err error) {
	ends := l.ends
	var it kv.Iterator
	var index int // in copied
	if copied != nil {
		index, _ = copied.find(position)
	} else {
		if it, err = l.tx.KV.Iter(l.appendKey(nil, ends[Left]), l.appendKey(nil, ends[Right]+1)); err != nil {
			return err
		}
		defer func() { err = keyspace.FirstError(err, it.Close()) }()
	}
	e := new(element)
	prefersSeeks := l.tx.Batch != nil && l.hasGaps() && l.Length <= cachedLength
	run := 0 // elements since the last gap
	for steps, seek, lastSeek := 0, true, 0; ; steps++ {
		if seek {
			lastSeek = steps
		}
		if copied != nil {
			e = &copied.elements[index]
			index = int(toward.from(int64(index), 1))
		} else if err := l.advance(it, e, position, toward, seek || prefersSeeks && steps-lastSeek < nearGap); err != nil {
			return err
		}
		if more, err := f(e, seek); err != nil || !more || position == ends[toward] {
			return err
		}
		next := e.neighbour(toward)
		if run++; e.gaps[toward] > 0 {
			run = 0
		}
		careful := steps < carefulSteps && (run < carefulRun || next == ends[toward] || l.tx.Level < level.InsertsLeaveGaps)
		seek = run == 0 || careful && (l.mustSeek(position) || l.mustSeek(next))
		position = next
	}
}

// mustSeek reports whether the record at a position may have been rewritten thousands of times, as the ends and the
// neighbours of gaps are. A step of an iterator crosses the old versions that are not compacted yet, and a seek does not.
func (l access) mustSeek(position int64) bool {
	return position == l.ends[Left] || position == l.ends[Right] ||
		l.hasGaps() && l.gapped[Left] <= position && position <= l.gapped[Right]
}

// advance moves an iterator to the element at a position, by a seek or by one step, and reads it into e.
func (l access) advance(it kv.Iterator, e *element, position int64, toward End, seek bool) error {
	var ok bool
	switch {
	case seek:
		ok = it.SeekGE(l.recordKey(position))
	case toward == Right:
		ok = it.Next()
	default:
		ok = it.Prev()
	}
	if !ok || positionOfKey(it.Key()) != position {
		return keyspace.FirstError(it.Error(), l.errMissing(position))
	}
	return e.decode(position, it.Value())
}

// take is walk for at most n elements, where n is at least 1.
func (l access) take(position int64, toward End, n int64, f func(e *element) error) error {
	return l.walk(position, toward, func(e *element) (bool, error) {
		n--
		return n > 0, f(e)
	})
}

// locate returns the position of the element with an index from 0 to Length-1. It walks only if there are gaps on both sides, and no table.
func (l access) locate(index int64) (position int64, err error) {
	if !l.hasGaps() || len(l.table) > 0 {
		return l.table.position(l.ends[Left], index), nil
	}
	// The number of elements from each bound of the gaps inwards. It is negative for an element outside of that bound.
	inwards := [2]int64{
		index - (l.gapped[Left] - l.ends[Left]),
		int64(l.Length) - 1 - index - (l.ends[Right] - l.gapped[Right]),
	}
	nearer := Left
	if inwards[Right] < inwards[Left] {
		nearer = Right
	}
	if inwards[nearer] <= 0 {
		return nearer.from(l.gapped[nearer], -inwards[nearer]), nil
	}
	left := inwards[nearer]
	err = l.search(l.gapped[nearer], nearer.opposite(), func(e *element) (bool, error) {
		position, left = e.neighbour(nearer.opposite()), left-1
		return left > 0, nil
	})
	return position, err
}

// at returns the element with an index, which counts from the right if it is negative. ok is false if there is none.
func (l access) at(index int64) (e element, ok bool, err error) {
	length := int64(l.Length)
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
func (l access) outermost(end End, n int64) (positions []int64, err error) {
	if solid := max(l.gapped[end]-l.ends[end], l.ends[end]-l.gapped[end]) + 1; l.hasGaps() && n > solid {
		err = l.take(l.ends[end], end.opposite(), n, func(e *element) error {
			positions = append(positions, e.position)
			return nil
		})
		return positions, err
	}
	for i := range n {
		positions = append(positions, end.opposite().from(l.ends[end], i))
	}
	return positions, nil
}

// errReplyFull ends a walk whose reply has outgrown its room.
var errReplyFull = errors.New("stream: the reply is too large")

// collect adds the n elements from a position towards an end to r, and calls seen for each.
func (l access) collect(r *keyspace.ArrayReply, position int64, toward End, n int64, seen func(e *element) error) error {
	return l.take(position, toward, n, func(e *element) error {
		if !r.Add(resp.Bulk(bytes.Clone(e.value))) {
			return errReplyFull
		}
		return seen(e)
	})
}
