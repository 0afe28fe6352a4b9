package str

import (
	"bytes"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// BITFIELD key [GET type offset | SET type offset value | INCRBY type offset n | OVERFLOW rule …]: reads and changes
// integers of up to 64 bits within the string at key. Bit 0 is the highest bit of the first byte. The string grows with zeros.
var bitfield = keyspace.Command{
	Name: "bitfield", Arity: -2, Flags: command.Write | command.DenyOOM, Level: level.BitFields,
	Usage: "key operation:[GET get-block:(encoding offset:int) | write:([OVERFLOW overflow-block:(WRAP|SAT|FAIL)] " +
		"write-operation:(SET set-block:(encoding offset:int value:int) | INCRBY incrby-block:(encoding offset:int increment:int)))]...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update variable_flags"},
	Categories: []string{"write", "bitmap", "slow"},
	Since:      "3.2.0", Group: "bitmap",
	Summary:    "Reads and changes integers at positions of bits in a string.",
	Complexity: "O(N) for a string of N bytes, which is read and written as a whole.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseBitfield(argv, false)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runBitOps(tx, argv, false) },
}

// BITFIELD_RO key [GET type offset …]: BITFIELD without changes.
var bitfieldRO = keyspace.Command{
	Name: "bitfield_ro", Arity: -2, Flags: command.ReadOnly | command.Fast, Level: level.BitFields,
	Usage:      "key [GET get-block:(encoding offset:int)]...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "bitmap", "fast"},
	Since:      "6.0.0", Group: "bitmap",
	Summary:    "Reads integers at positions of bits in a string.",
	Complexity: "O(N) for a string of N bytes, which is read as a whole.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseBitfield(argv, true)
		return refusal
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runBitOps(tx, argv, true) },
}

// maxBitOffset is the last bit of a string in Redis. Bits beyond keyspace.MaxStringBytes can be read, as zeros, but not written.
const maxBitOffset = 1<<32 - 1

