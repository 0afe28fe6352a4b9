package collection

import (
	"bytes"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/base/cfloat"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// HSET key field value [field value …]: sets fields of the hash at key, which is made if there
// is none. It answers how many fields are new.
var hset = keyspace.Command{
	Name: "hset", Arity: -4, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key field_value:(field value)...",
	History:    []string{"4.0.0 Takes any number of fields with their values."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Sets fields of a hash, which is made if there is none.",
	Complexity: "O(N) for N fields.",
	CheckAt:    checkHSet,
	Work:       keyspace.ElementsWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		n, refusal, err := setFields(tx, argv)
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.Int(n), nil
	},
}

// HMSET key field value [field value …]: HSET, and answers OK.
var hmset = keyspace.Command{
	Name: "hmset", Arity: -4, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key field_value:(field value)...",
	Deprecated: "4.0.0 `HSET` with multiple field-value pairs",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Sets fields of a hash and answers OK.",
	Complexity: "O(N) for N fields.",
	CheckAt:    checkHSet,
	Work:       keyspace.ElementsWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		_, refusal, err := setFields(tx, argv)
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.OK, nil
	},
}

func checkHSet(featureLevel uint8, argv [][]byte) *resp.Value {
	if len(argv)%2 != 0 {
		return command.WrongArity(strings.ToLower(string(argv[0])))
	}
	return checkFields(featureLevel, argv)
}

// setFields runs HSET and HMSET, and returns how many fields are new.
func setFields(tx *keyspace.Tx, argv [][]byte) (added int64, refusal *resp.Value, err error) {
	if refusal := checkHSet(tx.Level, argv); refusal != nil {
		return 0, refusal, nil
	}
	m, refusal, err := lookupAhead(tx, argv[1], keyspace.TypeHash, argv[2:], 2)
	if err != nil || refusal != nil {
		return 0, refusal, err
	}
	defer m.endLookahead()
	if m, err = hashToModify(tx, argv[1]); err != nil {
		return 0, nil, err
	}
	if len(argv)-2 > 2*compactFields { // Redis decides so before it knows which of them are new
		m.large = true
	}
	for i := 2; i < len(argv); i += 2 {
		isNew, err := putField(tx, m, argv[i], argv[i+1])
		if err != nil {
			return 0, nil, err
		}
		if isNew {
			added++
		}
	}
	return added, nil, nil
}

// hashToModify returns the hash at key, or creates it, and counts a modification. The caller has checked the type of the key.
func hashToModify(tx *keyspace.Tx, key []byte) (*meta, error) {
	m, _, err := lookup(tx, key, keyspace.TypeHash)
	switch {
	case err != nil:
		return nil, err
	case m == nil:
		return create(tx, key, keyspace.TypeHash)
	}
	tx.Modify(&m.Key)
	return m, nil
}

// HSETNX key field value: sets a field of the hash at key if the field is not there, and answers
// whether it did.
var hsetnx = keyspace.Command{
	Name: "hsetnx", Arity: 4, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key field value",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Sets a field of a hash unless it is there.",
	Complexity: "O(1)",
	CheckAt:    checkFields,
	Work:       keyspace.ValueWork,
	Run:        runHSetNX,
}

func runHSetNX(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkFields(tx.Level, argv); refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if _, ok, err := fieldValue(tx, m, argv[2]); err != nil || ok {
		return resp.Int(0), err
	}
	if m, err = hashToModify(tx, argv[1]); err != nil {
		return resp.Value{}, err
	}
	_, err = putField(tx, m, argv[2], argv[3])
	return resp.Int(1), err
}

