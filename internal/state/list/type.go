package list

import (
	"bytes"
	"errors"
	"fmt"

	"millrace/internal/state/keyspace"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Type is the data type of lists.
var Type = keyspace.DataType{
	Number: keyspace.TypeList,
	Name:   "list",
	Commands: []*keyspace.Command{
		&lindex, &linsert, &llen, &lmove, &lpop, &lpos, &lpush, &lpushx, &lrange, &lrem, &lset, &ltrim, &rpop, &rpoplpush, &rpush, &rpushx,
	},
	Kinds:  string(kindListElement),
	Decode: decodeMeta,
	PrintKey: func(_ byte, at string, rest []byte) (string, bool) {
		if len(rest) != positionBytes {
			return "", false
		}
		return fmt.Sprintf("element %s %d", at, positionOfKey(rest)), true
	},
	PrintRecord: func(_ byte, _, value []byte) (string, error) { return printListElement(value) },
	Restorer: &keyspace.Restorer{
		Holds:  func(v *rdb.Value) bool { return v.List != nil },
		Check:  func(v *rdb.Value) *resp.Value { return checkNewElements(v.List) },
		Create: restoreList,
	},
}

// meta is the metadata of a list. It implements keyspace.Value.
type meta struct {
	keyspace.Key
	list listHead
}

func newMeta() *meta {
	h := new(meta)
	h.Value = h
	return h
}

func decodeMeta(_ byte, b []byte) (*keyspace.Key, bool) {
	h, r := newMeta(), keyspace.NewReader(b)
	h.list = readListHead(&r)
	return &h.Key, r.Done()
}

// lookup returns the list at name, or nil if there is none. It returns a refusal if the key holds another type.
func lookup(tx *keyspace.Tx, name []byte) (*meta, *resp.Value, error) {
	k, refusal, err := tx.KeyOf(name, keyspace.TypeList)
	if k == nil {
		return nil, refusal, err
	}
	return k.Value.(*meta), nil, nil
}

// createList creates a list at name, which must be missing. The caller pushes its first elements.
func createList(tx *keyspace.Tx, name []byte) (*meta, error) {
	h := newMeta()
	h.Name, h.Type = bytes.Clone(name), keyspace.TypeList
	err := tx.Register(&h.Key)
	tx.TouchKey(&h.Key) // pops wait only while there is no list
	return h, err
}

func (h *meta) AppendMeta(b []byte) ([]byte, byte) { return h.list.append(b), keyspace.MetaVersion }
func (h *meta) PrintMeta() string                  { return " " + h.list.print() }
func (h *meta) RecordCount() uint64                { return 1 + h.Length }
func (h *meta) NewChecker() keyspace.Checker       { return &listCheck{h: h} }

func (h *meta) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	var key, record []byte
	return accessList(tx, h).walk(h.list.ends[Left], Right, func(e *listElement) (bool, error) {
		key, record = h.appendListKey(key[:0], e.position), e.append(record[:0])
		return f(key, record)
	})
}

// FewRecords must read a list with gaps, so a few MiB count as many records too.
func (h *meta) FewRecords(tx *keyspace.Tx) (keys [][]byte, err error) {
	switch {
	case h.Length == 0:
		return nil, nil
	case tx.TooManyToDelete(&h.Key):
		return nil, keyspace.ErrManyRecords
	}
	positions, err := listAccess{tx, h, tx.Spent + 4*keyspace.PointDeleteMax}.outermost(Left, int64(h.Length))
	if errors.Is(err, errListLimit) {
		return nil, keyspace.ErrManyRecords
	}
	for _, position := range positions {
		keys = append(keys, h.appendListKey(nil, position))
	}
	return keys, keyspace.FirstError(err, tx.Step(len(keys)))
}

func (h *meta) Size(tx *keyspace.Tx, n int64) (uint64, error) {
	if n == 0 {
		return tx.Measure(h)
	}
	var t keyspace.Tally
	err := h.EachRecord(tx, func(key, value []byte) (bool, error) {
		t.Add(key, value)
		return t.Records < uint64(n), nil
	})
	return t.Of(h.Length), err
}