var (
	errBitType     = resp.Err("ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
	errBitOffset   = resp.Err("ERR bit offset is not an integer or out of range")
	errBitOverflow = resp.Err("ERR Invalid OVERFLOW type specified")
	errBitReadOnly = resp.Err("ERR BITFIELD_RO only supports the GET subcommand")
	errManyBitOps  = resp.Err(fmt.Sprintf("ERR the command has more than %d operations; send it in parts", keyspace.MaxElements))
)

type bitVerb byte

const (
	bitGet bitVerb = iota
	bitSet
	bitIncrBy
)

// overflowRule says what becomes of a result that its type cannot hold.
type overflowRule byte

const (
	overflowWrap overflowRule = iota // its low bits are kept
	overflowSat                      // it becomes the least or the greatest value
	overflowFail                     // the operation answers null, and changes nothing
)

// bitOp is one GET, SET or INCRBY of a BITFIELD.
type bitOp struct {
	verb          bitVerb
	overflow      overflowRule
	signed        bool
	width, offset int64 // in bits
	operand       int64
}

func parseBitfield(argv [][]byte, readOnly bool) (ops []bitOp, refusal *resp.Value) {
	overflow, writes := overflowWrap, false
	for args := argv[2:]; len(args) > 0; {
		op, n := bitOp{overflow: overflow}, 4
		switch {
		case len(args) >= 2 && command.IsWord(args[0], "OVERFLOW"):
			if overflow, refusal = parseOverflow(args[1]); refusal != nil {
				return nil, refusal
			}
			args = args[2:]
			continue
		case len(args) >= 3 && command.IsWord(args[0], "GET"):
			n = 3
		case len(args) >= 4 && command.IsWord(args[0], "SET"):
			op.verb, writes = bitSet, true
		case len(args) >= 4 && command.IsWord(args[0], "INCRBY"):
			op.verb, writes = bitIncrBy, true
		default:
			return nil, &command.ErrSyntax
		}
		if refusal := op.parse(args[1:n]); refusal != nil {
			return nil, refusal
		}
		if ops, args = append(ops, op), args[n:]; len(ops) > keyspace.MaxElements {
			return nil, &errManyBitOps
		}
	}
	if readOnly && writes {
		return nil, &errBitReadOnly
	}
	return ops, nil
}

func parseOverflow(arg []byte) (overflowRule, *resp.Value) {
	switch {
	case command.IsWord(arg, "WRAP"):
		return overflowWrap, nil
	case command.IsWord(arg, "SAT"):
		return overflowSat, nil
	case command.IsWord(arg, "FAIL"):
		return overflowFail, nil
	}
	return 0, &errBitOverflow
}

// parse reads the type, the offset and, if there is one, the operand. The offset #2 stands for twice the width.
func (op *bitOp) parse(args [][]byte) *resp.Value {
	digits, signed := bytes.CutPrefix(args[0], []byte("i"))
	typed := signed
	if !signed {
		digits, typed = bytes.CutPrefix(digits, []byte("u"))
	}
	width, ok := command.ParseInt(digits)
	if !typed || !ok || width < 1 || width > 64 || width == 64 && !signed {
		return &errBitType
	}
	digits, inWidths := bytes.CutPrefix(args[1], []byte("#"))
	unit := int64(1)
	if inWidths {
		unit = width
	}
	offset, ok := command.ParseInt(digits)
	if !ok || offset < 0 || offset > maxBitOffset/unit {
		return &errBitOffset
	}
	op.signed, op.width, op.offset = signed, width, offset*unit
	if len(args) > 2 {
		if op.operand, ok = command.ParseInt(args[2]); !ok {
			return &command.ErrNotInteger
		}
	}
	return nil
}

func runBitOps(tx *keyspace.Tx, argv [][]byte, readOnly bool) (resp.Value, error) {
	ops, refusal := parseBitfield(argv, readOnly)
	if refusal != nil {
		return *refusal, nil
	}
	old, k, refusal, err := lookup(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	size := int64(len(old.Str))
	for _, op := range ops {
		if op.verb != bitGet { // as in Redis, even if the operation fails
			size = max(size, (op.offset+op.width+7)/8)
		}
	}
	if size > int64(tx.MaxStringBytes()) {
		return keyspace.ErrStringTooLong, nil
	}
	value := make([]byte, size)
	copy(value, old.Str)
	out := make([]resp.Value, len(ops))
	for i := range ops {
		out[i] = ops[i].apply(value)
	}
	if bytes.Equal(value, old.Str) {
		return resp.Array(out...), nil
	}
	return resp.Array(out...), overwrite(tx, argv[1], k, value)
}

// apply runs op on value, which has all bits that op writes. SET answers the old integer, and INCRBY the new one.
func (op *bitOp) apply(value []byte) resp.Value {
	old := op.read(value)
	if op.verb == bitGet {
		return resp.Int(old)
	}
	n, ok := op.result(old)
	if !ok {
		return resp.Null()
	}
	for i := range op.width {
		at, shift := (op.offset+i)/8, 7-(op.offset+i)%8
		value[at] = value[at]&^(1<<shift) | byte(n>>(op.width-1-i)&1)<<shift
	}
	if op.verb == bitSet {
		return resp.Int(old)
	}
	return resp.Int(n)
}

// read returns the integer that op names. Bits beyond the end of value are zero.
func (op *bitOp) read(value []byte) int64 {
	n := int64(0)
	for bit := op.offset; bit < op.offset+op.width; bit++ {
		if n <<= 1; bit/8 < int64(len(value)) {
			n |= int64(value[bit/8] >> (7 - bit%8) & 1)
		}
	}
	return op.wrap(n)
}

// wrap returns the integer of op's type that has the low bits of n.
func (op *bitOp) wrap(n int64) int64 {
	spare := 64 - op.width
	if op.signed {
		return n << spare >> spare
	}
	return int64(uint64(n) << spare >> spare)
}

// result returns the integer that replaces old. ok is false if the operation fails.
func (op *bitOp) result(old int64) (n int64, ok bool) {
	if op.verb == bitSet {
		old = 0
	}
	n = old + op.operand
	up := op.operand > 0
	if op.operand == 0 || up == (n > old) && n == op.wrap(n) {
		return n, true
	}
	switch op.overflow {
	case overflowWrap:
		return op.wrap(n), true
	case overflowFail:
		return 0, false
	}
	switch {
	case op.signed && up:
		return math.MaxInt64 >> (64 - op.width), true
	case op.signed:
		return math.MinInt64 >> (64 - op.width), true
	case up || op.verb == bitSet: // Redis takes the operand of an unsigned SET as unsigned
		return op.wrap(-1), true
	}
	return 0, true
}
