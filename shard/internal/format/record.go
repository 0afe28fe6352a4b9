// Package format holds the bytes of a shard: the record in the Raft log (record.go), the header of a snapshot
// (snapshot.go), and the system keys in the state (system.go). Each is drawn beside its writer, reader and printer.
//
// Other versions read these bytes, so a change needs a new feature level. The package does no I/O, and a decoder
// allocates in proportion to its input, whatever the counts in the input claim.
package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/growth"
	"millrace/internal/protocol/call"
)

// A record is the data of one item of the Raft log: calls, and one clock for all of them.
// Fixed integers are big-endian. Counts and lengths are uvarints.
//
//	 0        1        9       17      25      33       37
//	+--------+--------+-------+-------+-------+--------+---------+
//	| level  | origin | seq   | term  | nowMS | ncalls | calls … |
//	| u8     | u64    | u64   | u64   | i64   | u32    |         |
//	+--------+--------+-------+-------+-------+--------+---------+
//
//	a call:     flags u8 (1: multi, 2: end of the log, 4: request ID, 8 and 16: halvings, 32: trial, 64: growth) | request ID | growth | number of commands | commands
//	a request ID:  RESP version u8 | sender u64 | serial u64; only with its flag, from level 3 on
//	growth:     bytes | bytes for a move; only with its flag, from level.GrowthLimits on
//	a command:  number of arguments | arguments, each its length and its bytes
//
// From level 4 on, the two highest bits of ncalls announce fields of Record that stand before the calls. With bit 30 comes
// cutMS i64, and after it with bit 31 jumpMS u64. From level.TimeResets on, bit 29 stands for Record.ResetsTime.
// From level.AgesOutlastSteps on, bit 28 stands for Record.Unmeasured.
//
// The halvings are a number from 0 to 3, and 0 below level 4; see Call.Halvings. The flag of a trial needs level.TrialBudgets.
//
// level is the feature level that was active when the record was made. It says how the rest is read.
// origin and seq find the calls that wait for the replies, on the replica that proposed
// the record; apply does not look at them. term is the term in which the author led: all
// replicas skip a record that Raft stored under another term. A new leader's first record
// has no calls, and neither has one that an operator has emptied; see shard.Skip.
const (
	// RecordHeaderLen is the length of a record without calls.
	RecordHeaderLen = 37

	flagMulti = 1 << 0
	flagEnd   = 1 << 1

	flagRequestID = 1 << 2
	requestIDLen  = 17

	flagTrial  = 1 << 5
	flagGrowth = 1 << 6

	flagUnmeasured = 1 << 28
	flagReset      = 1 << 29
	flagCut        = 1 << 30
	flagJump       = 1 << 31

	halvingsShift = 3
	halvingsMask  = 3 << halvingsShift
)

// ErrRecord is returned for bytes that are not a record this version knows.
var ErrRecord = errors.New("shard: bad record")

// Record is a decoded record. A replica skips it if Raft has stored it under another term.
type Record struct {
	Level       uint8 // 0 is written as 1
	Origin, Seq uint64
	Term        uint64
	NowMS       int64 // the author's clock; the shard's clock is the greatest since the last reset
	// JumpMS is how much further the author's clock has advanced than its stopwatch, since the record before. It is zero below level 4.
	JumpMS int64
	// Unmeasured says that the author has started since the record before, so that JumpMS is only a guess.
	Unmeasured bool
	// CutMS is zero, or a time after NowMS that a backup must have reached to hold this record. It is zero below level 4.
	CutMS int64
	// ResetsTime asks that the shard's clock goes back to NowMS. Such a record has no calls.
	ResetsTime bool
	Calls      []Call
}

// Call is one call of a Record.
type Call struct {
	Multi    bool // its commands take effect together, as one transaction
	Ends     bool // it splits the shard; see shard/end.go
	Commands [][][]byte
	// Halvings is how often the call's budget of memory is halved, because its author has little memory. It stands in the
	// record because all replicas must refuse the same calls.
	Halvings uint8
	// Trial gives the call a small budget of work, because calls like it have exceeded the whole one; see package stall.
	Trial bool
	// Growth bounds the bytes that the call may add, because the disks were nearly full.
	Growth growth.Limit

	// Proto is the RESP version in which replicas keep the reply. It is zero in a call without a request ID.
	Proto          uint8
	Sender, Serial uint64
}

