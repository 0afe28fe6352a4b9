package streams

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"millrace/internal/base/level"
	"millrace/resp"
)

// An XTRIM that is sent alone goes on in steps, and answers when all are done. The router ends each step with a mark, which
// Command.Check refuses from clients. A step that stops at its bound answers the mark for the next one beside its count:
//
//	XTRIM s MAXLEN 40000 _STEP                            [32768, "_STEP 7 90000 90000 0 32768"]
//	XTRIM s MAXLEN 40000 "_STEP 7 90000 90000 0 32768"    17232
//
// The mark describes the stream at the first step. So the later steps spare newer entries, and end however fast these come.

const (
	stepMark       = "_STEP"
	stepMarkFormat = stepMark + " %d %d %d %d %d"
)

// trimProgress is the content of a mark.
type trimProgress struct {
	number  uint64 // Head.Number at the first step, like the next two
	added   uint64
	last    ID
	deleted uint64 // by the steps so far
}

func isStepMark(word []byte) bool { return bytes.HasPrefix(word, []byte(stepMark)) }

func (p trimProgress) mark() []byte {
	return fmt.Appendf(nil, stepMarkFormat, p.number, p.added, p.last.MS, p.last.Seq, p.deleted)
}

func parseStepMark(mark []byte) (p trimProgress, ok bool) {
	_, err := fmt.Sscanf(string(mark), stepMarkFormat, &p.number, &p.added, &p.last.MS, &p.last.Seq, &p.deleted)
	return p, err == nil
}

// trimStep runs the step of t that has a mark.
func (tx *Tx) trimStep(h *Head, t trimArgs, mark []byte) (resp.Value, error) {
	if tx.Level < level.TrimsFinish { // the router has heard of the upgrade before the leader
		return resp.Array(resp.Int(0), resp.Bulk(mark)), nil
	}
	p := trimProgress{number: h.Number, added: h.Added, last: h.Last}
	if string(mark) != stepMark {
		var parsed, hasLimitLeft bool
		p, parsed = parseStepMark(mark)
		t, hasLimitLeft = t.after(p.deleted, tx.Settings().ChunkMaxEntries)
		if !parsed || p.number != h.Number || !hasLimitLeft {
			return resp.Int(0), nil
		}
		t.resumed = true
		t.maxLen += min(h.Added-min(p.added, h.Added), math.MaxInt64)
		if p.last.Less(t.minID) {
			t.minID = following(p.last)
		}
	}
	n, err := tx.trim(h, &t)
	if err != nil || !t.stopped {
		return resp.Int(int64(n)), err
	}
	p.deleted += n
	return resp.Array(resp.Int(int64(n)), resp.Bulk(p.mark())), nil
}

// TrimSteps tells a router how to run an XTRIM on one stream or partition. Each step is the command with some further words.
type TrimSteps struct {
	t       trimArgs
	marked  bool   // whether the shards know marks; otherwise only the count of a step suggests that it has stopped
	deleted uint64 // by the steps so far
}

// NewTrimSteps returns the steps of an XTRIM that has passed Command.Check, in a cluster at a feature level.
func NewTrimSteps(argv [][]byte, featureLevel uint8) TrimSteps {
	t, _ := parseTrim(argv)
	return TrimSteps{t: t, marked: featureLevel >= level.TrimsFinish}
}

// TrimStepsOf is NewTrimSteps for the words of a first step. It also returns those of the XTRIM.
func TrimStepsOf(first [][]byte) (s TrimSteps, argv [][]byte) {
	argv = first
	if s.marked = isStepMark(first[len(first)-1]); s.marked {
		argv = first[:len(first)-1]
	}
	s.t, _ = parseTrim(argv)
	return s, argv
}

// MayBeSeveral reports whether one step may be too little, on a stream of any size.
func (s *TrimSteps) MayBeSeveral() bool {
	t := &s.t
	switch {
	case t.approx && !t.limitGiven: // it promises no count, so its rest may follow by itself
		return false
	case t.refs != keepRef:
		return true
	case t.limit > 0:
		return t.limit > maxTrimChunks
	}
	return t.by == trimMinID || t.maxLen >= maxTrimChunks // or the cut is found from the end
}

// MustRunAlone reports whether an XADD or an XACK between two steps could change what the trim deletes.
func (s *TrimSteps) MustRunAlone() bool {
	return s.t.refs != keepRef && !s.t.approx || s.t.by == trimMaxLen && !s.marked
}

// First returns the further words of the first step.
func (s *TrimSteps) First() [][]byte {
	if !s.marked {
		return nil
	}
	return [][]byte{[]byte(stepMark)}
}

// LeastTrimStep is the least that a trim with KEEPREF deletes when it stops at its bound.
const LeastTrimStep = maxTrimChunks

// leastRefStep is less than a trim with DELREF or ACKED deletes when it stops at its bound, unless many groups hold its entries.
const leastRefStep = 1000

// Next takes the reply to a step, and returns its count. If another step follows, words are its further ones.
func (s *TrimSteps) Next(reply resp.Value) (n int64, words [][]byte, more bool) {
	if len(reply.Elems) == 2 {
		return reply.Elems[0].Int, [][]byte{reply.Elems[1].Str}, true
	}
	n = reply.Int
	s.deleted += uint64(n)
	mayHaveStopped := n >= LeastTrimStep || s.t.refs != keepRef && n >= leastRefStep
	switch {
	case s.marked || !mayHaveStopped:
		return n, nil, false
	case s.t.limit == 0:
		return n, nil, true
	case s.deleted >= s.t.limit:
		return n, nil, false
	}
	return n, [][]byte{[]byte("LIMIT"), strconv.AppendUint(nil, s.t.limit-s.deleted, 10)}, true // the last LIMIT counts
}
