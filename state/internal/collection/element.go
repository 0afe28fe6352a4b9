package collection

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/keyspace"
	"millrace/resp"
)

const textManyElements = "ERR the command names more than %d elements; send it in parts"

// maxStepBytes bounds the members that one command removes below level.LargeMembers.
const maxStepBytes = 16 << 20

// stepBytes bounds the members that one step of the removal of a range takes, with their keys. It has room for the longest member.
func stepBytes(tx *keyspace.Tx) int {
	if tx.Level < level.LargeMembers {
		return maxStepBytes
	}
	return limit.CommandBytes
}

// popBounds returns how many members a single ZPOPMIN or SPOP may take, and how many bytes. From level.LargeMembers on, that
// is at least as much as LPOP takes.
func popBounds(tx *keyspace.Tx) (members, size int) {
	if tx.Level < level.LargeMembers {
		return keyspace.MaxElements, maxStepBytes
	}
	return keyspace.MaxNamed, keyspace.MaxLargeCost * keyspace.ReplyUnit
}

// widenWalk lets a pop walk over as many members as popBounds allows, until the result is called.
func widenWalk(tx *keyspace.Tx) (restore func()) {
	members, _ := popBounds(tx)
	more := members - keyspace.MaxElements
	tx.Walked -= more
	return func() { tx.Walked += more }
}

// manyPopped refuses a pop of more members than popBounds allows.
func manyPopped(tx *keyspace.Tx, name string, m *meta) *resp.Value {
	members, _ := popBounds(tx)
	return new(resp.Err(fmt.Sprintf("ERR %s takes at most %d %s at a time", name, members, elementsOf[m.Type])))
}

var (
	errElementTooLong = resp.Err(fmt.Sprintf("ERR a field of a hash or a member of a sorted set has at most %d bytes", maxInlineBytes))
	errManyElements   = resp.Err(fmt.Sprintf(textManyElements, keyspace.MaxNamed))
	errManyAtLevel3   = resp.Err(fmt.Sprintf(textManyElements, keyspace.MaxElements))
	errStepAtLevel3   = resp.Err(fmt.Sprintf("ERR the step would go over more than %d elements of hashes and sorted sets, or %d MiB of their keys; take fewer at a time, and read large ones without MULTI", keyspace.MaxElements, maxStepBytes>>20))
)

// elementsOf names the elements of each type in a refusal.
var elementsOf = map[keyspace.Type]string{
	keyspace.TypeHash: "fields of a hash", keyspace.TypeSet: "members of a set", keyspace.TypeZSet: "members of a sorted set",
}

// longWalk refuses a command that would walk over more elements of m than a record allows.
func longWalk(tx *keyspace.Tx, m *meta) *resp.Value {
	text := fmt.Sprintf("ERR the command would go over more than %d %s; take fewer at a time, or read without MULTI", keyspace.MaxElements, elementsOf[m.Type])
	return tx.Reworded(new(resp.Err(text)), &errStepAtLevel3)
}

// largeRemoval refuses a command that would remove more than so many bytes of m.
func largeRemoval(tx *keyspace.Tx, m *meta, mostBytes int) *resp.Value {
	text := fmt.Sprintf("ERR the command would remove more than %d MiB of %s; take fewer at a time", mostBytes>>20, elementsOf[m.Type])
	return tx.Reworded(new(resp.Err(text)), &errStepAtLevel3)
}

// checkNames is checkElements for a command whose arguments after the key are all names.
func checkNames(featureLevel uint8, argv [][]byte) *resp.Value {
	return checkElements(featureLevel, argv[2:], 0, 1)
}

// checkElements refuses arguments that name too many elements, or too long ones. args
// follow the options of a command; every step-th of them, from first on, is a field
// or a member.
func checkElements(featureLevel uint8, args [][]byte, first, step int) *resp.Value {
	if len(args)/step > keyspace.MaxNamed {
		return &errManyElements
	}
	for i := first; i < len(args); i += step {
		if refusal := checkName(featureLevel, args[i]); refusal != nil {
			return refusal
		}
	}
	return nil
}

// checkName refuses a field or a member that is too long.
func checkName(featureLevel uint8, name []byte) *resp.Value {
	switch {
	case featureLevel < level.LargeMembers && isLong(name):
		return &errElementTooLong
	case len(name) > keyspace.MaxStringBytes:
		return &keyspace.ErrStringTooLong
	}
	return nil
}

// runFunc is the type of keyspace.Command.Run.
type runFunc = func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error)

// An answerFunc returns the reply about one element of m. m is nil if the key is missing.
type answerFunc func(tx *keyspace.Tx, m *meta, name []byte) (resp.Value, error)

// aboutOne returns the body of a read that names one element, such as HGET.
func aboutOne(t keyspace.Type, answer answerFunc) runFunc {
	return func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		m, refusal, err := lookup(tx, argv[1], t)
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		return answer(tx, m, argv[2])
	}
}

