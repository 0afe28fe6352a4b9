package streams

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
)

// An XTRIM that is sent alone goes on in steps, and answers when all are done. The router ends each step with a mark, which
// Command.Check refuses from clients. A step that stops at its bound answers the mark for the next one beside its count:
//
//	XTRIM s MAXLEN 40000 _STEP                                  [32768, "_STEP 7 90000 90000 0 32768 0 0 0"]
//	XTRIM s MAXLEN 40000 "_STEP 7 90000 90000 0 32768 0 0 0"    17232
//
// The mark describes the stream at the first step. So the later steps spare newer entries, and end however fast these come.

const (
	stepMark       = "_STEP"
	stepMarkFormat = stepMark + " %d %d %d %d %d %d %d %d"
)

// trimProgress is the content of a mark.
type trimProgress struct {
	number  uint64 // Head.Number at the first step, like the next two
	added   uint64
	last    ID     // Head.LastEntry
	deleted uint64 // by the steps so far
	passed  passedBlocks
}

func isStepMark(word []byte) bool { return bytes.HasPrefix(word, []byte(stepMark)) }

func (p trimProgress) mark() []byte {
	return fmt.Appendf(nil, stepMarkFormat, p.number, p.added, p.last.MS, p.last.Seq, p.deleted,
		p.passed.before.MS, p.passed.before.Seq, p.passed.entries)
}

func parseStepMark(mark []byte) (p trimProgress, ok bool) {
	_, err := fmt.Sscanf(string(mark), stepMarkFormat, &p.number, &p.added, &p.last.MS, &p.last.Seq, &p.deleted,
		&p.passed.before.MS, &p.passed.before.Seq, &p.passed.entries)
	return p, err == nil
}

var errTrimRenamed = resp.Err("ERR the stream was renamed before the trim was done")

// trimStep runs the step of t that has a mark. h is the stream that has the name now, or nil.
func (tx *Tx) trimStep(name []byte, h *Head, t trimArgs, mark []byte) (resp.Value, error) {
	if tx.Level < level.TrimsFinish { // the router has heard of the upgrade before the leader
		return resp.Array(resp.Int(0), resp.Bulk(mark)), nil
	}
	p, isLater := parseStepMark(mark)
	rest, hasLimitLeft := t.after(p.deleted, tx.Settings().ChunkMaxEntries)
	switch {
	case !hasLimitLeft || !isLater && h == nil:
		return resp.Int(0), nil
	case !isLater:
		p = trimProgress{number: h.Number, added: h.Added, last: h.LastEntry}
	case h == nil || h.Number != p.number:
		return tx.missedStep(name, p.number)
	case t.by == trimMinID:
		t = rest
		t.givenMinID = t.minID
		t.minID = minID(t.minID, following(p.last))
	default:
		newer, err := tx.entriesSince(h, p)
		if err != nil {
			return resp.Value{}, err
		}
		t = rest
		t.maxLen, t.end = t.maxLen+newer, following(p.last)
	}
	t.resumed, t.passed = isLater, p.passed
	n, err := tx.trim(h, &t)
	if err != nil || !t.stopped {
		return resp.Int(int64(n)), err
	}
	p.deleted, p.passed = p.deleted+n, t.passed
	return resp.Array(resp.Int(int64(n)), resp.Bulk(p.mark())), nil
}

// entriesSince returns how many entries of h are newer than the first step. If they are cold or too many to count, it includes
// those that were deleted again, so that the trim rather deletes too few.
func (tx *Tx) entriesSince(h *Head, p trimProgress) (uint64, error) {
	added := min(h.Added-min(p.added, h.Added), math.MaxInt64)
	if h.coldFrom(following(p.last)) {
		return added, nil
	}
	work := 0
	n, err := tx.countRange(h, p.last, MaxID, &work)
	if work >= feedCountWork {
		n = max(n, added)
	}
	return n, err
}

// missedStep answers a step whose stream has lost its name. If it was deleted, the trim is done. If it was renamed, its
// records are still there, because they are stored under its slot and number.
func (tx *Tx) missedStep(name []byte, number uint64) (resp.Value, error) {
	reply := resp.Int(0)
	if err := tx.FlushRemoved(); err != nil { // or the answer would depend on whether the DEL is in the same batch
		return reply, err
	}
	for _, kind := range []byte{kindChunk, kindEntry} {
		prefix := slices.Clip(keyspace.ValuePrefix(kv.Slot(name), number))
		err := tx.Scan(append(prefix, kind), append(prefix, kind+1), func(_, _ []byte) (bool, error) {
			reply = errTrimRenamed
			return false, nil
		})
		if err != nil {
			return reply, fmt.Errorf("look for the records of %q: %w", name, err)
		}
	}
	return reply, nil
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
	case s.marked: // trims spare entries at this level, and then find no cut from the end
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

// A TrimReach says which new entries the further steps of trims could delete. The zero value reaches none.
type TrimReach struct{ before ID }

// Include extends r by a trim that does not run alone. Without marks, its further steps repeat its MINID.
func (r *TrimReach) Include(s TrimSteps) {
	if !s.marked && s.MayBeSeveral() {
		r.before = maxID(r.before, s.t.minID)
	}
}

// reachSkewMS is how far the clock of a shard's leader is taken to be behind that of a router, at most.
const reachSkewMS = 10_000

// Covers reports whether the entry of an XADD that is sent at nowMS may be within r.
func (r *TrimReach) Covers(xadd [][]byte, nowMS int64) bool {
	if r.before.IsZero() {
		return false
	}
	a, _ := parseAdd(xadd)
	if a.auto {
		a.id = ID{MS: uint64(max(nowMS-reachSkewMS, 0))}
	}
	return a.id.Less(r.before)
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
