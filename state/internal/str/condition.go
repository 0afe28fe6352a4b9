package str

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]: deletes key if the
// condition holds for the string there, and answers how many keys it deleted. So the owner of
// a lock can release it, but only as long as the lock has the owner's value.
var delex = keyspace.Command{
	Name: "delex", Arity: -2, Flags: command.Write | command.Fast,
	Usage:      "key condition:[IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest:int | IFDNE ifdne-digest:int]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete variable_flags"},
	Categories: []string{"write", "string", "fast"},
	Since:      "8.4.0", Group: "string",
	Summary:    "Deletes a key if its string has, or has not, a certain value or digest.",
	Complexity: "O(N) for a string of N bytes.",
	Check:      checkDelex,
	Work:       keyspace.ValueWork,
	Destroys:   func(argv [][]byte, _ int) bool { return len(argv) == 2 }, // a condition needs a string
	Run:        runDelex,
}

var (
	errDelexType      = resp.Err("ERR Key should be of string type if conditions are specified")
	errDelexCondition = resp.Err("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
)

func checkDelex(argv [][]byte) *resp.Value {
	if len(argv) != 2 && len(argv) != 4 {
		return command.WrongArity("delex")
	}
	return nil
}

// runDelex looks at the key before it reads the condition, as Redis does.
func runDelex(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkDelex(argv); refusal != nil {
		return *refusal, nil
	}
	k, err := tx.Key(argv[1])
	if err != nil || k == nil {
		return resp.Int(0), err
	}
	if len(argv) == 2 {
		return resp.Int(1), tx.Remove(k)
	}
	if k.Type != keyspace.TypeString {
		return errDelexType, nil
	}
	var c condition
	if !c.option(argv, 2) {
		return errDelexCondition, nil
	}
	value, err := readValue(tx, k)
	if err != nil {
		return resp.Value{}, err
	}
	ok, refusal := c.holds(value)
	switch {
	case refusal != nil:
		return *refusal, nil
	case !ok:
		return resp.Int(0), nil
	}
	return resp.Int(1), tx.Remove(k)
}

// DIGEST key: answers the digest of a string, which SET and DELEX compare with IFDEQ and
// IFDNE. A client can so change a large string under a condition without sending it back.
var digest = keyspace.Command{
	Name: "digest", Arity: 2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "string", "fast"},
	Since:      "8.4.0", Group: "string",
	Summary:    "Answers the XXH3 digest of a string, in hexadecimal.",
	Complexity: "O(N) for a string of N bytes.",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		v, k, refusal, err := lookup(tx, argv[1])
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		if k == nil {
			return v, nil
		}
		return resp.BulkString(digestOf(v.Str)), nil
	},
}

// condition is a condition on the value of a string, which SET and DELEX can have.
type condition struct {
	name string // IFEQ, IFNE, IFDEQ or IFDNE; empty when there is no condition
	arg  []byte // a value, or the digest of one
}

var conditionOptions = []string{"IFEQ", "IFNE", "IFDEQ", "IFDNE"}

// digestLen is the length of a digest, which is 64 bits in hexadecimal.
const digestLen = 16

// digestOf returns the digest of a value: its XXH3 of 64 bits, in lower case.
func digestOf(value []byte) string { return fmt.Sprintf("%0*x", digestLen, xxh3.Hash(value)) }

var errDigest = resp.Err(fmt.Sprintf("ERR must be exactly %d hexadecimal characters", digestLen))

// holds reports whether the condition holds for a value. A digest of the right length that
// is not hexadecimal is not refused, as in Redis; no value has it.
func (c *condition) holds(value []byte) (ok bool, refusal *resp.Value) {
	switch c.name {
	case "":
		return true, nil
	case "IFEQ", "IFNE":
		return bytes.Equal(value, c.arg) == (c.name == "IFEQ"), nil
	}
	if len(c.arg) != digestLen {
		return false, &errDigest
	}
	return strings.EqualFold(digestOf(value), string(c.arg)) == (c.name == "IFDEQ"), nil
}

// missing reports whether the condition prevents SET from creating a missing key.
func (c *condition) missing() bool { return c.name == "IFEQ" || c.name == "IFDEQ" }

// option reads the condition at argv[i] and reports whether it is one.
func (c *condition) option(argv [][]byte, i int) bool {
	for _, w := range conditionOptions {
		if command.IsWord(argv[i], w) && i+1 < len(argv) && (c.name == "" || c.name == w) {
			*c = condition{w, argv[i+1]} // the last one counts when the option is given twice
			return true
		}
	}
	return false
}