// RequestID returns the request ID of c, which is in a record of term.
func (c *Call) RequestID(term uint64) call.RequestID {
	return call.RequestID{Term: term, Sender: c.Sender, Serial: c.Serial}
}

// AppendHeader appends the start of a record with the fields of r. It ignores r.Calls: the caller
// goes on with AppendCall, ncalls times.
func AppendHeader(dst []byte, r Record, ncalls int) []byte {
	dst = append(dst, max(r.Level, 1))
	dst = binary.BigEndian.AppendUint64(dst, r.Origin)
	dst = binary.BigEndian.AppendUint64(dst, r.Seq)
	dst = binary.BigEndian.AppendUint64(dst, r.Term)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.NowMS))
	count, at := uint32(ncalls), len(dst)
	dst = append(dst, 0, 0, 0, 0)
	if r.Unmeasured {
		count |= flagUnmeasured
	}
	if r.ResetsTime {
		count |= flagReset
	}
	if r.CutMS != 0 {
		count, dst = count|flagCut, binary.BigEndian.AppendUint64(dst, uint64(r.CutMS))
	}
	if r.JumpMS != 0 {
		count, dst = count|flagJump, binary.BigEndian.AppendUint64(dst, uint64(r.JumpMS))
	}
	binary.BigEndian.PutUint32(dst[at:], count)
	return dst
}

// CallOf returns c as a record holds it.
func CallOf(c *call.Call) Call {
	out := Call{Multi: c.Multi, Ends: c.Kind == call.Admin, Commands: c.Cmds, Growth: growthOf(c)}
	if r := c.RequestID; r != nil {
		out.Proto, out.Sender, out.Serial = c.Proto, r.Sender, r.Serial
	}
	return out
}

func growthOf(c *call.Call) growth.Limit {
	if tag, ok := c.Tag.(*growth.Tag); ok {
		return tag.Limit
	}
	return growth.Limit{}
}

// AppendCall appends a call to a record.
func AppendCall(dst []byte, c Call) []byte {
	flags := c.Halvings << halvingsShift & halvingsMask
	if c.Multi {
		flags |= flagMulti
	}
	if c.Ends {
		flags |= flagEnd
	}
	if c.Trial {
		flags |= flagTrial
	}
	limited := c.Growth != growth.Limit{}
	if limited {
		flags |= flagGrowth
	}
	if c.Proto == 0 {
		dst = append(dst, flags)
	} else {
		dst = append(dst, flags|flagRequestID, c.Proto)
		dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, c.Sender), c.Serial)
	}
	if limited {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, c.Growth.Bytes), c.Growth.MoveBytes)
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.Commands)))
	for _, argv := range c.Commands {
		dst = binary.AppendUvarint(dst, uint64(len(argv)))
		for _, arg := range argv {
			dst = wire.AppendBytes(dst, arg)
		}
	}
	return dst
}

// CallSize returns what AppendCall adds for c, or -1 for a call that holds no command
// or an empty one.
func CallSize(c *call.Call) int {
	if len(c.Cmds) == 0 {
		return -1
	}
	n := 1 + UvarintLen(len(c.Cmds))
	if c.RequestID != nil {
		n += requestIDLen
	}
	if l := growthOf(c); l != (growth.Limit{}) {
		n += UvarintLen(int(l.Bytes)) + UvarintLen(int(l.MoveBytes))
	}
	for _, argv := range c.Cmds {
		if len(argv) == 0 {
			return -1
		}
		n += UvarintLen(len(argv))
		for _, w := range argv {
			n += UvarintLen(len(w)) + len(w)
		}
	}
	return n
}

// UvarintLen returns the length of v as a uvarint.
func UvarintLen(v int) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// RecordOrigin reads origin and seq without decoding the rest.
func RecordOrigin(data []byte) (origin, seq uint64, ok bool) {
	if len(data) < RecordHeaderLen || level.Readable(data[0]) != nil {
		return 0, 0, false
	}
	return binary.BigEndian.Uint64(data[1:]), binary.BigEndian.Uint64(data[9:]), true
}

