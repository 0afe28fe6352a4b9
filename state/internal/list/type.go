package list

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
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
	Counted:     true,
	Kinds:       string(kindElement),
	Knows:       func(version byte) bool { return version == keyspace.MetaVersion || version == tableMetaVersion },
	Decode:      decodeMeta,
	Content:     func(k *keyspace.Key) keyspace.Content { return k.Value.(*meta) },
	PrintKey:    printKey,
	PrintRecord: printElement,
	CheckRecord: checkElement,
	Restorer: &keyspace.Restorer{
		Holds:  func(v *rdb.Value) bool { return v.List != nil },
		Check:  func(v *rdb.Value, maxString int) *resp.Value { return checkElements(v.List, maxString) },
		Create: restore,
	},
}

// lookup returns the list at key, or nil if there is none. It returns a refusal if the key holds another type.
func lookup(tx *keyspace.Tx, key []byte) (*meta, *resp.Value, error) {
	k, refusal, err := tx.KeyOf(key, keyspace.TypeList)
	if k == nil {
		return nil, refusal, err
	}
	return k.Value.(*meta), nil, nil
}

// create creates a list at key, which must be missing. The caller pushes its first elements.
func create(tx *keyspace.Tx, key []byte) (*meta, error) {
	m := newMeta()
	m.Name, m.Type = bytes.Clone(key), keyspace.TypeList
	err := tx.Register(&m.Key)
	tx.TouchKey(&m.Key) // pops wait only while there is no list
	return m, err
}

// each calls f for the elements from left to right; see access.walk.
func (m *meta) each(tx *keyspace.Tx, f func(e *element) (bool, error)) error {
	return newAccess(tx, m).walk(m.ends[Left], Right, f)
}

func (m *meta) RecordCount() uint64          { return 1 + m.Length }
func (m *meta) NewChecker() keyspace.Checker { return &checker{m: m} }

func (m *meta) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	var key, record []byte
	return m.each(tx, func(e *element) (bool, error) {
		key, record = m.appendKey(key[:0], e.position), e.append(record[:0])
		return f(key, record)
	})
}

// FewRecords must read a list with gaps, so it limits the units for that. A few MiB then count as many records too.
func (m *meta) FewRecords(tx *keyspace.Tx) (keys [][]byte, err error) {
	switch {
	case m.Length == 0:
		return nil, nil
	case tx.TooManyToDelete(&m.Key):
		return nil, keyspace.ErrManyRecords
	}
	positions, err := access{tx, m, &limit{spent: tx.Spent + 4*keyspace.PointDeleteMax}}.outermost(Left, int64(m.Length))
	if errors.Is(err, errLimit) {
		return nil, keyspace.ErrManyRecords
	}
	for _, position := range positions {
		keys = append(keys, m.appendKey(nil, position))
	}
	return keys, keyspace.FirstError(err, tx.Step(len(keys)))
}

func (m *meta) Size(tx *keyspace.Tx, n int64) (uint64, error) {
	if n == 0 {
		return tx.Measure(m)
	}
	var t keyspace.Tally
	err := m.EachRecord(tx, func(key, value []byte) (bool, error) {
		t.Add(key, value)
		return t.Records < uint64(n), nil
	})
	return t.Of(m.Length), err
}

// Encoding follows Redis, which keeps a list as a listpack up to 8 KiB by default.
func (m *meta) Encoding(tx *keyspace.Tx) (string, error) {
	const listpackBytes, header, perElement = 8192, 7, 2
	size := header + perElement*m.Length
	err := m.each(tx, func(e *element) (bool, error) {
		size += uint64(len(e.value))
		return size <= listpackBytes, nil
	})
	if size > listpackBytes {
		return "quicklist", err
	}
	return "listpack", err
}

func (m *meta) Export(tx *keyspace.Tx, out *rdb.Key, walkErr *error) error {
	out.Elements = func(yield func([]byte) bool) {
		err := m.each(tx, func(e *element) (bool, error) {
			return yield(bytes.Clone(e.value)), nil
		})
		*walkErr = keyspace.FirstError(*walkErr, err)
	}
	return nil
}

func (m *meta) Dump(tx *keyspace.Tx) ([]byte, *resp.Value, error) {
	var elements [][]byte
	budget := tx.DumpBudget(m.Name)
	err := m.each(tx, func(e *element) (bool, error) {
		elements = append(elements, bytes.Clone(e.value))
		return true, budget.ListElement(len(e.value))
	})
	if err != nil {
		return nil, nil, err
	}
	return rdb.EncodeList(elements), nil, nil
}

// restore creates a list from a payload of RESTORE.
func restore(tx *keyspace.Tx, key []byte, v *rdb.Value, expireAtMS int64) error {
	m, err := create(tx, key)
	if err != nil {
		return err
	}
	for i, value := range v.List {
		if err := newAccess(tx, m).put(&element{position: int64(i), value: value, pushedMS: pushTime(tx)}); err != nil {
			return err
		}
	}
	m.Length, m.ends[Right] = uint64(len(v.List)), int64(len(v.List)-1)
	tx.TouchKey(&m.Key)
	return tx.SetDeadline(&m.Key, expireAtMS)
}

// checker follows the elements of a list for the consistency check, from left to right.
type checker struct {
	m           *meta
	count       uint64
	first, last element  // without their values
	bounds      int      // elements at the positions of meta.gapped
	table       gapTable // the gaps so far, if m has a table
	err         keyspace.Findings
}

// Add takes one record of an element: its key after the kind, and its value.
func (c *checker) Add(_ byte, rest, value []byte) error {
	if len(rest) != positionBytes {
		return fmt.Errorf("stream: an element of a list has %d bytes after the kind", len(rest))
	}
	e, err := decodeElement(positionOfKey(rest), value)
	e.value = nil
	gapped := c.m.gapped
	if c.count == 0 {
		c.first = e
	} else {
		c.err.That(c.last.neighbour(Right) == e.position && e.neighbour(Left) == c.last.position,
			"the elements at %d and %d note the gaps %d and %d", c.last.position, e.position, c.last.gaps[Right], e.gaps[Left])
		c.err.That(e.gaps[Left] == 0 || gapped[Left] <= c.last.position && e.position <= gapped[Right],
			"the gap before %d is outside of %v", e.position, gapped)
		if e.gaps[Left] > 0 && len(c.m.table) > 0 {
			c.table = append(c.table, [2]int64{c.last.position, e.position})
		}
	}
	if e.position == gapped[Left] || e.position == gapped[Right] {
		c.bounds++
	}
	c.count, c.last = c.count+1, e
	return err
}

func (c *checker) Finish() error {
	m, err := c.m, c.err
	err.That(m.Length > 0, "there are no elements")
	err.Count("elements", m.Length, c.count)
	ends, outer := [2]int64{c.first.position, c.last.position}, [2]int64{c.first.gaps[Left], c.last.gaps[Right]}
	err.That(m.ends == ends, "its ends are %v, not %v", ends, m.ends)
	err.That(m.outer == outer, "its outer gaps are %v, not %v", outer, m.outer)
	err.That(!m.hasGaps() || c.bounds == 2, "the bounds of its gaps, %v, are not elements", m.gapped)
	err.That(slices.Equal(m.table, c.table), "its gaps are %v, not %v", c.table, m.table)
	return err.First
}
