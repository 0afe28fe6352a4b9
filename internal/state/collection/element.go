package collection

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/state/keyspace"
	"millrace/resp"
)

var (
	errElementTooLong = resp.Err(fmt.Sprintf("ERR a field of a hash or a member of a sorted set has at most %d bytes", maxElementBytes))
	errManyElements   = resp.Err(fmt.Sprintf("ERR the command names more than %d elements; send it in parts", keyspace.MaxElements))
	errWalkInRecord   = resp.Err(fmt.Sprintf("ERR the step would go over more than %d elements of hashes and sorted sets, or %d MiB of their keys; take fewer at a time, and read large ones without MULTI", keyspace.MaxElements, maxStepBytes>>20))
)

// checkNames is checkElements for a command whose words after the key are all names.
func checkNames(argv [][]byte) *resp.Value { return checkElements(argv[2:], 0, 1) }

// checkElements refuses words that name too many elements, or too long ones. words are
// those of a command behind its options; every step-th of them, from first on, is a field
// or a member.
func checkElements(words [][]byte, first, step int) *resp.Value {
	if len(words)/step > keyspace.MaxElements {
		return &errManyElements
	}
	for i := first; i < len(words); i += step {
		if len(words[i]) > maxElementBytes {
			return &errElementTooLong
		}
	}
	return nil
}

// elementCount returns the reply of HLEN, SCARD and ZCARD.
func elementCount(tx *keyspace.Tx, name []byte, t keyspace.Type) (resp.Value, error) {
	h, refusal, err := lookup(tx, name, t)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return resp.Int(0), nil
	}
	return resp.Int(int64(h.Length)), nil
}

// grew notes that an element of size bytes was added to h or set in it.
func (h *meta) grew(size int) {
	most := uint64(compactFields)
	if h.Type == keyspace.TypeZSet {
		most = compactMembers
	}
	if size > compactBytes || h.Length > most {
		h.Elements.Large = true
	}
}

// eachElement calls f for the elements of h from a hash on, in the order of their hashes,
// until f returns false or an error. name and record are valid during the call only. It
// does not count its elements as walked over.
func eachElement(tx *keyspace.Tx, h *meta, from uint64, f func(hash uint64, name, record []byte) (bool, error)) error {
	if h.Length == 0 || from > keyspace.HashMask {
		return nil
	}
	prefix := append(slices.Clip(h.Prefix), h.elementKind())
	n := len(prefix)
	return tx.Scan(appendElementHash(prefix[:n:n], from), keyspace.After(prefix), func(key, value []byte) (bool, error) {
		hash, name, ok := parseElementKey(key[n:])
		if !ok {
			return false, fmt.Errorf("stream: %s is no key of an element", keyspace.PrintKey(key, printElementKey))
		}
		if err := tx.StepRead(len(value)); err != nil {
			return false, err
		}
		return f(hash, name, value)
	})
}

// element is an element as it is stored: its name, and the record under its first key.
type element struct{ name, record []byte }

// inOrder calls f for all elements of h until f returns false or an error: in the order in
// which Redis keeps a listpack, or in that of their hashes if Redis would keep none. That
// order is of no significance in Redis either.
func inOrder(tx *keyspace.Tx, h *meta, f func(name, record []byte) (bool, error)) (refusal *resp.Value, err error) {
	if h.Elements.Large {
		err = eachElement(tx, h, 0, func(_ uint64, name, record []byte) (bool, error) {
			if !tx.Walk() {
				refusal = &errWalkInRecord
				return false, nil
			}
			return f(name, record)
		})
		return refusal, err
	}
	var all []element
	err = eachElement(tx, h, 0, func(_ uint64, name, record []byte) (bool, error) {
		if !tx.Walk() {
			refusal = &errWalkInRecord
			return false, nil
		}
		all = append(all, element{bytes.Clone(name), bytes.Clone(record)})
		return true, nil
	})
	if err != nil || refusal != nil {
		return refusal, err
	}
	switch h.Type {
	case keyspace.TypeZSet:
		err = sortMembers(all)
	case keyspace.TypeSet:
		err = sortSet(h, all)
	default:
		err = sortFields(all)
	}
	for _, e := range all {
		more := false
		if err == nil {
			more, err = f(e.name, e.record)
		}
		if err != nil || !more {
			break
		}
	}
	return nil, err
}