// StampedAfter reports whether a record's NowMS or CutMS is beyond a time. One of another term does not count, because it is skipped.
func StampedAfter(l *raft.Log, ms int64) bool {
	if len(l.Data) < RecordHeaderLen {
		return false
	}
	r := wire.Reader{Rest: l.Data[17:]}
	term, stampMS := r.U64(), int64(r.U64())
	if r.U32()&flagCut != 0 {
		stampMS = int64(r.U64())
	}
	return term == l.Term && stampMS > ms
}

// DecodeRecord reads data. The arguments in the result are parts of data. The error wraps ErrRecord.
func DecodeRecord(data []byte) (Record, error) { return new(Decoder).Decode(data) }

// Decoder decodes one record after another in the same memory. The zero value is ready for use.
type Decoder struct {
	calls []Call
	cmds  [][][]byte
	args  [][]byte
}

// keptArgs bounds the arguments of a record whose memory is used again.
const keptArgs = 16 << 10

// Release lets go of the last record's data, and of the memory of a large record.
func (d *Decoder) Release() {
	if cap(d.args) > keptArgs {
		*d = Decoder{}
		return
	}
	clear(d.args)
}

// Decode is DecodeRecord. The result is valid until the next call.
func (d *Decoder) Decode(data []byte) (Record, error) {
	if len(data) == 0 {
		return Record{}, fmt.Errorf("%w: empty", ErrRecord)
	}
	if err := level.Readable(data[0]); err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	r := wire.Reader{Rest: data}
	rec := Record{Level: r.U8(), Origin: r.U64(), Seq: r.U64(), Term: r.U64(), NowMS: int64(r.U64())}
	ncalls := r.U32()
	if ncalls&flagCut != 0 {
		ncalls, rec.CutMS = ncalls&^flagCut, int64(r.U64())
		r.Require(rec.Level >= level.ClockSkewInRecords && rec.CutMS > max(rec.NowMS, 0))
	}
	if ncalls&flagJump != 0 {
		ncalls, rec.JumpMS = ncalls&^flagJump, int64(r.U64())
		r.Require(rec.Level >= level.ClockSkewInRecords && rec.JumpMS > 0)
	}
	if ncalls&flagUnmeasured != 0 {
		ncalls &^= flagUnmeasured
		rec.Unmeasured = true
		r.Require(rec.Level >= level.AgesOutlastSteps)
	}
	if ncalls&flagReset != 0 {
		ncalls, rec.ResetsTime = ncalls&^flagReset, true
		r.Require(rec.Level >= level.TimeResets && rec.NowMS > 0 && ncalls == 0)
	}
	// One walk checks and counts, a second one fills: at most three allocations for any record.
	ncmds, nargs, err := measureCalls(r, ncalls, rec.Level)
	if err != nil {
		return Record{}, err
	}
	calls, cmds, args := slices.Grow(d.calls[:0], int(ncalls)), slices.Grow(d.cmds[:0], ncmds), slices.Grow(d.args[:0], nargs)
	for range ncalls {
		flags, first := r.U8(), len(cmds)
		c := Call{Multi: flags&flagMulti != 0, Ends: flags&flagEnd != 0, Halvings: flags & halvingsMask >> halvingsShift}
		c.Trial = flags&flagTrial != 0
		if flags&flagRequestID != 0 {
			c.Proto, c.Sender, c.Serial = r.U8(), r.U64(), r.U64()
		}
		if flags&flagGrowth != 0 {
			c.Growth = growth.Limit{Bytes: r.Uvarint(), MoveBytes: r.Uvarint()}
		}
		for range r.Uvarint() {
			start := len(args)
			for range r.Uvarint() {
				args = append(args, r.Bytes())
			}
			cmds = append(cmds, slices.Clip(args[start:]))
		}
		c.Commands = slices.Clip(cmds[first:])
		calls = append(calls, c)
	}
	d.calls, d.cmds, d.args, rec.Calls = calls, cmds, args, calls
	return rec, nil
}

