package str

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"

	"millrace/command"
	"millrace/resp"
)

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
