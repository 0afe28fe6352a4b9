package partition

import (
	"encoding/binary"

	"millrace/internal/format/database"
)

// A router sends a command for partitions in an envelope, which names the layout that the router believes in:
//
//	_PART stamp XADD {p7.41}orders * customer c24
//
// The command runs only if each of its keys is a partition of that layout. Otherwise the call is refused
// with a [Redirect]. An envelope is no second command, so that the entries of a record still share a block.
const envelopeWord = "_PART"

// AnyVersion in a Stamp accepts all versions of the stream. The parts of a transaction use it, because
// they must run although a SCALE has come between.
const AnyVersion = 0

// Stamp names a layout in an envelope, as two uvarints in one word.
type Stamp struct{ Number, Version uint64 }

// Stamp returns the stamp of l.
func (l *Layout) Stamp() Stamp { return Stamp{l.Number, l.Version} }

// EnvelopeWords is the number of words before the command in an envelope.
const EnvelopeWords = 2

var envelopeName = []byte(envelopeWord)

// Wrap returns a copy of argv in an envelope. The caller may replace words in the result.
func (s Stamp) Wrap(argv [][]byte) [][]byte {
	stamp := binary.AppendUvarint(binary.AppendUvarint(nil, s.Number), s.Version)
	return append(append(make([][]byte, 0, EnvelopeWords+len(argv)), envelopeName, stamp), argv...)
}

// Unwrap returns the command in an envelope, and its stamp. Without an envelope it returns argv, and ok is false.
func Unwrap(argv [][]byte) (inner [][]byte, s Stamp, ok bool) {
	if len(argv) <= EnvelopeWords || string(argv[0]) != envelopeWord {
		return argv, s, false
	}
	number, n := binary.Uvarint(argv[1])
	if n <= 0 {
		return argv, s, false
	}
	version, m := binary.Uvarint(argv[1][n:])
	if m <= 0 || n+m != len(argv[1]) {
		return argv, s, false
	}
	return argv[EnvelopeWords:], Stamp{number, version}, true
}

// Inner returns the command in the envelope of a layout or of a numbered database, or else argv.
func Inner(argv [][]byte) [][]byte {
	argv, _ = database.Unwrap(argv)
	inner, _, _ := Unwrap(argv)
	return inner
}

// For returns argv in an envelope, with the name of partition p in place of the word at index key.
func (l *Layout) For(p int, argv [][]byte, key int) [][]byte {
	out := l.Stamp().Wrap(argv)
	out[EnvelopeWords+key] = l.NameOf(p)
	return out
}
