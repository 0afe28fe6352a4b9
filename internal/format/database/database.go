// Package database maps the numbered databases of Redis onto one key space.
//
// Database 0 is the key space itself, with all its slots. The key k of database 3 is stored under the name
// {millrace-db-3}k. The hash tag puts a whole database into one slot, so its transactions, scripts and pops may
// combine any keys. Snapshots, splits and backups see ordinary names.
//
// The router adds the prefix, and sends each command in an envelope with the number. The state machine needs
// the number to leave the prefix out of replies, and to limit commands such as SCAN to the database.
package database

import (
	"bytes"
	"slices"
	"strconv"

	"millrace/internal/kv"
	"millrace/internal/protocol/command"
)

// Count is the number of databases, with database 0.
const Count = 16

// Number is the number of a database, below Count.
type Number uint8

// PrefixStart is the part that all prefixes have in common.
const PrefixStart = "{millrace-db-"

// known has the prefix, the slot and the word in the envelope of each database. The entry of database 0 is empty.
var known = func() (all [Count]struct {
	prefix, word []byte
	slot         uint16
},
) {
	for n := 1; n < Count; n++ {
		d, word := &all[n], strconv.Itoa(n)
		d.prefix, d.word = []byte(PrefixStart+word+"}"), []byte(word)
		d.slot = kv.Slot(d.prefix)
	}
	return all
}()

// Slot returns the slot of a numbered database. No two of them share a section of slots.
func (n Number) Slot() uint16 { return known[n].slot }

// Key returns the name under which the key of a client is stored.
func (n Number) Key(name []byte) []byte {
	if n == 0 {
		return name
	}
	return slices.Concat(known[n].prefix, name)
}

// PrefixLen returns the number of bytes that Key puts before a name.
func (n Number) PrefixLen() int { return len(known[n].prefix) }

// Name is the inverse of Key. It returns a key of another database as it is. The result shares the memory of key.
func (n Number) Name(key []byte) []byte {
	if n == 0 {
		return key
	}
	return bytes.TrimPrefix(key, known[n].prefix)
}

// Text returns the text of an error without the prefix of the keys in it.
func (n Number) Text(text []byte) []byte {
	if n == 0 || !bytes.Contains(text, known[n].prefix) {
		return text
	}
	return bytes.ReplaceAll(text, known[n].prefix, nil)
}

// Of returns the database that a stored name belongs to.
func Of(key []byte) Number {
	if !bytes.HasPrefix(key, []byte(PrefixStart)) {
		return 0
	}
	for n := Number(1); n < Count; n++ {
		if bytes.HasPrefix(key, known[n].prefix) {
			return n
		}
	}
	return 0
}

// IsStoredName reports whether key has the prefix of a numbered database.
func IsStoredName(key []byte) bool { return Of(key) != 0 }

// Qualify returns the arguments of a command with the prefix on each key. It does not change argv.
func (n Number) Qualify(c *command.Command, argv [][]byte) [][]byte {
	if n == 0 {
		return argv
	}
	keys := c.KeyIndexes(argv)
	if len(keys) == 0 {
		return argv
	}
	out := slices.Clone(argv)
	for _, at := range keys {
		out[at] = n.Key(argv[at])
	}
	return out
}

// The envelope of a command in a numbered database is two more words. Commands of database 0 have none.
//
//	_DB 3 LPUSH {millrace-db-3}jobs j1
const (
	envelopeWord  = "_DB"
	envelopeWords = 2
)

var envelopeName = []byte(envelopeWord)

// Wrap returns a command, whose keys have their prefix, in an envelope.
func (n Number) Wrap(argv [][]byte) [][]byte {
	if n == 0 {
		return argv
	}
	return append(append(make([][]byte, 0, envelopeWords+len(argv)), envelopeName, known[n].word), argv...)
}

// Unwrap returns the command in an envelope, and its database. Without a valid envelope it returns argv and 0.
func Unwrap(argv [][]byte) ([][]byte, Number) {
	if len(argv) <= envelopeWords || string(argv[0]) != envelopeWord {
		return argv, 0
	}
	for n := Number(1); n < Count; n++ {
		if bytes.Equal(argv[1], known[n].word) {
			return argv[envelopeWords:], n
		}
	}
	return argv, 0
}
