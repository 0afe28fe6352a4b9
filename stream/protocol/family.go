package protocol

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// MaxCuts is the greatest number of SCALEs of a stream, because each at least doubles the partitions.
const MaxCuts = 8

// FamilyHead is the part of a head that links a root or a partition with others.
//
//	+----------------------------+-----------------+-------------------------+------------------------+
//	| n uvarint, and n short IDs | removed uvarint | source, with its length | stray: a short ID      |
//	+----------------------------+-----------------+-------------------------+------------------------+
//
// Stray is stored only if it is set, which needs level 4. Then familyHasStray is added to n. The same holds for Handed and Cleared,
// which follow it, and for the uvarints Telling (level 5) and Keyless (level 6). Freeing and Capped are only bits of n.
type FamilyHead struct {
	Cuts []streamid.ID // of a partition: one for each SCALE since it exists, the oldest first
	// Removed is the number of entries that had left the partition when partitions.WatchCuts last looked.
	Removed uint64
	// Source is the root that has last named this root as DEAD-LETTER, and empty if there is none; see partitions.DeadLetterSource.
	Source string
	// Stray is the last entry that the partition has added although a SCALE had moved its key: the dead letter of an old
	// entry, or such an entry again after XREPLAY with READD. 0-0: there was none.
	Stray streamid.ID
	// Handed is the greatest ticket of the handover that is under way, or 0-0; see partitions/handover.go.
	Handed  streamid.ID
	Cleared Clearance // see partitions/handover_order.go
	Telling uint64    // steps for its children that are under way
	Freeing bool      // a group may have held keys to free; see partitions.FreeReleased
	Capped  Capping   // see partitions/cap.go
	Keyless uint64    // entries without the field that the partition has added; see entries/append.go
}

const familyHasStray, familyHasHanded, familyHasClear, familyIsTelling, familyIsFreeing = 16, 32, 64, 128, 256

// familyCapped is the lower of the two bits of FamilyHead.Capped.
const familyCapped = 512

const familyHasKeyless = 2048

// Capping is the RefPolicy of the first cap that has removed an entry, plus one. Zero means that none has.
type Capping uint8

// Append appends the encoding of f.
func (f *FamilyHead) Append(b []byte) []byte {
	n := uint64(len(f.Cuts)) + uint64(f.Capped)*familyCapped
	if !f.Stray.IsZero() {
		n += familyHasStray
	}
	if !f.Handed.IsZero() {
		n += familyHasHanded
	}
	if f.Cleared != (Clearance{}) {
		n += familyHasClear
	}
	if f.Telling > 0 {
		n += familyIsTelling
	}
	if f.Freeing {
		n += familyIsFreeing
	}
	if f.Keyless > 0 {
		n += familyHasKeyless
	}
	b = binary.AppendUvarint(b, n)
	for _, cut := range f.Cuts {
		b = cut.AppendShort(b)
	}
	b = wire.AppendBytes(binary.AppendUvarint(b, f.Removed), f.Source)
	for _, id := range [...]streamid.ID{f.Stray, f.Handed} {
		if !id.IsZero() {
			b = id.AppendShort(b)
		}
	}
	if f.Cleared != (Clearance{}) {
		b = f.Cleared.append(b)
	}
	if f.Telling > 0 {
		b = binary.AppendUvarint(b, f.Telling)
	}
	if f.Keyless > 0 {
		b = binary.AppendUvarint(b, f.Keyless)
	}
	return b
}

