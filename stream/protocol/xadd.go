package protocol

import (
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// AddArgs holds the arguments of XADD.
type AddArgs struct {
	Trim       TrimArgs
	Cond       AppendIf
	NoMkStream bool
	Auto       bool // the ID is "*"
	AutoSeq    bool // the ID is "ms-*"; ID holds ms
	ID         streamid.ID
	PID, iid   []byte   // producer ID and idempotent ID; PID is nil when there is no IDMP
	autoIID    bool     // whether iid is computed from Words (IDMPAUTO)
	TimedIID   bool     // whether the delay is a part of that iid; see entries/idmp.go
	Words      [][]byte // fields and values in turn
	Delay      delayArg
	End        keyspace.DeadlineArg
	EndMS      int64 // the deadline of the entry, once the command has computed it; zero: none
}

// ErrAddZero refuses an entry with the ID 0-0.
var ErrAddZero = resp.Err("ERR The ID specified in XADD must be greater than 0-0")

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

// ParseID reads the ID of a new entry, which may be "*", and reports whether it is one.
func (a *AddArgs) ParseID(word []byte) (ok bool) {
	if len(word) == 1 && word[0] == '*' {
		a.Auto = true
		return true
	}
	a.ID, a.AutoSeq, ok = parseNewID(word)
	return ok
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

// delayArg is the option DELAY or AT of XADD.
type delayArg struct {
	given, relative bool
	ms              int64
	Index           int // of the option in argv, also if its value was refused; zero: there is none
}

// Refusals of DELAY and AT.
var (
	ErrDelay        = resp.Err("ERR invalid delay in 'xadd' command")
	errDelayOnlyNew = resp.Err("ERR syntax error, DELAY and AT can be used only with auto-generated IDs")
	errDelayMixed   = resp.Err("ERR syntax error, DELAY and AT cannot be combined with MAXLEN, MINID or IFLAST")
)

// option reads DELAY or AT at argv[i] and returns the index of its last word, or i-1 when there is neither.
func (d *delayArg) option(argv [][]byte, i int) (int, *resp.Value) {
	relative := command.IsWord(argv[i], "DELAY")
	if i+1 >= len(argv) || !relative && !command.IsWord(argv[i], "AT") {
		return i - 1, nil
	}
	if d.given {
		return i, detail.Unexpected(command.ErrSyntax, argv[i])
	}
	d.Index = i
	parse := command.ParseInt
	if relative {
		parse = ParseDuration
	}
	ms, ok := parse(argv[i+1])
	switch {
	case !ok || ms < 0:
		return i, detail.Got(ErrDelay, argv[i+1])
	case relative && ms > MaxDelayMS:
		return i, RefuseValue(ErrDelay, "DELAY", argv[i+1])
	}
	*d = delayArg{true, relative, ms, i}
	return i + 1, nil
}

// DueMS returns when the entry is to be added. Without the option that is zero.
func (d *delayArg) DueMS(nowMS int64) int64 {
	if d.relative {
		return nowMS + d.ms
	}
	return d.ms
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

// EntryOf returns the fields and values of an XADD, and whether it has IDMP or IDMPAUTO. The entry is nil if the
// command is malformed.
func EntryOf(argv [][]byte) (entry [][]byte, idempotent bool) {
	a, refusal := ParseAdd(argv)
	if refusal != nil {
		return nil, false
	}
	return a.Words, a.PID != nil
}
