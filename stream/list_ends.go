package stream

import (
	"bytes"

	"millrace/command"
	"millrace/resp"
)

// parseListEnd reads LEFT or RIGHT.
func parseListEnd(word []byte) (listEnd, bool) {
	if command.IsWord(word, "RIGHT") {
		return rightEnd, true
	}
	return leftEnd, command.IsWord(word, "LEFT")
}

// listPush adds elements, one after another, at an end of the list at name, which it creates if necessary. It returns the
// new length. A push to the end of a pop returns the element to its place. Only a name of another type is refused.
func (tx *Tx) listPush(name []byte, end listEnd, elements ...[]byte) (length uint64, refusal *resp.Value, err error) {
	h, refusal, err := tx.headOf(name, TypeList)
	if err != nil || refusal != nil {
		return 0, refusal, err
	}
	if h == nil {
		if h, err = tx.createList(name); err != nil {
			return 0, nil, err
		}
	}
	err = tx.accessList(h).push(end, elements...)
	return h.Length, nil, err
}

// createList creates a list at name, which must be missing. The caller pushes its first elements.
func (tx *Tx) createList(name []byte) (*Head, error) {
	h := &Head{Name: bytes.Clone(name), Type: TypeList}
	return h, tx.register(h)
}

// push adds at least one element at an end, and wakes the calls that are blocked on the list.
func (l listAccess) push(end listEnd, elements ...[]byte) error {
	h := &l.h.list
	for _, value := range elements {
		if err := l.tx.step(1 + len(value)/writeUnit); err != nil {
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
	l.tx.touchHead(l.h)
	return l.changed()
}

// listPop removes the element at an end of the list h, and returns it. It removes a list that becomes empty.
func (tx *Tx) listPop(h *Head, end listEnd) (element []byte, err error) {
	l := tx.accessList(h)
	if element, err = l.pop(end); err != nil {
		return nil, err
	}
	return element, l.changed()
}

// pop is listPop, but the caller calls changed.
func (l listAccess) pop(end listEnd) ([]byte, error) {
	e, err := l.get(l.h.list.ends[end])
	if err != nil {
		return nil, err
	}
	l.cutAfter(end, &e)
	return e.value, l.drop(e.position)
}

// cutAfter moves an end of the list inwards, past e.
func (l listAccess) cutAfter(end listEnd, e *listElement) {
	l.h.list.ends[end], l.h.list.outer[end] = e.neighbour(end.opposite()), e.gaps[end.opposite()]
}

// listMove moves the element at an end of one list to an end of another, or of the same. It answers the element, null if
// there is no list at from, or the refusal of another type.
func (tx *Tx) listMove(from, to []byte, fromEnd, toEnd listEnd) (resp.Value, error) {
	return tx.onList(from, resp.Null(), func(source listAccess) (resp.Value, error) {
		if _, refusal, err := tx.headOf(to, TypeList); err != nil || refusal != nil {
			return refused(refusal, err)
		}
		element, err := source.pop(fromEnd)
		if err == nil {
			_, _, err = tx.listPush(to, toEnd, element)
		}
		if err != nil {
			return resp.Value{}, err
		}
		return resp.Bulk(element), source.changed() // only now, so that a list of one element keeps its deadline when it rotates
	})
}