// ReadFamily reads the bytes that FamilyHead.Append wrote.
func ReadFamily(r *keyspace.Reader) (f FamilyHead) {
	n := r.Uvarint()
	hasStray, hasHanded, hasClear := n&familyHasStray != 0, n&familyHasHanded != 0, n&familyHasClear != 0
	isTelling := n&familyIsTelling != 0
	hasKeyless := n&familyHasKeyless != 0
	f.Freeing, f.Capped = n&familyIsFreeing != 0, Capping(n/familyCapped%4)
	n &^= familyHasStray | familyHasHanded | familyHasClear | familyIsTelling | familyIsFreeing | 3*familyCapped | familyHasKeyless
	r.Require(n <= MaxCuts)
	for ; n > 0 && !r.Bad; n-- {
		f.Cuts = append(f.Cuts, ReadShortID(r))
	}
	f.Removed, f.Source = r.Uvarint(), string(r.Bytes())
	if hasStray {
		f.Stray = ReadShortID(r)
		r.Require(!f.Stray.IsZero())
	}
	if hasHanded {
		f.Handed = ReadShortID(r)
		r.Require(!f.Handed.IsZero())
	}
	if hasClear {
		f.Cleared = readClearance(r)
		r.Require(f.Cleared != Clearance{})
	}
	if isTelling {
		f.Telling = r.Uvarint()
		r.Require(f.Telling > 0)
	}
	if hasKeyless {
		f.Keyless = r.Uvarint()
		r.Require(f.Keyless > 0)
	}
	return f
}

// Print returns the fields of f that are set, each after a blank, for the printer of records.
func (f *FamilyHead) Print() (text string) {
	if len(f.Cuts) > 0 {
		text = fmt.Sprintf(" cuts=%v removed=%d", f.Cuts, f.Removed)
	}
	if f.Source != "" {
		text += fmt.Sprintf(" source=%q", f.Source)
	}
	if !f.Stray.IsZero() {
		text += fmt.Sprintf(" stray=%v", f.Stray)
	}
	if !f.Handed.IsZero() {
		text += fmt.Sprintf(" handed=@%v", f.Handed)
	}
	if f.Keyless > 0 {
		text += fmt.Sprintf(" keyless=%d", f.Keyless)
	}
	if c := f.Cleared; c != (Clearance{}) {
		text += fmt.Sprintf(" cleared=[upTo=@%v sinceMS=%d asking=%t]", c.UpTo, c.SinceMS, c.Asking)
	}
	if f.Telling > 0 || f.Freeing {
		text += fmt.Sprintf(" telling=%d freeing=%t", f.Telling, f.Freeing)
	}
	if f.Capped != 0 {
		text += fmt.Sprintf(" capped=%d", f.Capped)
	}
	return text
}

// Clearance is what a partition knows about the delayed entries of its ancestors.
//
//	+----------------+-----------------+-----------+
//	| upTo: short ID | sinceMS uvarint | asking u8 |
//	+----------------+-----------------+-----------+
type Clearance struct {
	UpTo    streamid.ID // no ancestor will hand over an entry with a ticket before it
	SinceMS uint64      // the time at which an entry has begun to wait for UpTo to rise; zero: none has
	Asking  bool        // a question is under way
}

func (c Clearance) append(b []byte) []byte {
	return wire.AppendBool(keyspace.AppendUvarints(c.UpTo.AppendShort(b), c.SinceMS), c.Asking)
}

func readClearance(r *keyspace.Reader) Clearance {
	return Clearance{ReadShortID(r), r.Uvarint(), r.Bool()}
}

// XTakeArity is the number of the arguments of _XTAKE, with its name.
const XTakeArity = 4

// WithoutHanded returns a _DELIVER of a handover without its entries, so that the partition takes none and they come again later. A leader
// proposes that while its disks are nearly full. ok is false for any other command.
func WithoutHanded(argv [][]byte) (_ [][]byte, ok bool) {
	if len(argv) < intent.HeadWords || string(argv[0]) != intent.CmdDeliver {
		return argv, false
	}
	d, err := intent.DecodeDelivery(argv[intent.HeadWords-1])
	if err != nil || len(d.Cmds) != 1 || len(d.Cmds[0]) != XTakeArity || string(d.Cmds[0][0]) != "_XTAKE" {
		return argv, false
	}
	d.Cmds[0][3], argv = nil, slices.Clone(argv)
	argv[intent.HeadWords-1] = d.Append(nil)
	return argv, true
}