// HINCRBY key field n: adds n to the number in a field of the hash at key, 0 if there is none, and
// answers the sum.
var hincrby = keyspace.Command{
	Name: "hincrby", Arity: 4, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key field increment:int",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
	Categories: []string{"write", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Adds to the whole number in a field of a hash.",
	Complexity: "O(1)",
	CheckAt: func(featureLevel uint8, argv [][]byte) *resp.Value {
		_, refusal := parseHIncrBy(featureLevel, argv)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run:  runHIncrBy,
}

var errHashInteger = resp.Err("ERR hash value is not an integer")

func parseHIncrBy(featureLevel uint8, argv [][]byte) (n int64, refusal *resp.Value) {
	if n, refusal = keyspace.ParseIncrement(argv[1:]); refusal != nil {
		return 0, refusal
	}
	return n, checkElements(featureLevel, argv[2:3], 0, 1)
}

func runHIncrBy(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	n, refusal := parseHIncrBy(tx.Level, argv)
	if refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	value, ok, err := fieldValue(tx, m, argv[2])
	if err != nil {
		return resp.Value{}, err
	}
	was := int64(0)
	if ok {
		if was, ok = command.ParseInt(value); !ok {
			return errHashInteger, nil
		}
	}
	sum := was + n
	if n > 0 && sum < was || n < 0 && sum > was {
		return keyspace.ErrIncrOverflow, nil
	}
	if m, err = hashToModify(tx, argv[1]); err != nil {
		return resp.Value{}, err
	}
	_, err = putField(tx, m, argv[2], strconv.AppendInt(nil, sum, 10))
	return resp.Int(sum), err
}

// HINCRBYFLOAT key field n: adds n to the decimal number in a field of the hash at key, 0 if there
// is none, and answers the sum as text.
var hincrbyfloat = keyspace.Command{
	Name: "hincrbyfloat", Arity: 4, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key field increment:double",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
	Categories: []string{"write", "hash", "fast"},
	Since:      "2.6.0", Group: "hash",
	Summary:    "Adds to the decimal number in a field of a hash.",
	Complexity: "O(1)",
	CheckAt: func(featureLevel uint8, argv [][]byte) *resp.Value {
		_, refusal := parseIncrement(featureLevel, argv)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run:  runHIncrByFloat,
}

var (
	errInfinite  = resp.Err("ERR value is NaN or Infinity")
	errHashFloat = resp.Err("ERR hash value is not a float")
)

func parseIncrement(featureLevel uint8, argv [][]byte) (*big.Float, *resp.Value) {
	n, ok := cfloat.ParseLongDouble(argv[3])
	switch {
	case !ok:
		return nil, &keyspace.ErrNotFloat
	case n.IsInf():
		return nil, &errInfinite
	}
	return n, checkElements(featureLevel, argv[2:3], 0, 1)
}

func runHIncrByFloat(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	n, refusal := parseIncrement(tx.Level, argv)
	if refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	value, ok, err := fieldValue(tx, m, argv[2])
	if err = keyspace.FirstError(err, tx.StepLongDoubles(value, argv[3])); err != nil {
		return resp.Value{}, err
	}
	was := new(big.Float)
	if ok {
		if was, ok = cfloat.ParseLongDouble(value); !ok {
			return errHashFloat, nil
		}
	}
	sum, ok := cfloat.AddLongDoubles(was, n)
	if !ok {
		return keyspace.ErrSumFloat, nil
	}
	if m, err = hashToModify(tx, argv[1]); err != nil {
		return resp.Value{}, err
	}
	text := cfloat.AppendLongDouble(nil, sum)
	_, err = putField(tx, m, argv[2], text)
	return resp.Bulk(text), err
}

// HDEL key field [field …]: removes fields from the hash at key, and answers how many there were. An
// empty hash is removed.
var hdel = keyspace.Command{
	Name: "hdel", Arity: -3, Flags: command.Write | command.Fast,
	Usage:      "key field...",
	History:    []string{"2.4.0 Accepts multiple `field` arguments."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Removes fields from a hash.",
	Complexity: "O(N) for N fields.",
	CheckAt:    checkNames,
	Work:       keyspace.ElementsWork,
	Run:        runHDel,
}

func runHDel(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return removeNamed(tx, argv, keyspace.TypeHash, func(m *meta, field []byte) (bool, error) {
		_, ok, err := fieldValue(tx, m, field)
		if err != nil || !ok {
			return false, err
		}
		return true, dropElement(tx, m, "field", field)
	})
}

// HGET key field: the value of a field of the hash at key, null if there is none.
var hget = keyspace.Command{
	Name: "hget", Arity: 3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key field",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Answers the value of one field of a hash.",
	Complexity: "O(1)",
	Run:        aboutOne(keyspace.TypeHash, answerValue),
}

func answerValue(tx *keyspace.Tx, m *meta, field []byte) (resp.Value, error) {
	value, ok, err := fieldValue(tx, m, field)
	if err != nil || !ok {
		return resp.Null(), err
	}
	return resp.Bulk(value), nil
}

// HMGET key field [field …]: the values of fields of the hash at key, null for those that are not
// there.
var hmget = keyspace.Command{
	Name: "hmget", Arity: -3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key field...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Answers the values of several fields of a hash.",
	Complexity: "O(N) for N fields.",
	CheckAt:    checkNames,
	Run:        aboutEach(keyspace.TypeHash, answerValue),
}

// HEXISTS key field: whether the hash at key has a field.
var hexists = keyspace.Command{
	Name: "hexists", Arity: 3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key field",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Tells whether a hash has a field.",
	Complexity: "O(1)",
	Run:        aboutOne(keyspace.TypeHash, answerContains),
}

// HSTRLEN key field: the bytes of a field's value, 0 if there is none.
var hstrlen = keyspace.Command{
	Name: "hstrlen", Arity: 3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key field",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "hash", "fast"},
	Since:      "3.2.0", Group: "hash",
	Summary:    "Answers the length in bytes of a single hash field.",
	Complexity: "O(1)",
	Run:        aboutOne(keyspace.TypeHash, answerLength),
}

func answerLength(tx *keyspace.Tx, m *meta, field []byte) (resp.Value, error) {
	value, _, err := fieldValue(tx, m, field)
	return resp.Int(int64(len(value))), err
}

// HLEN key: the number of fields of the hash at key, 0 if there is none.
var hlen = keyspace.Command{
	Name: "hlen", Arity: 2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "hash", "fast"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Counts the fields of a hash.",
	Complexity: "O(1)",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return elementCount(tx, argv[1], keyspace.TypeHash)
	},
}

// HGETALL key: all fields of the hash at key with their values. A small hash has them in the order
// in which they were added.
var hgetall = keyspace.Command{
	Name: "hgetall", Arity: 2, Flags: command.ReadOnly,
	Usage:      "key",
	Tips:       []string{"nondeterministic_output_order"},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "hash", "slow"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Answers all fields of a hash with their values.",
	Complexity: "O(N) for N fields. Recently removed fields add to the time.",
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return allFields(tx, argv[1], true, true) },
}

// HKEYS key: all fields of the hash at key, in the order of HGETALL.
var hkeys = keyspace.Command{
	Name: "hkeys", Arity: 2, Flags: command.ReadOnly,
	Usage:      "key",
	Tips:       []string{"nondeterministic_output_order"},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "hash", "slow"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Answers the names of all fields of a hash.",
	Complexity: "O(N) for N fields.",
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return allFields(tx, argv[1], true, false) },
}

// HVALS key: the values of all fields of the hash at key, in the order of HGETALL.
var hvals = keyspace.Command{
	Name: "hvals", Arity: 2, Flags: command.ReadOnly,
	Usage:      "key",
	Tips:       []string{"nondeterministic_output_order"},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "hash", "slow"},
	Since:      "2.0.0", Group: "hash",
	Summary:    "Answers the values of all fields of a hash.",
	Complexity: "O(N) for N fields.",
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return allFields(tx, argv[1], false, true) },
}

