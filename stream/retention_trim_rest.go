package streams

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// One run of a trim stops at a bound of work, because nothing else runs in the shard meanwhile. What it leaves is its rest.
// The router sends further steps for the rest of an XTRIM (retention_trim_steps.go). That is not possible for the trim of an
// XADD, or for an XTRIM in a transaction or a script. So the head keeps their rests, and _DUE deletes these entries.
//
// A rest spares the entries that were added after its trim. For example, XTRIM MAXLEN 100 stops early, and five XADDs
// follow. Then the stream ends up with 105 entries, as if the trim had been done at once. The rest does not know
// which of the older entries the trim keeps. So if two of these 100 are deleted meanwhile, two others stay in their place.

// restWork is the bound of an XADD's trim while _DUE has the rest of an earlier one. Otherwise each XADD of a pipeline would
// take a whole step, and their record would hold up the shard for the whole trim.
const restWork = 64

// trimRests is the part of a head with the rests of trims. It has at most one of each kind; see trimArgs.sameKind.
//
//	+---------------+---------------------------------------------------------------------------------+
//	| count uvarint | of each: by, refs, flags: u8 | maxLen uvarint | minID: short ID | limit uvarint |
//	|               | end: short ID | passed: before: short ID, entries uvarint                       |
//	+---------------+---------------------------------------------------------------------------------+
type trimRests []trimArgs

// The flags of a stored rest.
const (
	restApprox = 1 << iota
	restByAdd
)

func (rests trimRests) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(rests)))
	for _, t := range rests {
		var flags byte
		if t.approx {
			flags |= restApprox
		}
		if t.byAdd {
			flags |= restByAdd
		}
		b = append(b, byte(t.by), byte(t.refs), flags)
		b = binary.AppendUvarint(b, t.maxLen)
		b = t.minID.appendShort(b)
		b = binary.AppendUvarint(b, t.limit)
		b = t.end.appendShort(b)
		b = binary.AppendUvarint(t.passed.before.appendShort(b), t.passed.entries)
	}
	return b
}

func readTrimRests(r *keyspace.Reader) (rests trimRests) {
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		t := trimArgs{by: trimBy(r.U8()), refs: refPolicy(r.U8()), limitGiven: true}
		flags := r.U8()
		t.approx = flags&restApprox != 0
		t.byAdd = flags&restByAdd != 0
		t.maxLen = r.Uvarint()
		t.minID = readShortID(r)
		t.limit = r.Uvarint()
		t.end = readShortID(r)
		t.passed = passedBlocks{before: readShortID(r), entries: r.Uvarint()}
		r.Require(t.by == trimMaxLen || t.by == trimMinID)
		r.Require(t.refs <= ackedRef && flags <= restApprox|restByAdd)
		rests = append(rests, t)
	}
	return rests
}

func (rests trimRests) print() (text string) {
	for _, t := range rests {
		text += fmt.Sprintf(" trimRest=[by=%d refs=%d approx=%t byAdd=%t maxLen=%d minID=%v limit=%d end=%v passed=%v,%d]",
			t.by, t.refs, t.approx, t.byAdd, t.maxLen, t.minID, t.limit, t.end, t.passed.before, t.passed.entries)
	}
	return text
}

// spare keeps a new entry out of the rests.
func (rests trimRests) spare(id ID) {
	for i := range rests {
		if t := &rests[i]; t.by == trimMaxLen {
			t.maxLen, t.end = t.maxLen+1, minID(t.end, id)
		} else {
			t.minID = minID(t.minID, id)
		}
	}
}

// forget undoes spare for an entry that is deleted.
func (rests trimRests) forget(id ID) {
	for i := range rests {
		if t := &rests[i]; t.maxLen > 0 && !id.Less(t.end) {
			t.maxLen--
		}
	}
}

// sameKind reports whether two rests differ only in their numbers, so that one can stand for both.
func (t *trimArgs) sameKind(o trimArgs) bool {
	bothOrNoneLimited := (t.limit == 0) == (o.limit == 0)
	return t.by == o.by && t.refs == o.refs && t.approx == o.approx && t.byAdd == o.byAdd && bothOrNoneLimited
}

// after returns t with the part of its limit that so many deleted entries leave. ok is false if they have used it up.
func (t trimArgs) after(deleted, chunkMaxEntries uint64) (rest trimArgs, ok bool) {
	limit := t.effectiveLimit(chunkMaxEntries)
	if limit != math.MaxUint64 {
		t.limit, t.limitGiven = limit-min(deleted, limit), true
	}
	return t, deleted < limit
}

// trimOrLeave is trim for a command that cannot go on in steps. It leaves the rest to _DUE. A mirror repeats its trims by itself.
func (tx *Tx) trimOrLeave(h *Head, t trimArgs) (uint64, error) {
	run, end := t, following(h.LastEntry)
	if t.byAdd && len(h.rests) > 0 {
		run.stepWork = restWork
	}
	n, err := tx.trim(h, &run)
	if err != nil || !run.stopped || tx.Level < level.TrimsFinish || tx.mirroring {
		return n, err
	}
	rest, ok := t.after(n, tx.Settings().ChunkMaxEntries)
	if isBehindHeld := !run.passed.before.IsZero(); !ok || t.byAdd && isBehindHeld { // see maxHeldBlocks
		return n, nil
	}
	rest.limitGiven = true // as in one that was decoded
	rest.passed = run.passed
	if t.by == trimMaxLen {
		rest.end = end
	}
	if i := slices.IndexFunc(h.rests, rest.sameKind); i >= 0 {
		old := &h.rests[i]
		if rest.maxLen <= old.maxLen {
			old.maxLen, old.end = rest.maxLen, rest.end
		}
		old.minID = maxID(old.minID, rest.minID)
		old.limit = min(old.limit+rest.limit, math.MaxInt64)
	} else {
		h.rests = append(h.rests, rest)
	}
	tx.dirty(h)
	return n, tx.wake(h, tx.NowMS)
}

// finishTrims is the duty of a stream with rests. It works on the first one.
func finishTrims(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if len(h.rests) == 0 {
		return 0, 0, nil
	}
	t := h.rests[0]
	t.stepWork, t.resumed = most*retainWork, true
	// A duty is not undone if it misses a cold block. So only a run that has nothing else to delete may go into one.
	run := t
	run.byAdd = true
	n, err := tx.trimStart(h, &run)
	mayEndInBlock := !t.blocksOnly() && h.hasCold()
	if err == nil && n == 0 && !run.stopped && mayEndInBlock {
		run = t
		n, err = tx.trimStart(h, &run)
	}
	if err != nil {
		return 1, 0, err
	}
	rest, hasLimitLeft := h.rests[0].after(n, tx.Settings().ChunkMaxEntries)
	if mayHaveMore := run.stopped || n > 0; mayHaveMore && hasLimitLeft {
		rest.passed = run.passed
		h.rests[0] = rest
	} else {
		h.rests = h.rests[1:]
	}
	tx.dirty(h)
	if len(h.rests) > 0 {
		nextMS = tx.NowMS
	}
	return 1 + run.worked/retainWork, nextMS, nil
}