// Encoding follows Redis, which keeps a list as a listpack up to 8 KiB by default.
func (h *meta) Encoding(tx *keyspace.Tx) (string, error) {
	const listpackBytes, header, perElement = 8192, 7, 2
	size := header + perElement*h.Length
	err := accessList(tx, h).walk(h.list.ends[Left], Right, func(e *listElement) (bool, error) {
		size += uint64(len(e.value))
		return size <= listpackBytes, nil
	})
	if size > listpackBytes {
		return "quicklist", err
	}
	return "listpack", err
}

func (h *meta) Export(tx *keyspace.Tx, out *rdb.Key, walkErr *error) error {
	out.Elements = func(yield func([]byte) bool) {
		err := accessList(tx, h).walk(h.list.ends[Left], Right, func(e *listElement) (bool, error) {
			return yield(bytes.Clone(e.value)), nil
		})
		*walkErr = keyspace.FirstError(*walkErr, err)
	}
	return nil
}

func (h *meta) Dump(tx *keyspace.Tx) ([]byte, *resp.Value, error) {
	var elements [][]byte
	budget := tx.DumpBudget(h.Name)
	err := accessList(tx, h).walk(h.list.ends[Left], Right, func(e *listElement) (bool, error) {
		elements = append(elements, bytes.Clone(e.value))
		return true, budget.ListElement(len(e.value))
	})
	if err != nil {
		return nil, nil, err
	}
	return rdb.EncodeList(elements), nil, nil
}

func restoreList(tx *keyspace.Tx, name []byte, v *rdb.Value, expireAtMS int64) error {
	elements := v.List
	h, err := createList(tx, name)
	if err != nil {
		return err
	}
	for i, value := range elements {
		if err := accessList(tx, h).put(&listElement{position: int64(i), value: value}); err != nil {
			return err
		}
	}
	h.Length, h.list.ends[Right] = uint64(len(elements)), int64(len(elements)-1)
	tx.TouchKey(&h.Key)
	return tx.SetDeadline(&h.Key, expireAtMS)
}

// listCheck follows the elements of a list for Check, from left to right.
type listCheck struct {
	h           *meta
	count       uint64
	first, last listElement // without their values
	bounds      int         // elements at the positions of listHead.gapped
	err         keyspace.Findings
}

// Add takes one record of an element: its key after the kind, and its value.
func (c *listCheck) Add(_ byte, rest, value []byte) error {
	if len(rest) != positionBytes {
		return fmt.Errorf("stream: an element of a list has %d bytes after the kind", len(rest))
	}
	e, err := decodeListElement(positionOfKey(rest), value)
	e.value = nil
	gapped := c.h.list.gapped
	if c.count == 0 {
		c.first = e
	} else {
		c.err.That(c.last.neighbour(Right) == e.position && e.neighbour(Left) == c.last.position,
			"the elements at %d and %d note the gaps %d and %d", c.last.position, e.position, c.last.gaps[Right], e.gaps[Left])
		c.err.That(e.gaps[Left] == 0 || gapped[Left] <= c.last.position && e.position <= gapped[Right],
			"the gap before %d is outside of %v", e.position, gapped)
	}
	if e.position == gapped[Left] || e.position == gapped[Right] {
		c.bounds++
	}
	c.count, c.last = c.count+1, e
	return err
}

func (c *listCheck) Finish() error {
	h, err := c.h, c.err
	err.That(h.Length > 0, "there are no elements")
	err.Count("elements", h.Length, c.count)
	ends, outer := [2]int64{c.first.position, c.last.position}, [2]int64{c.first.gaps[Left], c.last.gaps[Right]}
	err.That(h.list.ends == ends, "its ends are %v, not %v", ends, h.list.ends)
	err.That(h.list.outer == outer, "its outer gaps are %v, not %v", outer, h.list.outer)
	err.That(!h.list.hasGaps() || c.bounds == 2, "the bounds of its gaps, %v, are not elements", h.list.gapped)
	return err.First
}