// aboutEach returns the body of a read that names several elements, such as HMGET.
func aboutEach(t keyspace.Type, answer answerFunc) runFunc {
	return func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		m, refusal, err := lookupNamed(tx, argv, t)
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		defer m.endLookahead()
		return answerEach(tx, m, argv[2:], answer)
	}
}

// answerEach returns an array with the answer about each of the named elements of m.
func answerEach(tx *keyspace.Tx, m *meta, names [][]byte, answer answerFunc) (resp.Value, error) {
	r := tx.NewArrayReply()
	for _, name := range names {
		v, err := answer(tx, m, name)
		if err != nil {
			return resp.Value{}, err
		}
		if !r.Add(v) {
			return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
		}
	}
	return resp.Array(r.Out...), nil
}

// removeNamed runs HDEL, SREM and ZREM. drop removes one element from m, which may be nil, and reports whether it was there.
func removeNamed(tx *keyspace.Tx, argv [][]byte, t keyspace.Type, drop func(m *meta, name []byte) (bool, error)) (resp.Value, error) {
	m, refusal, err := lookupNamed(tx, argv, t)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer m.endLookahead()
	n := int64(0)
	for _, name := range argv[2:] {
		there, err := drop(m, name)
		if err != nil {
			return resp.Value{}, err
		}
		if there {
			n++
		}
	}
	if n > 0 {
		err = removed(tx, m)
	}
	return resp.Int(n), err
}

// removed ends a command that has removed elements of m. It counts the modification, and removes m if nothing is left.
func removed(tx *keyspace.Tx, m *meta) error {
	tx.Modify(&m.Key)
	if m.Length == 0 {
		return tx.Remove(&m.Key)
	}
	return tighten(tx, m)
}

// lookupNamed is lookupAhead for a command whose arguments after the key are all names of elements. It checks them first.
func lookupNamed(tx *keyspace.Tx, argv [][]byte, t keyspace.Type) (*meta, *resp.Value, error) {
	check := checkNames
	if t == keyspace.TypeSet {
		check = checkSetMembers
	}
	featureLevel := tx.Level
	if tx.Batch == nil { // a read changes nothing, and its level may lag behind that of the cluster
		featureLevel = level.LargeMembers
	}
	if refusal := check(featureLevel, argv); refusal != nil {
		return nil, refusal, nil
	}
	return lookupAhead(tx, argv[1], t, argv[2:], 1)
}

// elementCount returns the reply of HLEN, SCARD and ZCARD.
func elementCount(tx *keyspace.Tx, key []byte, t keyspace.Type) (resp.Value, error) {
	m, refusal, err := lookup(tx, key, t)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil:
		return resp.Int(0), nil
	}
	return resp.Int(int64(m.Length)), nil
}

// grew notes that an element of size bytes was added to m or set in it.
func (m *meta) grew(size int) {
	most := uint64(compactFields)
	if m.Type == keyspace.TypeZSet {
		most = compactMembers
	}
	if size > compactBytes || m.Length > most {
		m.large = true
	}
}

// eachElement calls f for the elements of m from a hash on, in the order of their hashes,
// until f returns false or an error. name and record are valid during the call only. It
// does not count its elements as walked over.
func eachElement(tx *keyspace.Tx, m *meta, from uint64, f func(hash uint64, name storedName, record []byte) (bool, error)) error {
	if m.Length == 0 || from > keyspace.HashMask {
		return nil
	}
	prefix := append(slices.Clip(m.Prefix), m.elementKind())
	n := len(prefix)
	return tx.Scan(appendElementHash(prefix[:n:n], from), keyspace.After(prefix), func(key, value []byte) (bool, error) {
		hash, name, ok := parseElementKey(key[n:])
		if !ok {
			return false, fmt.Errorf("stream: %s is no key of an element", keyspace.PrintKey(key, printKey))
		}
		if err := tx.StepRead(len(value)); err != nil {
			return false, err
		}
		if !hasLongName(value) {
			return f(hash, storedName{inline: name}, value)
		}
		number, err := decodeNumber(m.elementKind(), value)
		if err != nil {
			return false, err
		}
		return f(hash, storedName{number: number}, value)
	})
}

// element is an element as it is stored: its name, and the record under its first key.
type element struct{ name, record []byte }

