package str

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]: deletes key if the
// condition holds for the string there, and answers how many keys it deleted. So the owner of
// a lock can release it, but only as long as the lock has the owner's value.
var delex = keyspace.Command{
	Command: command.Command{
		Name: "delex", Arity: -2, Flags: command.Write | command.Fast,
		Usage:      "key condition:[IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest:int | IFDNE ifdne-digest:int]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete variable_flags"},
		Categories: []string{"write", "string", "fast"},
		Since:      "8.4.0", Group: "string",
		Summary:    "Deletes a key if its string has, or has not, a certain value or digest.",
		Complexity: "O(N) for a string of N bytes.",
		Check:      checkDelex,
	},
	Work:     keyspace.ValueWork,
	Destroys: func(argv [][]byte, _ int) bool { return len(argv) == 2 }, // a condition needs a string
	Run:      runDelex,
}

var (
	errDelexArity = resp.Err("ERR wrong number of arguments for 'delex' command")
	errDelexType  = resp.Err("ERR Key should be of string type if conditions are specified")
	errDelexWord  = resp.Err("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
)

func checkDelex(argv [][]byte) *resp.Value {
	if len(argv) != 2 && len(argv) != 4 {
		return &errDelexArity
	}
	return nil
}

// runDelex looks at the key before it reads the condition, as Redis does.
func runDelex(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkDelex(argv); refusal != nil {
		return *refusal, nil
	}
	h, err := tx.Key(argv[1])
	if err != nil || h == nil {
		return resp.Int(0), err
	}
	if len(argv) == 2 {
		return resp.Int(1), tx.Remove(h)
	}
	if h.Type != keyspace.TypeString {
		return errDelexType, nil
	}
	var m stringMatch
	if !m.option(argv, 2) {
		return errDelexWord, nil
	}
	value, err := stringValue(tx, h)
	if err != nil {
		return resp.Value{}, err
	}
	ok, refusal := m.holds(value)
	switch {
	case refusal != nil:
		return *refusal, nil
	case !ok:
		return resp.Int(0), nil
	}
	return resp.Int(1), tx.Remove(h)
}

// DIGEST key: answers the digest of a string, which SET and DELEX compare with IFDEQ and
// IFDNE. A client can so change a large string under a condition without sending it back.
var digest = keyspace.Command{
	Command: command.Command{
		Name: "digest", Arity: 2, Flags: command.ReadOnly | command.Fast,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "string", "fast"},
		Since:      "8.4.0", Group: "string",
		Summary:    "Answers the XXH3 digest of a string, in hexadecimal.",
		Complexity: "O(N) for a string of N bytes.",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		v, h, refusal, err := bulkAt(tx, argv[1])
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		if h == nil {
			return v, nil
		}
		return resp.BulkString(digestOf(v.Str)), nil
	},
}

// stringMatch is a condition on the value of a string, which SET and DELEX can have.
type stringMatch struct {
	word string // IFEQ, IFNE, IFDEQ or IFDNE; empty when there is no condition
	arg  []byte // a value, or the digest of one
}

var matchWords = []string{"IFEQ", "IFNE", "IFDEQ", "IFDNE"}

// digestLen is the length of a digest, which is 64 bits in hexadecimal.
const digestLen = 16

// digestOf returns the digest of a value: its XXH3 of 64 bits, in lower case.
func digestOf(value []byte) string { return fmt.Sprintf("%0*x", digestLen, xxh3.Hash(value)) }

var errDigest = resp.Err(fmt.Sprintf("ERR must be exactly %d hexadecimal characters", digestLen))

// holds reports whether the condition holds for a value. A digest of the right length that
// is not hexadecimal is not refused, as in Redis; no value has it.
func (m *stringMatch) holds(value []byte) (ok bool, refusal *resp.Value) {
	switch m.word {
	case "":
		return true, nil
	case "IFEQ", "IFNE":
		return bytes.Equal(value, m.arg) == (m.word == "IFEQ"), nil
	}
	if len(m.arg) != digestLen {
		return false, &errDigest
	}
	return strings.EqualFold(digestOf(value), string(m.arg)) == (m.word == "IFDEQ"), nil
}

// missing reports whether the condition prevents SET from creating a missing name.
func (m *stringMatch) missing() bool { return m.word == "IFEQ" || m.word == "IFDEQ" }

// option reads the condition at argv[i] and reports whether it is one.
func (m *stringMatch) option(argv [][]byte, i int) bool {
	for _, w := range matchWords {
		if command.IsWord(argv[i], w) && i+1 < len(argv) && (m.word == "" || m.word == w) {
			*m = stringMatch{w, argv[i+1]} // the last one counts when the option is given twice
			return true
		}
	}
	return false
}
