package wire

import (
	"bytes"
	"strconv"
)

// Tokens reads the parts of a complete RESP2 reply, in order.
type Tokens struct {
	B   []byte // the rest of the reply
	Bad bool   // set once a part is not of the expected type; the parts after it are empty
}

// Array reads the head of an array and returns its length, or 0 for null.
func (t *Tokens) Array() int { return max(0, t.length('*')) }

// Bulk reads a bulk string.
func (t *Tokens) Bulk() []byte {
	n := t.length('$')
	if t.Bad || n < 0 || len(t.B) < n+2 {
		t.Bad = true
		return nil
	}
	s := t.B[:n]
	t.B = t.B[n+2:]
	return s
}

// length reads the first line of a value of a kind, and returns the number in it.
func (t *Tokens) length(kind byte) int {
	i := bytes.IndexByte(t.B, '\r')
	if t.Bad || i < 1 || t.B[0] != kind {
		t.Bad = true
		return 0
	}
	n, err := strconv.Atoi(string(t.B[1:i]))
	t.Bad = err != nil
	t.B = t.B[i+2:]
	return n
}