// inOrder calls f for all elements of m until f returns false or an error: in the order in
// which Redis keeps a listpack, or in that of their hashes if Redis would keep none. That
// order is of no significance in Redis either.
func inOrder(tx *keyspace.Tx, m *meta, f func(name, record []byte) (bool, error)) (refusal *resp.Value, err error) {
	var all []element
	err = eachElement(tx, m, 0, func(_ uint64, stored storedName, record []byte) (bool, error) {
		if !tx.Walk() {
			refusal = longWalk(tx, m)
			return false, nil
		}
		name, err := stored.load(tx, m)
		if err != nil {
			return false, err
		}
		if m.large {
			return f(name, record)
		}
		all = append(all, element{bytes.Clone(name), bytes.Clone(record)})
		return true, nil
	})
	if err != nil || refusal != nil || m.large {
		return refusal, err
	}
	switch m.Type {
	case keyspace.TypeZSet:
		err = sortMembers(all)
	case keyspace.TypeSet:
		err = sortSet(m, all)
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
// It maps the name of an element to its record, or to nil if there is none. It leaves out long names.
type lookahead map[string][]byte

const (
	// lookaheadMin is the number of names from which on a lookahead pays.
	lookaheadMin = 16
	// maxLookaheadBytes bounds the records that a command looks up: it names a field in a few
	// bytes, and the value may have megabytes.
	maxLookaheadBytes = 64 << 20
)

var errLookaheadBytes = resp.Err("ERR the fields that the command names hold more than 64 MiB; name fewer at a time")

// lookupAhead is lookup, and also reads the records that the command is going to ask for: those of every step-th of args,
// from the first on. Unless it refuses or fails, the caller must call endLookahead.
func lookupAhead(tx *keyspace.Tx, key []byte, t keyspace.Type, args [][]byte, step int) (*meta, *resp.Value, error) {
	if tx.Level < level.ManyElements && len(args)/step > keyspace.MaxElements {
		return nil, &errManyAtLevel3, nil
	}
	m, refusal, err := lookup(tx, key, t)
	if m != nil && m.Length > 0 && len(args) >= lookaheadMin*step {
		refusal, err = readAhead(tx, m, args, step)
	}
	return m, refusal, err
}

// readAhead fills m.ahead. It refuses records that take too much memory.
func readAhead(tx *keyspace.Tx, m *meta, args [][]byte, step int) (*resp.Value, error) {
	keys := make([][]byte, 0, len(args)/step)
	for i := 0; i < len(args); i += step {
		if !isLong(args[i]) {
			keys = append(keys, bytes.Clone(elementKey(tx, m, args[i])))
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	lo := append(slices.Clip(m.Prefix), m.elementKind())
	it, err := tx.KV.Iter(lo, keyspace.After(lo))
	if err != nil {
		return nil, fmt.Errorf("look up elements of %q: %w", m.Name, err)
	}
	size, most := 0, maxLookaheadBytes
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
				return &errLookaheadBytes, keyspace.FirstError(tx.StepUnanswered(size/keyspace.ReadUnit), it.Close())
			}
			refusal, err := tx.TooLargeFor(maxLookaheadBytes, &errLookaheadBytes)
			return refusal, keyspace.FirstError(err, it.Close())
		}
		records[string(key[len(lo)+elementHashLen:])] = record
	}
	if err := keyspace.FirstError(it.Error(), it.Close()); err != nil {
		return nil, fmt.Errorf("look up elements of %q: %w", m.Name, err)
	}
	m.ahead = records
	return nil, nil
}

// endLookahead drops the records that lookupAhead has read. m may be nil.
func (m *meta) endLookahead() {
	if m != nil {
		m.ahead = nil
	}
}

// elementRecord returns the record of an element of m, and whether it is there.
func elementRecord(tx *keyspace.Tx, m *meta, name []byte) (record []byte, ok bool, err error) {
	if record, known := m.ahead[string(name)]; known {
		return record, record != nil, nil
	}
	return tx.KV.Get(elementKey(tx, m, name))
}

// putElement writes the record of an element of m.
func putElement(tx *keyspace.Tx, m *meta, name, record []byte) error {
	if m.ahead != nil && !isLong(name) {
		m.ahead[string(name)] = bytes.Clone(record)
	}
	return tx.Batch.Set(elementKey(tx, m, name), record)
}

// writeField writes a field of the hash m, or a member of the set m. isNew says that m has not had it.
func writeField(tx *keyspace.Tx, m *meta, field []byte, seq uint64, value []byte, isNew bool) error {
	if isNew && isLong(field) {
		if err := putName(tx, m, seq, field); err != nil {
			return err
		}
	}
	tx.ValueBuf = appendField(tx.ValueBuf[:0], field, seq, value)
	return putElement(tx, m, field, tx.ValueBuf)
}

// deleteElement deletes the record of an element of m.
func deleteElement(tx *keyspace.Tx, m *meta, name []byte) error {
	if m.ahead != nil && !isLong(name) {
		m.ahead[string(name)] = nil
	}
	return tx.Batch.Delete(elementKey(tx, m, name))
}

// dropElement removes a field from the hash m, or a member from the set m. noun says which, for an error text.
// The element must exist, and the command must end with a call of removed.
func dropElement(tx *keyspace.Tx, m *meta, noun string, name []byte) error {
	m.Length--
	var err error
	if isLong(name) {
		var number uint64
		if number, err = longNumber(tx, m, name); err == nil {
			err = dropName(tx, m, number, name)
		}
	}
	if err := keyspace.FirstError(err, deleteElement(tx, m, name)); err != nil {
		return fmt.Errorf("delete the %s %.64q of %q: %w", noun, name, m.Name, err)
	}
	return nil
}
