package protocol

import (
	"bytes"
	"strconv"

	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/stream/streamid"
)

// StepMark begins the last argument of an XTRIM that runs in steps; see retention/trim_steps.go.
const StepMark = "_STEP"

// IsStepMark reports whether word is the mark of a step.
func IsStepMark(word []byte) bool { return bytes.HasPrefix(word, []byte(StepMark)) }

// TrimSteps tells a router how to run an XTRIM on one stream or partition. Each step is the command with some further words.
type TrimSteps struct {
	t       TrimArgs
	marked  bool   // whether the shards know marks; otherwise only the count of a step suggests that it has stopped
	deleted uint64 // by the steps so far
}

// NewTrimSteps returns the steps of an XTRIM that has passed Command.Check, in a cluster at a feature level.
func NewTrimSteps(argv [][]byte, featureLevel uint8) TrimSteps {
	t, _ := ParseTrim(argv)
	return TrimSteps{t: t, marked: featureLevel >= level.TrimsFinish}
}

// TrimStepsOf is NewTrimSteps for the words of a first step. It also returns those of the XTRIM.
func TrimStepsOf(first [][]byte) (s TrimSteps, argv [][]byte) {
	argv = first
	if s.marked = IsStepMark(first[len(first)-1]); s.marked {
		argv = first[:len(first)-1]
	}
	s.t, _ = ParseTrim(argv)
	return s, argv
}

// MayBeSeveral reports whether one step may be too little, on a stream of any size.
func (s *TrimSteps) MayBeSeveral() bool {
	t := &s.t
	switch {
	case t.Approx && !t.LimitGiven: // it promises no count, so its rest may follow by itself
		return false
	case t.Refs != KeepRef:
		return true
	case s.marked: // trims spare entries at this level, and then find no cut from the end
		return true
	case t.Limit > 0:
		return t.Limit > MaxTrimChunks
	}
	return t.By == TrimMinID || t.MaxLen >= MaxTrimChunks // or the cut is found from the end
}

// MustRunAlone reports whether an XADD or an XACK between two steps could change what the trim deletes.
func (s *TrimSteps) MustRunAlone() bool {
	return s.t.Refs != KeepRef && !s.t.Approx || s.t.By == TrimMaxLen && !s.marked
}

// A TrimReach says which new entries the further steps of trims could delete. The zero value reaches none.
type TrimReach struct{ before streamid.ID }

// Include extends r by a trim that does not run alone. Without marks, its further steps repeat its MINID.
func (r *TrimReach) Include(s TrimSteps) {
	if !s.marked && s.MayBeSeveral() {
		r.before = streamid.Greater(r.before, s.t.MinID)
	}
}

// reachSkewMS is how far the clock of a shard's leader is taken to be behind that of a router, at most.
const reachSkewMS = 10_000

// Covers reports whether the entry of an XADD that is sent at nowMS may be within r.
func (r *TrimReach) Covers(xadd [][]byte, nowMS int64) bool {
	if r.before.IsZero() {
		return false
	}
	a, _ := ParseAdd(xadd)
	if a.Auto {
		a.ID = streamid.ID{MS: uint64(max(nowMS-reachSkewMS, 0))}
	}
	return a.ID.Less(r.before)
}

// First returns the further words of the first step.
func (s *TrimSteps) First() [][]byte {
	if !s.marked {
		return nil
	}
	return [][]byte{[]byte(StepMark)}
}

// LeastTrimStep is the least that a trim with KEEPREF deletes when it stops at its bound.
const LeastTrimStep = MaxTrimChunks

// leastRefStep is less than a trim with DELREF or ACKED deletes when it stops at its bound, unless many groups hold its entries.
const leastRefStep = 1000

// Next takes the reply to a step, and returns its count. If another step follows, words are its further ones.
func (s *TrimSteps) Next(reply resp.Value) (n int64, words [][]byte, more bool) {
	if len(reply.Elems) == 2 {
		return reply.Elems[0].Int, [][]byte{reply.Elems[1].Str}, true
	}
	n = reply.Int
	s.deleted += uint64(n)
	mayHaveStopped := n >= LeastTrimStep || s.t.Refs != KeepRef && n >= leastRefStep
	switch {
	case s.marked || !mayHaveStopped:
		return n, nil, false
	case s.t.Limit == 0:
		return n, nil, true
	case s.deleted >= s.t.Limit:
		return n, nil, false
	}
	return n, [][]byte{[]byte("LIMIT"), strconv.AppendUint(nil, s.t.Limit-s.deleted, 10)}, true // the last LIMIT counts
}
