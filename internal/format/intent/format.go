package intent

import (
	"encoding/binary"
	"errors"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/kv"
)

// ErrFormat says that bytes are not what this package has written.
var ErrFormat = errors.New("intent: the bytes cannot be decoded")

// The first byte of an intent.
const (
	formatPlain   = 1
	formatOrdered = 2 // it has Keys; from level.ConditionalIntents on
)

// Append appends the encoding of in, which is the same on disk and in calls.
//
//	+--------+------------+------------+---------+------------+------------------------------------+
//	| u8 = 1 | unattended | home, seq  | atMS    | tail, then | n uvarint, and n parts: slot u16,  |
//	|        | u8         | u16, u64   | uvarint | commands   | m uvarint, and m commands          |
//	+--------+------------+------------+---------+------------+------------------------------------+
//
// A command is the number of its words as a uvarint, and each word with its length. An intent with Keys begins with 2, and
// ends with its Keys in the form of a command, and then the IDs of After.
func (in *Intent) Append(b []byte) []byte {
	format := byte(formatPlain)
	if len(in.Keys) > 0 {
		format = formatOrdered
	}
	room := headRoom + roomFor(in.Tail, in.Then, in.Keys)
	for _, p := range in.Parts {
		room += roomFor(p.Cmds...)
	}
	b = wire.Grow(b, room)
	b = in.ID.Append(wire.AppendBool(append(b, format), in.Unattended))
	b = appendWords(appendWords(binary.AppendUvarint(b, uint64(in.AtMS)), in.Tail), in.Then)
	b = binary.AppendUvarint(b, uint64(len(in.Parts)))
	for _, p := range in.Parts {
		b = appendCommands(binary.BigEndian.AppendUint16(b, p.Slot), p.Cmds)
	}
	if format == formatOrdered {
		b = AppendIDs(appendWords(b, in.Keys), in.After)
	}
	return b
}

// Decode reads the result of [Intent.Append]. The words share memory with b.
func Decode(b []byte) (*Intent, error) {
	r := &wire.Reader{Rest: b}
	format := r.U8()
	r.Require(format == formatPlain || format == formatOrdered)
	in := &Intent{Unattended: r.Bool(), ID: readID(r), AtMS: int64(r.Uvarint()), Tail: readWords(r), Then: readWords(r)}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		in.Parts = append(in.Parts, Part{Slot: readSlot(r), Cmds: readCommands(r)})
	}
	if format == formatOrdered {
		in.Keys = readWords(r)
		in.After = readIDs(r)
		r.Require(len(in.Keys) > 0)
	}
	if !r.Done() {
		return nil, ErrFormat
	}
	return in, nil
}

// IsUnattended reports whether an encoded intent is Unattended, without decoding it.
func IsUnattended(b []byte) bool { return len(b) > 1 && b[1] == 1 }

// IsOrdered reports whether an encoded intent has Keys, without decoding it.
func IsOrdered(b []byte) bool { return len(b) > 0 && b[0] == formatOrdered }

// Append appends the ten bytes of id. Their order is that of the homes, and then of the numbers.
func (id ID) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(b, id.Home), id.Seq)
}

// AppendIDs appends a list of IDs.
func AppendIDs(b []byte, ids []ID) []byte {
	for _, id := range ids {
		b = id.Append(b)
	}
	return b
}

// DecodeIDs reads the result of [AppendIDs].
func DecodeIDs(b []byte) (ids []ID, err error) {
	r := &wire.Reader{Rest: b}
	if ids = readIDs(r); r.Bad {
		return nil, ErrFormat
	}
	return ids, nil
}

// DecodeID reads the result of [ID.Append].
func DecodeID(b []byte) (ID, error) {
	r := &wire.Reader{Rest: b}
	if id := readID(r); r.Done() {
		return id, nil
	}
	return ID{}, ErrFormat
}

// Delivery is one part on its way to its shard.
type Delivery struct {
	ID ID
	// Path tells the parts of an intent apart. It is never empty; see [Below].
	Path []byte
	Cmds [][][]byte
	Tail [][]byte
}

// Below returns the path of part i of an intent if path is nil. Otherwise it returns the path of the i-th
// part that takes commands which the part at path has passed on.
func Below(path []byte, i int) []byte {
	return binary.AppendUvarint(slices.Clip(path), uint64(i))
}

// maxPathBytes bounds a path, because it is part of a key.
const maxPathBytes = 128

// Append appends the ID, the path with its length, the tail and the commands.
func (d *Delivery) Append(b []byte) []byte {
	b = wire.Grow(b, headRoom+roomFor(d.Tail)+roomFor(d.Cmds...))
	return appendCommands(appendWords(wire.AppendBytes(d.ID.Append(b), d.Path), d.Tail), d.Cmds)
}

// DecodeDelivery reads the result of [Delivery.Append]. The words share memory with b.
func DecodeDelivery(b []byte) (*Delivery, error) {
	r := &wire.Reader{Rest: b}
	d := &Delivery{ID: readID(r), Path: r.Bytes(), Tail: readWords(r), Cmds: readCommands(r)}
	if !r.Done() || len(d.Path) == 0 || len(d.Path) > maxPathBytes {
		return nil, ErrFormat
	}
	return d, nil
}

func readID(r *wire.Reader) ID { return ID{Home: readSlot(r), Seq: r.U64()} }

// readIDs reads IDs up to the end.
func readIDs(r *wire.Reader) (ids []ID) {
	for len(r.Rest) > 0 && !r.Bad {
		ids = append(ids, readID(r))
	}
	return ids
}

func readSlot(r *wire.Reader) uint16 {
	slot := r.U16()
	r.Require(slot < kv.Slots)
	return slot
}

// headRoom is enough for the other fields of a usual intent or delivery.
const headRoom = 48

// roomFor estimates the encoded size of commands, so that their buffer need not grow word by word.
func roomFor(cmds ...[][]byte) (bytes int) {
	for _, argv := range cmds {
		for _, w := range argv {
			bytes += len(w) + 2
		}
	}
	return bytes
}

func appendWords(b []byte, argv [][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(argv)))
	for _, w := range argv {
		b = wire.AppendBytes(b, w)
	}
	return b
}

// trustedWords bounds the words that get room before they are read, because their number may be damaged.
const trustedWords = 32

func readWords(r *wire.Reader) (argv [][]byte) {
	n := r.Uvarint()
	argv = slices.Grow(argv, int(min(n, trustedWords)))
	for ; n > 0 && !r.Bad; n-- {
		argv = append(argv, r.Bytes())
	}
	return argv
}

func appendCommands(b []byte, cmds [][][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(cmds)))
	for _, argv := range cmds {
		b = appendWords(b, argv)
	}
	return b
}

func readCommands(r *wire.Reader) (cmds [][][]byte) {
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		argv := readWords(r)
		r.Require(len(argv) > 0)
		cmds = append(cmds, argv)
	}
	return cmds
}
