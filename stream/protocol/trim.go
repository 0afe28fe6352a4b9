package protocol

import (
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// TrimBy is a trimming strategy.
type TrimBy uint8

// The strategies of a trim.
const (
	TrimNone   TrimBy = iota
	TrimMaxLen        // keep the newest MaxLen entries
	TrimMinID         // keep the entries from MinID on
)

// RefPolicy decides how deleting an entry treats the pending entries of groups.
type RefPolicy uint8

// The policies KEEPREF, DELREF and ACKED.
const (
	KeepRef  RefPolicy = iota // they stay pending, although the entry is gone
	DelRef                    // they are deleted with the entry
	AckedRef                  // the entry is deleted only if every group has read and acknowledged it
)

// ParseRefPolicy reads KEEPREF, DELREF or ACKED.
func ParseRefPolicy(b []byte) (RefPolicy, bool) {
	switch {
	case command.IsWord(b, "KEEPREF"):
		return KeepRef, true
	case command.IsWord(b, "DELREF"):
		return DelRef, true
	case command.IsWord(b, "ACKED"):
		return AckedRef, true
	}
	return KeepRef, false
}

// TrimArgs holds the trimming options of XADD and XTRIM.
type TrimArgs struct {
	By         TrimBy
	Approx     bool // "~"
	LimitGiven bool
	Refs       RefPolicy
	refsGiven  bool
	MaxLen     uint64
	MinID      streamid.ID
	Limit      uint64 // entries that one call may delete; zero: any number

	ByAdd bool // whether it is the trim of an XADD

	// These are for the rest of a trim; see retention/trim_rest.go.
	End      streamid.ID  // a trim by MAXLEN deletes nothing from this ID on; 0-0: it has no such bound
	Passed   PassedBlocks // the trim advances it; see retention/trim_cold.go
	Resumed  bool         // whether an earlier run has stopped at its bound
	StepWork int          // a lower bound of work than the usual one; unlike Work, it changes no rule of the trim

	GivenMinID streamid.ID // the MINID of the client, if a later step has lowered MinID

	Until streamid.ID // entries go only before it, because a group may hold the next; 0-0: all may
	Work  int         // only for policies: operations on the key space after which the trim ends; zero: its usual bound
	// UnheldOnly is for the policy of a stream with spared entries: only the chunks go that retention.sparingTrim.dropUnheld can take.
	UnheldOnly bool
	// Worked is set by the trim: about the operations that it has made.
	Worked int
	// Stopped is set by the trim: it has ended at its bound of work, and another run would get further.
	Stopped bool
}

// PassedBlocks describes the held blocks that the earlier runs of a trim have passed.
type PassedBlocks struct {
	Before  streamid.ID // the next run begins here
	Entries uint64      // in these blocks
}

// MaxTrimChunks bounds the records of chunks that a trim reads from the start of a stream, and then from
// its end, to find the first chunk that stays. If that lies deeper on both sides, the trim deletes the
// chunks that it has read from the start, and leaves a rest. A chunk has up to 4 KiB by default, so this
// happens only in streams of more than 256 MB.
const MaxTrimChunks = 1 << 15

// Refusals of trimming options.
var (
	errTrimTwice      = resp.Err("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
	errMaxLenNegative = resp.Err("ERR The MAXLEN argument must be >= 0.")
	errLimitNegative  = resp.Err("ERR The LIMIT argument must be >= 0.")
	errLimitAlone     = resp.Err("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
	errLimitExact     = resp.Err("ERR syntax error, LIMIT cannot be used without the special ~ option")
)

var errTrimStrategy = resp.Err("ERR syntax error, XTRIM must be called with a trimming strategy")

// ParseTrim reads the arguments of XTRIM.
func ParseTrim(argv [][]byte) (t TrimArgs, refusal *resp.Value) {
	for i := 2; i < len(argv); i++ {
		last, refusal := t.option(argv, i)
		if refusal != nil {
			return t, refusal
		}
		if last < i {
			return t, &command.ErrSyntax
		}
		i = last
	}
	switch {
	case t.Limit > 0 && t.By == TrimNone:
		return t, &errLimitAlone
	case t.By == TrimNone:
		return t, &errTrimStrategy
	}
	return t, t.check()
}

// option reads a trimming option at argv[i] and returns the index of its last word, or i-1
// when there is no trimming option.
func (t *TrimArgs) option(argv [][]byte, i int) (int, *resp.Value) {
	more := len(argv) - 1 - i
	word := argv[i]
	switch {
	case more > 0 && (command.IsWord(word, "MAXLEN") || command.IsWord(word, "MINID")):
		if t.By != TrimNone {
			return i, &errTrimTwice
		}
		t.By = TrimMaxLen
		if command.IsWord(word, "MINID") {
			t.By = TrimMinID
		}
		i++
		if more >= 2 && len(argv[i]) == 1 && (argv[i][0] == '~' || argv[i][0] == '=') {
			t.Approx = argv[i][0] == '~'
			i++
		}
		return i, t.threshold(argv[i])
	case more > 0 && command.IsWord(word, "LIMIT"):
		n, ok := command.ParseInt(argv[i+1])
		switch {
		case !ok:
			return i, &command.ErrNotInteger
		case n < 0:
			return i, &errLimitNegative
		}
		t.Limit, t.LimitGiven = uint64(n), true
		return i + 1, nil
	case !t.refsGiven:
		if t.Refs, t.refsGiven = ParseRefPolicy(word); t.refsGiven {
			return i, nil
		}
	}
	return i - 1, nil
}

func (t *TrimArgs) threshold(word []byte) *resp.Value {
	if t.By == TrimMinID {
		id, ok := ParseID(word, 0)
		if !ok {
			return &ErrInvalidID
		}
		t.MinID = id
		return nil
	}
	n, ok := command.ParseInt(word)
	switch {
	case !ok:
		return &command.ErrNotInteger
	case n < 0:
		return &errMaxLenNegative
	}
	t.MaxLen = uint64(n)
	return nil
}

// check refuses contradictory options. It is called after the last option.
func (t *TrimArgs) check() *resp.Value {
	switch {
	case t.Limit > 0 && t.By == TrimNone:
		return &errLimitAlone
	case t.LimitGiven && !t.Approx:
		return &errLimitExact
	}
	return nil
}

// ChunksOnly reports whether only whole chunks may be deleted. In Redis "~" means that only
// with KEEPREF; with DELREF and ACKED it only sets a limit.
func (t *TrimArgs) ChunksOnly() bool { return t.Approx && t.Refs == KeepRef }

// EndsBy reports whether Until keeps the trim from the entry id.
func (t *TrimArgs) EndsBy(id streamid.ID) bool { return !t.Until.IsZero() && !id.Less(t.Until) }

// BlocksOnly reports whether the trim must not need a cold block.
func (t *TrimArgs) BlocksOnly() bool { return t.Approx || t.Work > 0 || t.ByAdd }

// SameKind reports whether two rests differ only in their numbers, so that one can stand for both.
func (t *TrimArgs) SameKind(o TrimArgs) bool {
	bothOrNoneLimited := (t.Limit == 0) == (o.Limit == 0)
	return t.By == o.By && t.Refs == o.Refs && t.Approx == o.Approx && t.ByAdd == o.ByAdd && bothOrNoneLimited
}

// CarefulID returns the MINID that a client has given, or streamid.Max for any other trim. TRIM-MAXAGE is a limit, and not a claim
// that the entries are finished.
func (t *TrimArgs) CarefulID() streamid.ID {
	if t.By != TrimMinID || t.Work > 0 {
		return streamid.Max
	}
	return streamid.Greater(t.MinID, t.GivenMinID)
}
