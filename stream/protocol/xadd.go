package protocol

import (
	"encoding/binary"
	"math/bits"

	"github.com/zeebo/xxh3"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// Refusals of XADD.
var ErrAddZero = resp.Err("ERR The ID specified in XADD must be greater than 0-0")

// Refusals of idempotent IDs.
var (
	errIDMPTwice   = resp.Err("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
	errIDMPNoPID   = resp.Err("ERR syntax error, IDMP requires a non-empty producer ID")
	errIDMPNoIID   = resp.Err("ERR syntax error, IDMP requires a non-empty idempotent ID")
	errIDMPAutoPID = resp.Err("ERR syntax error, IDMPAUTO requires a non-empty producer ID")
	errIDMPOnlyNew = resp.Err("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")
)

// AddArgs holds the arguments of XADD.
type AddArgs struct {
	Trim       TrimArgs
	Cond       AppendIf
	NoMkStream bool
	Auto       bool // the ID is "*"
	AutoSeq    bool // the ID is "ms-*"; id holds ms
	ID         streamid.ID
	PID, iid   []byte   // producer ID and idempotent ID; pid is nil when there is no IDMP
	autoIID    bool     // whether iid is computed from words (IDMPAUTO)
	TimedIID   bool     // whether the delay is a part of that iid; see entries/idmp.go
	Words      [][]byte // fields and values in turn
	Delay      delayArg
	End        keyspace.DeadlineArg
	EndMS      int64 // the deadline of the entry, once place was called; zero: none
}

// idempotency reads IDMP or IDMPAUTO at argv[i] and returns the index of its last word, or
// i-1 when there is neither.
func (a *AddArgs) idempotency(argv [][]byte, i int) (int, *resp.Value) {
	more := len(argv) - 1 - i
	auto := command.IsWord(argv[i], "IDMPAUTO")
	switch {
	case auto && more >= 1 || command.IsWord(argv[i], "IDMP") && more >= 2:
	default:
		return i - 1, nil
	}
	if a.PID != nil {
		return i, &errIDMPTwice
	}
	a.PID, a.autoIID = argv[i+1], auto
	switch {
	case len(a.PID) == 0 && auto:
		return i, &errIDMPAutoPID
	case len(a.PID) == 0:
		return i, &errIDMPNoPID
	case !auto:
		a.iid = argv[i+2]
		if len(a.iid) == 0 {
			return i, &errIDMPNoIID
		}
		i++
	}
	return i + 1, nil
}

// ParseID reads the ID of a new entry, which may be "*", and reports whether it is one.
func (a *AddArgs) ParseID(word []byte) (ok bool) {
	if len(word) == 1 && word[0] == '*' {
		a.Auto = true
		return true
	}
	a.ID, a.AutoSeq, ok = parseNewID(word)
	return ok
}

// ParseAdd reads the arguments of XADD. The options come first, in any order. The ID is the
// first word that is not an option.
func ParseAdd(argv [][]byte) (a AddArgs, refusal *resp.Value) {
	i := 2
	for ; i < len(argv); i++ {
		if len(argv[i]) == 1 && argv[i][0] == '*' { // as in most XADDs; no option need be tried
			a.Auto = true
			break
		}
		if command.IsWord(argv[i], "NOMKSTREAM") {
			a.NoMkStream = true
			continue
		}
		last, refusal := a.Trim.option(argv, i)
		if refusal == nil && last < i {
			last, refusal = a.idempotency(argv, i)
		}
		if refusal == nil && last < i {
			last, refusal = a.Cond.Option(argv, i)
		}
		if refusal == nil && last < i {
			last, refusal = parseDeadlineOption(&a.End, argv, i)
		}
		if refusal == nil && last < i {
			last, refusal = a.Delay.option(argv, i)
		}
		if refusal != nil {
			return a, refusal
		}
		if last >= i {
			i = last
			continue
		}
		if !a.ParseID(argv[i]) {
			return a, &ErrInvalidID
		}
		if a.PID != nil && !a.Auto {
			return a, &errIDMPOnlyNew
		}
		break
	}
	if refusal := a.Trim.check(); refusal != nil {
		return a, refusal
	}
	if i >= len(argv) || (len(argv)-i-1)%2 != 0 || len(argv)-i-1 < 2 {
		return a, command.WrongArity("xadd")
	}
	a.Words = argv[i+1:]
	if len(a.Words) > 2*MaxEntryFields {
		return a, &ErrEntryFields
	}
	switch {
	case a.ZeroID():
		return a, &ErrAddZero
	case a.Delay.given && !a.Auto:
		return a, &errDelayOnlyNew
	case a.Delay.given && (a.Trim.By == TrimMaxLen || a.Trim.By == TrimMinID || a.Cond.HasLast):
		return a, &errDelayMixed
	}
	return a, nil
}

// ZeroID reports whether the entry is to have the ID 0-0, which no entry can have.
func (a *AddArgs) ZeroID() bool { return !a.Auto && !a.AutoSeq && a.ID.IsZero() }

// Size returns the bytes of all fields and values.
func (a *AddArgs) Size() (n uint64) {
	for _, w := range a.Words {
		n += uint64(len(w))
	}
	return n
}

// AppendIf holds the conditions of an append.
type AppendIf struct {
	Last    streamid.ID // the ID that must be the last one
	HasLast bool
	Fence   uint64 // the fence that the writer has; zero: none
}

var (
	errLastTwice  = resp.Err("ERR IFLAST specified multiple times")
	errFenceTwice = resp.Err("ERR FENCE specified multiple times")
)

// Option reads IFLAST or FENCE at argv[i] and returns the index of its last word, or i-1 when
// there is neither.
func (c *AppendIf) Option(argv [][]byte, i int) (int, *resp.Value) {
	if i+1 >= len(argv) {
		return i - 1, nil
	}
	switch {
	case command.IsWord(argv[i], "IFLAST"):
		if c.HasLast {
			return i, &errLastTwice
		}
		if c.Last, c.HasLast = ParseID(argv[i+1], 0); !c.HasLast {
			return i, &ErrInvalidID
		}
	case command.IsWord(argv[i], "FENCE"):
		if c.Fence != 0 {
			return i, &errFenceTwice
		}
		n, ok := command.ParseInt(argv[i+1])
		if !ok || n < 1 {
			return i, detail.Attach(command.ErrNotInteger, "FENCE "+detail.Quote(argv[i+1]))
		}
		c.Fence = uint64(n)
	default:
		return i - 1, nil
	}
	return i + 1, nil
}

// The bounds of the settings for idempotent producers.
const (
	MinIDMPSeconds, MaxIDMPSeconds = 1, 86400
	MinIDMPSize, MaxIDMPSize       = 1, 10000
)

// AutoIID returns the idempotent ID that IDMPAUTO gives an entry: a hash of its fields and
// values that does not depend on the order of the fields. It is the same as in Redis, so that
// it is still known after DUMP and RESTORE. The rule is that of createIdempotencyHash in redis
// src/t_stream.c.
func AutoIID(words [][]byte) []byte {
	var sum, xor xxh3.Uint128 // of the pairs' hashes, each half by itself
	var buf []byte
	for i := 0; i+1 < len(words); i += 2 {
		buf = binary.LittleEndian.AppendUint64(append(buf[:0], words[i]...), uint64(len(words[i])))
		buf = append(buf, words[i+1]...)
		pair := xxh3.Hash128(buf)
		sum.Lo, sum.Hi = sum.Lo+pair.Lo, sum.Hi+pair.Hi
		xor.Lo, xor.Hi = xor.Lo^pair.Lo, xor.Hi^pair.Hi
	}
	out := binary.LittleEndian.AppendUint64(nil, sum.Lo^bits.RotateLeft64(xor.Hi, 1))
	return binary.LittleEndian.AppendUint64(out, sum.Hi^bits.RotateLeft64(xor.Lo, 1))
}

// IdempotentID returns the idempotent ID. With IDMPAUTO it is computed.
func (a *AddArgs) IdempotentID() []byte {
	if !a.autoIID || a.iid != nil {
		return a.iid
	}
	a.iid = AutoIID(a.Words)
	if a.TimedIID {
		option := byte('A')
		if a.Delay.relative {
			option = 'D'
		}
		a.iid = binary.BigEndian.AppendUint64(append(a.iid, option), uint64(a.Delay.ms))
	}
	return a.iid
}

// HasTimedIID reports whether DELAY or AT is a part of the idempotent ID. With the value 0, they change nothing.
func (a *AddArgs) HasTimedIID(featureLevel uint8) bool {
	return a.autoIID && a.Delay.ms > 0 && featureLevel >= level.AutoIDsHaveTimes
}

var errPartitionID = resp.Err("ERR a partitioned stream takes only * as ID")

// UnfitForPartitions returns the refusal of the options that only an ordinary stream supports, or nil.
func (a *AddArgs) UnfitForPartitions() *resp.Value {
	switch {
	case !a.Auto:
		return &errPartitionID
	case a.Cond.HasLast:
		return NotOnPartitioned("IFLAST")
	case a.Cond != AppendIf{}:
		return NotOnPartitioned("FENCE")
	}
	return nil
}

// parseDeadlineOption reads EX, PX, EXAT or PXAT of XADD at argv[i] and returns the index of its last word, or i-1 when there is none.
func parseDeadlineOption(a *keyspace.DeadlineArg, argv [][]byte, i int) (int, *resp.Value) {
	if i+1 >= len(argv) || len(argv[i]) > 4 {
		return i - 1, nil
	}
	for _, w := range keyspace.DeadlineOptions {
		if !command.IsWord(argv[i], w.Word) {
			continue
		}
		if a.Text != nil {
			e := resp.Err("ERR " + w.Word + " specified multiple times")
			if a.Seconds != w.Seconds || a.Relative != w.Relative {
				e = *detail.Unexpected(command.ErrSyntax, argv[i])
			}
			return i, &e
		}
		*a = keyspace.DeadlineArg{Command: "xadd", Text: argv[i+1], Seconds: w.Seconds, Relative: w.Relative}
		if _, refusal := a.At(0); refusal != nil {
			return i + 1, detail.Attach(*refusal, w.Word+" "+detail.Quote(a.Text))
		}
		return i + 1, nil
	}
	return i - 1, nil
}

// ReadEnd reads the deadline behind the words of an entry, or zero if there is none.
func ReadEnd(r *keyspace.Reader) int64 {
	if len(r.Rest) == 0 {
		return 0
	}
	atMS := r.Uvarint()
	if atMS == 0 {
		r.Bad = true
	}
	return int64(atMS)
}

// FenceFloor returns the floor of a cluster that takes over at a time.
func FenceFloor(nowMS int64) uint64 { return uint64(max(nowMS, 1)) * FloorPerMS }

// FloorPerMS is more than the fences that a stream can get in a millisecond. Floors stay below 2^53, so that doubles are exact.
const FloorPerMS = 1000
