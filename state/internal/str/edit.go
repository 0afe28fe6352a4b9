package str

import (
	"math"
	"math/big"
	"strconv"

	"millrace/internal/base/cfloat"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// APPEND key value: adds value to the end of the string at key, or creates the string, and
// answers its new length. The whole string is written again.
var appendCmd = keyspace.Command{
	Name: "append", Arity: 3, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key value",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "string", "fast"},
	Since:      "2.0.0", Group: "string",
	Summary:    "Adds bytes to the end of a string, which is empty before the first call.",
	Complexity: "O(N) for a result of N bytes, which is written as a whole.",
	Work:       keyspace.ValueWork,
	Run:        runAppend,
}

func runAppend(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	old, k, refusal, err := lookup(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	n := len(old.Str) + len(argv[2])
	if n > tx.MaxStringBytes() {
		return keyspace.ErrStringTooLong, nil
	}
	value := append(append(make([]byte, 0, n), old.Str...), argv[2]...)
	return resp.Int(int64(n)), overwrite(tx, argv[1], k, value)
}

// SETRANGE key offset value: writes value over the bytes of a string from offset on, and
// answers the new length. Bytes that are missing before offset become zero.
var setrange = keyspace.Command{
	Name: "setrange", Arity: 4, Flags: command.Write | command.DenyOOM,
	Usage:      "key offset:int value",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "string", "slow"},
	Since:      "2.2.0", Group: "string",
	Summary:    "Puts bytes into a string from a position on, and fills any gap with zero bytes.",
	Complexity: "O(N) for a result of N bytes, which is written as a whole.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseOffset(argv)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run:  runSetRange,
}

var errOffset = resp.Err("ERR offset is out of range")

func parseOffset(argv [][]byte) (int64, *resp.Value) {
	n, ok := command.ParseInt(argv[2])
	switch {
	case !ok:
		return 0, &command.ErrNotInteger
	case n < 0:
		return 0, &errOffset
	}
	return n, nil
}

func runSetRange(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	offset, refusal := parseOffset(argv)
	if refusal != nil {
		return *refusal, nil
	}
	old, k, refusal, err := lookup(tx, argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case len(argv[3]) == 0:
		return resp.Int(int64(len(old.Str))), nil
	case offset > int64(tx.MaxStringBytes()-len(argv[3])):
		return keyspace.ErrStringTooLong, nil
	}
	value := make([]byte, max(int64(len(old.Str)), offset+int64(len(argv[3]))))
	copy(value, old.Str)
	copy(value[offset:], argv[3])
	return resp.Int(int64(len(value))), overwrite(tx, argv[1], k, value)
}

// INCR key: adds one to the number in the string at key and answers the sum. A missing string
// counts as 0.
var incr = counting(command.Command{
	Name: "incr", Usage: "key", Arity: 2,
	Summary: "Adds one to the number in a string, which is 0 before the first call.",
}, func([][]byte) (int64, *resp.Value) { return 1, nil })

// DECR key: subtracts one, otherwise like INCR.
var decr = counting(command.Command{
	Name: "decr", Usage: "key", Arity: 2,
	Summary: "Subtracts one from the number in a string, which is 0 before the first call.",
}, func([][]byte) (int64, *resp.Value) { return -1, nil })

// INCRBY key n: adds n, otherwise like INCR.
var incrby = counting(command.Command{
	Name: "incrby", Usage: "key increment:int", Arity: 3,
	Summary: "Adds an integer to the number in a string, which is 0 before the first call.",
}, keyspace.ParseIncrement)

// DECRBY key n: subtracts n, otherwise like INCR.
var decrby = counting(command.Command{
	Name: "decrby", Usage: "key decrement:int", Arity: 3,
	Summary: "Subtracts an integer from the number in a string, which is 0 before the first call.",
}, func(argv [][]byte) (int64, *resp.Value) {
	n, refusal := keyspace.ParseIncrement(argv)
	if n == math.MinInt64 {
		return 0, &errDecrOverflow // -n would overflow
	}
	return -n, refusal
})

var errDecrOverflow = resp.Err("ERR decrement would overflow")

// counting returns a command of the INCR family. c gives the parts of its description in
// which the commands differ; step returns the number to add.
func counting(c command.Command, step func(argv [][]byte) (int64, *resp.Value)) keyspace.Command {
	c.Flags = command.Write | command.DenyOOM | command.Fast
	c.Keys = command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"}
	c.Categories = []string{"write", "string", "fast"}
	c.Since, c.Group, c.Complexity = "1.0.0", "string", "O(1)"
	c.Check = func(argv [][]byte) *resp.Value {
		_, refusal := step(argv)
		return refusal
	}
	run := func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		n, refusal := step(argv)
		if refusal != nil {
			return *refusal, nil
		}
		return addTo(tx, argv[1], n)
	}
	return keyspace.Command{Command: c, Work: keyspace.ValueWork, Run: run}
}

// addTo adds n to the number in the string at key and answers the sum. The deadline stays.
func addTo(tx *keyspace.Tx, key []byte, n int64) (resp.Value, error) {
	old, k, refusal, err := lookup(tx, key)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	was := int64(0)
	if k != nil {
		var ok bool
		if was, ok = command.ParseInt(old.Str); !ok {
			return command.ErrNotInteger, nil
		}
	}
	sum := was + n
	if n > 0 && sum < was || n < 0 && sum > was {
		return keyspace.ErrIncrOverflow, nil
	}
	return resp.Int(sum), overwrite(tx, key, k, strconv.AppendInt(nil, sum, 10))
}

// INCRBYFLOAT key n: adds n to the decimal number that a string holds, 0 if there is none,
// and answers the sum as text. The numbers are those of HINCRBYFLOAT.
var incrbyfloat = keyspace.Command{
	Name: "incrbyfloat", Arity: 3, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key increment:double",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
	Categories: []string{"write", "string", "fast"},
	Since:      "2.6.0", Group: "string",
	Summary:    "Adds to the decimal number that a string holds.",
	Complexity: "O(1)",
	Work:       keyspace.ValueWork,
	Run:        runIncrByFloat,
}

// runIncrByFloat looks at the string before it reads the increment, as Redis does.
func runIncrByFloat(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	old, k, refusal, err := lookup(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	was := new(big.Float)
	if err := tx.StepLongDoubles(old.Str, argv[2]); err != nil {
		return resp.Value{}, err
	}
	if k != nil {
		ok := false
		if was, ok = cfloat.ParseLongDouble(old.Str); !ok {
			return keyspace.ErrNotFloat, nil
		}
	}
	n, ok := cfloat.ParseLongDouble(argv[2])
	if !ok {
		return keyspace.ErrNotFloat, nil
	}
	sum, ok := cfloat.AddLongDoubles(was, n)
	if !ok {
		return keyspace.ErrSumFloat, nil
	}
	text := cfloat.AppendLongDouble(nil, sum)
	return resp.Bulk(text), overwrite(tx, argv[1], k, text)
}