// allFields returns the names or the values of all fields, or a map of both.
func allFields(tx *keyspace.Tx, key []byte, names, values bool) (resp.Value, error) {
	m, refusal, err := lookup(tx, key, keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	r := tx.NewArrayReply()
	fits := true
	if m != nil {
		refusal, err = inOrder(tx, m, func(field, record []byte) (bool, error) {
			_, value, err := decodeField(record)
			if names {
				fits = r.Add(resp.Bulk(bytes.Clone(field)))
			}
			if values {
				fits = r.Add(resp.Bulk(bytes.Clone(value)))
			}
			return fits, err
		})
	}
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case !fits:
		return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
	case names && values:
		return resp.Map(r.Out...), nil
	}
	return resp.Array(r.Out...), nil
}

// sortFields puts the fields of a hash into the order in which they were added.
func sortFields(all []element) (err error) {
	slices.SortFunc(all, func(a, b element) int {
		x, _, e := decodeField(a.record)
		y, _, f := decodeField(b.record)
		err = keyspace.FirstError(err, e, f)
		if x < y {
			return -1
		}
		return 1
	})
	return err
}

// fieldValue returns the value of a field of m, and whether it is there. m may be nil.
func fieldValue(tx *keyspace.Tx, m *meta, field []byte) (value []byte, ok bool, err error) {
	_, value, ok, err = readField(tx, m, field)
	return value, ok, err
}

func readField(tx *keyspace.Tx, m *meta, field []byte) (seq uint64, value []byte, ok bool, err error) {
	if !m.mayHave(field) {
		return 0, nil, false, nil
	}
	record, ok, err := elementRecord(tx, m, field)
	err = keyspace.FirstError(err, tx.StepRead(len(record)))
	if err == nil && ok {
		seq, value, err = decodeField(record)
	}
	if err != nil {
		return 0, nil, false, fmt.Errorf("read the field %.64q of %q: %w", field, m.Name, err)
	}
	return seq, value, ok, nil
}

// putField sets a field of m, and reports whether it was not there.
func putField(tx *keyspace.Tx, m *meta, field, value []byte) (added bool, err error) {
	seq, ok := uint64(0), false
	if m.Length > 0 {
		if seq, _, ok, err = readField(tx, m, field); err != nil {
			return false, err
		}
	}
	if !ok {
		m.added++
		m.Length++
		seq = m.added
	}
	m.grew(max(len(field), len(value)))
	tx.MarkDirty(&m.Key)
	if err := writeField(tx, m, field, seq, value, !ok); err != nil {
		return false, fmt.Errorf("put the field %.64q of %q: %w", field, m.Name, err)
	}
	return !ok, nil
}

// checkFields refuses pairs of fields and values that are too many or too large.
func checkFields(featureLevel uint8, argv [][]byte) *resp.Value {
	args := argv[2:]
	if refusal := checkElements(featureLevel, args, 0, 2); refusal != nil {
		return refusal
	}
	for i := 1; i < len(args); i += 2 {
		if len(args[i]) > keyspace.MaxStringBytes {
			return &keyspace.ErrStringTooLong
		}
	}
	return nil
}