// measureCalls checks that r holds exactly ncalls calls, and counts their commands and arguments. Each of these
// takes at least one byte, so the counts are bounded by the length of the data.
func measureCalls(r wire.Reader, ncalls uint32, recordLevel uint8) (cmds, args int, err error) {
	if r.Bad {
		return 0, 0, fmt.Errorf("%w: its header is malformed or cut short", ErrRecord)
	}
	known := byte(flagMulti | flagEnd | flagRequestID | halvingsMask)
	if recordLevel >= level.TrialBudgets {
		known |= flagTrial
	}
	if recordLevel >= level.GrowthLimits {
		known |= flagGrowth
	}
	for i := range ncalls {
		flags := r.U8()
		if flags&flagRequestID != 0 {
			proto := r.U8()
			r.Require(proto == 2 || proto == 3)
			r.Take(requestIDLen - 1)
		}
		if flags&flagGrowth != 0 {
			limit := growth.Limit{Bytes: r.Uvarint(), MoveBytes: r.Uvarint()}
			r.Require(limit != growth.Limit{})
		}
		ncmds := r.Uvarint()
		r.Require(flags&^known == 0 && ncmds > 0)
		for ; ncmds > 0 && !r.Bad; ncmds-- {
			nargs := r.Uvarint()
			r.Require(nargs > 0)
			for ; nargs > 0 && !r.Bad; nargs-- {
				r.Bytes()
				args++
			}
			cmds++
		}
		if r.Bad {
			return 0, 0, fmt.Errorf("%w: call %d of %d, with flags %#x, is malformed or cut short", ErrRecord, i, ncalls, flags)
		}
	}
	if !r.Done() {
		return 0, 0, fmt.Errorf("%w: %d bytes after its end", ErrRecord, len(r.Rest))
	}
	return cmds, args, nil
}

// PrintRecord describes a record on one line, for the dump tool and for errors. Long
// words are cut, but it must not be used where payloads must not be seen.
func PrintRecord(data []byte) string {
	r, err := DecodeRecord(data)
	if err != nil {
		return fmt.Sprintf("? %d bytes: %v", len(data), err)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "origin=%016x seq=%d term=%d now=%d", r.Origin, r.Seq, r.Term, r.NowMS)
	if r.CutMS != 0 {
		fmt.Fprintf(&b, " cut=%d", r.CutMS)
	}
	if r.JumpMS != 0 {
		fmt.Fprintf(&b, " jump=%d", r.JumpMS)
	}
	if r.Unmeasured {
		b.WriteString(" unmeasured")
	}
	switch {
	case r.ResetsTime:
		b.WriteString(" (resets the time)")
	case len(r.Calls) == 0 && r.Origin == 0 && r.Seq == 0:
		b.WriteString(" (skipped)")
	case len(r.Calls) == 0:
		b.WriteString(" (new term)")
	}
	const maxWord, maxWords = 40, 24
	for _, c := range r.Calls {
		if c.Multi {
			b.WriteString(" multi")
		}
		if c.Ends {
			b.WriteString(" split")
		}
		if c.Halvings != 0 {
			fmt.Fprintf(&b, " memory=1/%d", 1<<c.Halvings)
		}
		if c.Trial {
			b.WriteString(" trial")
		}
		if c.Growth != (growth.Limit{}) {
			fmt.Fprintf(&b, " growth=%d/%d", c.Growth.Bytes, c.Growth.MoveBytes)
		}
		if c.Proto != 0 {
			fmt.Fprintf(&b, " request=%016x/%d", c.Sender, c.Serial)
		}
		for _, argv := range c.Commands {
			b.WriteString(" [")
			for i, w := range argv {
				if i > 0 {
					b.WriteByte(' ')
				}
				if i == maxWords {
					fmt.Fprintf(&b, "… %d more", len(argv)-i)
					break
				}
				cut := w
				if len(cut) > maxWord {
					cut = cut[:maxWord]
				}
				b.WriteString(strconv.Quote(string(cut)))
				if len(cut) < len(w) {
					fmt.Fprintf(&b, "…%d", len(w))
				}
			}
			b.WriteByte(']')
		}
	}
	return b.String()
}