// lookahead holds the records of the elements that a command names. A command with many
// names would otherwise search the space from the top for each of them; one iterator in the
// order of the keys finds them in a third of the time.
//
// It maps the name of an element to its record, or to nil if there is none.
type lookahead map[string][]byte

const (
	// lookaheadMin is the number of names from which on a lookahead pays.
	lookaheadMin = 16
	// maxLookBytes bounds the records that a command looks up: it names a field in a few
	// bytes, and the value may have megabytes.
	maxLookBytes = 64 << 20
)

var errLookBytes = resp.Err("ERR the fields that the command names hold more than 64 MiB; name fewer at a time")

// lookAhead reads the records of elements of h that a command is going to ask for: every
// step-th of words, from the first on. The caller ends it with endLookahead.
func lookAhead(tx *keyspace.Tx, h *meta, words [][]byte, step int) (*resp.Value, error) {
	if h == nil || h.Length == 0 || len(words) < lookaheadMin*step {
		return nil, nil
	}
	keys := make([][]byte, 0, len(words)/step)
	for i := 0; i < len(words); i += step {
		keys = append(keys, bytes.Clone(elementKey(tx, h, words[i])))
	}
	slices.SortFunc(keys, bytes.Compare)
	lo := append(slices.Clip(h.Prefix), h.elementKind())
	it, err := tx.KV.Iter(lo, keyspace.After(lo))
	if err != nil {
		return nil, fmt.Errorf("look up elements of %q: %w", h.Name, err)
	}
	size, most := 0, maxLookBytes
	if tx.Batch == nil {
		most = tx.Room(most) // the reply would be too large as well
	}
	records := make(map[string][]byte, len(keys))
	for _, key := range keys {
		var record []byte
		if it.SeekGE(key) && bytes.Equal(it.Key(), key) {
			record = bytes.Clone(it.Value())
		}
		if size += len(record); size > most {
			if tx.Batch != nil {
				return &errLookBytes, keyspace.FirstError(tx.StepUnanswered(size/keyspace.ReadUnit), it.Close())
			}
			refusal, err := tx.TooLarge(&errLookBytes)
			return refusal, keyspace.FirstError(err, it.Close())
		}
		records[string(key[len(lo)+elementHashLen:])] = record
	}
	if err := keyspace.FirstError(it.Error(), it.Close()); err != nil {
		return nil, fmt.Errorf("look up elements of %q: %w", h.Name, err)
	}
	h.ahead = records
	return nil, nil
}

// endLookahead drops the records that lookAhead has read. h may be nil.
func (h *meta) endLookahead() {
	if h != nil {
		h.ahead = nil
	}
}

// elementRecord returns the record of an element of h, and whether it is there.
func elementRecord(tx *keyspace.Tx, h *meta, name []byte) (record []byte, ok bool, err error) {
	if record, known := h.ahead[string(name)]; known {
		return record, record != nil, nil
	}
	return tx.KV.Get(elementKey(tx, h, name))
}

// putElement writes the record of an element of h.
func putElement(tx *keyspace.Tx, h *meta, name, record []byte) error {
	if h.ahead != nil {
		h.ahead[string(name)] = bytes.Clone(record)
	}
	return tx.Batch.Set(elementKey(tx, h, name), record)
}

// deleteElement deletes the record of an element of h.
func deleteElement(tx *keyspace.Tx, h *meta, name []byte) error {
	if h.ahead != nil {
		h.ahead[string(name)] = nil
	}
	return tx.Batch.Delete(elementKey(tx, h, name))
}
