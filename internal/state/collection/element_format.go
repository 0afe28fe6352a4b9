package collection

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"millrace/command"
	"millrace/internal/base/wire"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// Hashes, sets and sorted sets consist of elements: fields with values, members, or members with scores.
// An element has a key that names it; a member of a sorted set has a second one in the order of scores
// (zset_format.go). The rest of the first key is
//
//	 0      5      5+n
//	+------+------+
//	| hash | name |
//	| u40  | n B  |
//	+------+------+
//
// The hash comes first so that HSCAN, SSCAN and ZSCAN can walk in its order: a cursor is a hash,
// which stays valid while elements come and go. The head counts the elements. It also
// knows whether Redis would keep the collection as a listpack, because a client can see
// the difference: OBJECT ENCODING, the order of HGETALL, a HSCAN that answers all at once.

const (
	// maxElementBytes bounds a field and a member, in bytes: they are parts of keys.
	maxElementBytes = 1<<16 - 1
	// maxStepBytes bounds the keys that one command deletes, because a member may have 64 KiB.
	maxStepBytes = 16 << 20

	elementHashLen = 5

	// Redis keeps a collection as a listpack up to so many elements, each of so many bytes.
	// The bounds are Redis's defaults.
	compactFields  = 512
	compactMembers = 128
	compactBytes   = 64
)

var (
	errElementTooLong = resp.Err(fmt.Sprintf("ERR a field of a hash or a member of a sorted set has at most %d bytes", maxElementBytes))
	errManyElements   = resp.Err(fmt.Sprintf("ERR the command names more than %d elements; send it in parts", keyspace.MaxElements))
	errWalkInRecord   = resp.Err(fmt.Sprintf("ERR the step would go over more than %d elements of hashes and sorted sets, or %d MiB of their keys; take fewer at a time, and read large ones without MULTI", keyspace.MaxElements, maxStepBytes>>20))
)

// elementsHead is the part of a head that hashes, sets and sorted sets have beside Length, the
// number of elements, and Added, the number of those ever added.
//
//	+----------+--------------------------------------------------------+
//	| large u8 | of a sorted set: loose uvarint, least and greatest,    |
//	|          | each a length uvarint and its bytes                    |
//	|          | of a set: integers uvarint                             |
//	+----------+--------------------------------------------------------+
type elementsHead struct {
	// Large says that Redis would not keep the collection as a listpack. Like there, it
	// remains so when the collection shrinks.
	Large bool
	// Least and Greatest bound the keys in the order of scores: no member comes before
	// Least, nor after all keys that start with Greatest. Both are starts of such keys
	// (zset_format.go). Walks begin there, and so skip the tombstones of popped members.
	Least, Greatest []byte
	// Loose counts removals since both were exact; see keyspace.MaxLoose.
	Loose uint64
	// Integers counts the members that were added to a set while it was an intset (set_format.go).
	Integers uint64
}

func (e *elementsHead) append(b []byte, t keyspace.Type) []byte {
	large := byte(0)
	if e.Large {
		large = 1
	}
	b = append(b, large)
	if t == keyspace.TypeSet {
		b = binary.AppendUvarint(b, e.Integers)
	}
	if t == keyspace.TypeZSet {
		b = wire.AppendBytes(wire.AppendBytes(binary.AppendUvarint(b, e.Loose), e.Least), e.Greatest)
	}
	return b
}

func readElements(r *keyspace.Reader, t keyspace.Type) elementsHead {
	e := elementsHead{Large: r.U8() == 1}
	if t == keyspace.TypeSet {
		e.Integers = r.Uvarint()
	}
	if t == keyspace.TypeZSet {
		e.Loose, e.Least, e.Greatest = r.Uvarint(), bytes.Clone(r.Bytes()), bytes.Clone(r.Bytes())
	}
	return e
}

