package list

import (
	"bytes"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// ParseEnd reads LEFT or RIGHT.
func ParseEnd(word []byte) (End, bool) {
	if command.IsWord(word, "RIGHT") {
		return Right, true
	}
	return Left, command.IsWord(word, "LEFT")
}

// listPush adds elements, one after another, at an end of the list at name, which it creates if necessary. It returns the
// new length. A push to the end of a pop returns the element to its place. Only a name of another type is refused.
func listPush(tx *keyspace.Tx, name []byte, end End, elements ...[]byte) (length uint64, refusal *resp.Value, err error) {
	h, refusal, err := lookup(tx, name)
	if err != nil || refusal != nil {
		return 0, refusal, err
	}
	if h == nil {
		if h, err = createList(tx, name); err != nil {
			return 0, nil, err
		}
	}
	err = accessList(tx, h).push(end, elements...)
	return h.Length, nil, err
}

// createList creates a list at name, which must be missing. The caller pushes its first elements.
func createList(tx *keyspace.Tx, name []byte) (*meta, error) {
	h := newMeta()
	h.Name, h.Type = bytes.Clone(name), keyspace.TypeList
	err := tx.Register(&h.Key)
	tx.TouchKey(&h.Key) // pops wait only while there is no list
	return h, err
}

// push adds at least one element at an end, and wakes the calls that are blocked on the list.
func (l listAccess) push(end End, elements ...[]byte) error {
	h := &l.h.list
	for _, value := range elements {
		if err := l.tx.Step(1 + len(value)/keyspace.WriteUnit); err != nil {
			return err
		}
		e := listElement{value: value}
		if l.h.Length == 0 {
			*h = listHead{}
		} else {
			e.position, e.gaps[end.opposite()] = end.from(h.ends[end], 1+h.outer[end]), h.outer[end]
		}
		if h.outer[end] > 0 {
			h.noteGap(h.ends[end], e.position)
		}
		if err := l.put(&e); err != nil {
			return err
		}
		l.endAt(end, &e)
		l.h.Length++
	}
	l.tx.TouchKey(&l.h.Key)
	return l.changed()
}

// Pop removes the element at an end of the list h, and returns it. It removes a list that becomes empty.
func Pop(tx *keyspace.Tx, k *keyspace.Key, end End) (element []byte, err error) {
	l := accessList(tx, k.Value.(*meta))
	if element, err = l.pop(end); err != nil {
		return nil, err
	}
	return element, l.changed()
}

// pop is listPop, but the caller calls changed.
func (l listAccess) pop(end End) ([]byte, error) {
	e, err := l.get(l.h.list.ends[end])
	if err != nil {
		return nil, err
	}
	l.cutAfter(end, &e)
	return e.value, l.drop(e.position)
}

// cutAfter moves an end of the list inwards, past e.
func (l listAccess) cutAfter(end End, e *listElement) {
	l.h.list.ends[end], l.h.list.outer[end] = e.neighbour(end.opposite()), e.gaps[end.opposite()]
}

// Move moves the element at an end of one list to an end of another, or of the same. It answers the element, null if
// there is no list at from, or the refusal of another type.
func Move(tx *keyspace.Tx, from, to []byte, fromEnd, toEnd End) (resp.Value, error) {
	return onList(tx, from, resp.Null(), func(source listAccess) (resp.Value, error) {
		if _, refusal, err := lookup(tx, to); err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		element, err := source.pop(fromEnd)
		if err == nil {
			_, _, err = listPush(tx, to, toEnd, element)
		}
		if err != nil {
			return resp.Value{}, err
		}
		return resp.Bulk(element), source.changed() // only now, so that a list of one element keeps its deadline when it rotates
	})
}