// elementKind returns the kind of the keys that name the elements of h.
func (h *meta) elementKind() byte {
	if h.Type == keyspace.TypeZSet {
		return kindMember
	}
	return kindField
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

// elementHash returns the hash of an element's name. Elements that share one are answered
// by one step of a scan, so nobody must be able to construct many of those.
func elementHash(name []byte) uint64 {
	sum := sha256.Sum256(name)
	return binary.BigEndian.Uint64(sum[:]) >> (64 - keyspace.HashBits)
}

func appendElementHash(dst []byte, hash uint64) []byte {
	return binary.BigEndian.AppendUint32(append(dst, byte(hash>>32)), uint32(hash))
}

// elementKey returns the key that names an element of h. It is valid until the next key is
// built.
func elementKey(tx *keyspace.Tx, h *meta, name []byte) []byte {
	b := append(append(tx.KeyBuf[:0], h.Prefix...), h.elementKind())
	tx.KeyBuf = append(appendElementHash(b, elementHash(name)), name...)
	return tx.KeyBuf
}

// parseElementKey returns the hash and the name in the rest of a key that names an element.
func parseElementKey(rest []byte) (hash uint64, name []byte, ok bool) {
	if len(rest) < elementHashLen {
		return 0, nil, false
	}
	return uint64(rest[0])<<32 | uint64(binary.BigEndian.Uint32(rest[1:])), rest[elementHashLen:], true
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

// scanElements runs HSCAN, SSCAN and ZSCAN. Redis answers a listpack as a whole; otherwise the
// scan is one in the order of hashes.
func scanElements(tx *keyspace.Tx, argv [][]byte, t keyspace.Type) (resp.Value, error) {
	if refusal := checkCursor(argv); refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := lookup(tx, argv[1], t)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if h == nil {
		return resp.Array(resp.BulkString("0"), resp.Array()), nil
	}
	a, refusal := parseElementScan(argv, t)
	if refusal != nil {
		return *refusal, nil
	}
	r := tx.NewArrayReply()
	next := uint64(0)
	if h.Elements.Large {
		next, refusal, err = scanStep(tx, h, &a, &r)
	} else {
		refusal, err = inOrder(tx, h, func(name, record []byte) (bool, error) { return true, scanned(&r, &a, h, name, record) })
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Array(resp.BulkString(strconv.FormatUint(next, 10)), resp.Array(r.Out...)), nil
}

// scanStep answers the elements of one step of a scan, and returns the cursor of the next
// step, 0 at the end.
func scanStep(tx *keyspace.Tx, h *meta, a *elementScan, r *keyspace.ArrayReply) (next uint64, refusal *resp.Value, err error) {
	looked, last := int64(0), uint64(0)
	err = eachElement(tx, h, uint64(a.From), func(hash uint64, name, record []byte) (bool, error) {
		// The elements of one hash are answered together: a cursor cannot tell them apart.
		if (looked >= a.Count || r.Size >= keyspace.MaxScanWork) && hash != last {
			next = hash
			return false, nil
		}
		if !tx.Walk() {
			refusal = &errWalkInRecord
			return false, nil
		}
		looked, last = looked+1, hash
		return true, scanned(r, a, h, name, record)
	})
	return next, refusal, err
}

// scanned adds an element to the reply of a scan, if it matches.
func scanned(r *keyspace.ArrayReply, a *elementScan, h *meta, name, record []byte) error {
	if a.Pattern != nil {
		ok, cost, err := r.Tx.Match(a.Pattern, name)
		r.Size += cost
		if err != nil || !ok {
			return err
		}
	}
	field := resp.Bulk(bytes.Clone(name))
	if h.Type != keyspace.TypeZSet {
		_, value, err := decodeField(record)
		if a.noValues || h.Type == keyspace.TypeSet {
			r.Add(field)
		} else {
			r.Add(field, resp.Bulk(bytes.Clone(value)))
		}
		return err
	}
	score, err := decodeScore(record)
	r.Add(field, resp.Bulk(scanScore(h, score)))
	return err
}

// elementScan holds the arguments of HSCAN, SSCAN or ZSCAN.
type elementScan struct {
	keyspace.ScanArgs
	noValues bool
}

// parseElementScan reads the words of HSCAN, SSCAN and ZSCAN.
func parseElementScan(argv [][]byte, t keyspace.Type) (a elementScan, refusal *resp.Value) {
	words := [][]byte{argv[0], argv[2]}
	// The first fault counts, and words has the options before the one at hand.
	fault := func(here *resp.Value) (elementScan, *resp.Value) {
		if _, earlier := keyspace.ParseScan(words); earlier != nil {
			return a, earlier
		}
		return a, here
	}
	for i := 3; i < len(argv); i++ {
		switch {
		case command.IsWord(argv[i], "NOVALUES") && t == keyspace.TypeHash:
			a.noValues = true
		case command.IsWord(argv[i], "NOVALUES"):
			return fault(&errNoValues)
		case command.IsWord(argv[i], "TYPE") || i+1 == len(argv):
			return fault(&command.ErrSyntax)
		default:
			words = append(words, argv[i], argv[i+1])
			i++
		}
	}
	a.ScanArgs, refusal = keyspace.ParseScan(words)
	return a, refusal
}

var errNoValues = resp.Err("ERR NOVALUES option can only be used in HSCAN")

// checkCursor refuses the cursor of HSCAN, SSCAN and ZSCAN if it is none; Redis looks at the
// options only once the key was found to hold the right type.
func checkCursor(argv [][]byte) *resp.Value {
	_, refusal := keyspace.ParseScan([][]byte{argv[0], argv[2]})
	return refusal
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

const (
	kindField  = 'h'
	kindMember = 'm'
	kindScore  = 's'
)
