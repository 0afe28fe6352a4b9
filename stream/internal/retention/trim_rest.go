package retention

import (
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// One run of a trim stops at a bound of work, because nothing else runs in the shard meanwhile. What it leaves is its rest.
// The router sends further steps for the rest of an XTRIM (trim_steps.go). That is not possible for the trim of an
// XADD, or for an XTRIM in a transaction or a script. So the head keeps their rests, and _DUE deletes these entries.
//
// A rest spares the entries that were added after its trim. For example, XTRIM MAXLEN 100 stops early, and five XADDs
// follow. Then the stream ends up with 105 entries, as if the trim had been done at once. The rest does not know
// which of the older entries the trim keeps. So if two of these 100 are deleted meanwhile, two others stay in their place.

// restWork is the bound of an XADD's trim while _DUE has the rest of an earlier one. Otherwise each XADD of a pipeline would
// take a whole step, and their record would hold up the shard for the whole trim.
const restWork = 64

// TrimOrLeave trims h for a command that cannot go on in steps, and returns the number of deleted entries. It leaves the rest to _DUE. A
// mirror repeats its trims by itself.
func TrimOrLeave(tx *store.Tx, h *store.Head, t protocol.TrimArgs) (uint64, error) {
	run, end := t, streamid.Following(h.LastEntry)
	if t.ByAdd && len(h.Rests) > 0 {
		run.StepWork = restWork
	}
	n, err := trim(tx, h, &run)
	if err != nil || !run.Stopped || tx.Level < level.TrimsFinish || tx.Mirroring {
		return n, err
	}
	rest, ok := restAfter(t, n, tx.Settings().ChunkMaxEntries)
	if isBehindHeld := !run.Passed.Before.IsZero(); !ok || t.ByAdd && isBehindHeld { // see maxHeldBlocks
		return n, nil
	}
	rest.LimitGiven = true // as in one that was decoded
	rest.Passed = run.Passed
	if t.By == protocol.TrimMaxLen {
		rest.End = end
	}
	if i := slices.IndexFunc(h.Rests, rest.SameKind); i >= 0 {
		old := &h.Rests[i]
		if rest.MaxLen <= old.MaxLen {
			old.MaxLen, old.End = rest.MaxLen, rest.End
		}
		old.MinID = streamid.Greater(old.MinID, rest.MinID)
		old.Limit = min(old.Limit+rest.Limit, math.MaxInt64)
	} else {
		h.Rests = append(h.Rests, rest)
	}
	tx.Dirty(h)
	return n, tx.Wake(h, tx.NowMS)
}

// FinishTrims is the duty of a stream with rests. It works on the first one.
func FinishTrims(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if len(h.Rests) == 0 {
		return 0, 0, nil
	}
	t := h.Rests[0]
	t.StepWork, t.Resumed = most*retainWork, true
	// A duty is not undone if it misses a cold block. So only a run that has nothing else to delete may go into one.
	run := t
	run.ByAdd = true
	n, err := TrimStart(tx, h, &run)
	mayEndInBlock := !t.BlocksOnly() && h.HasCold()
	if err == nil && n == 0 && !run.Stopped && mayEndInBlock {
		run = t
		n, err = TrimStart(tx, h, &run)
	}
	if err != nil {
		return 1, 0, err
	}
	rest, hasLimitLeft := restAfter(h.Rests[0], n, tx.Settings().ChunkMaxEntries)
	if mayHaveMore := run.Stopped || n > 0; mayHaveMore && hasLimitLeft {
		rest.Passed = run.Passed
		h.Rests[0] = rest
	} else {
		h.Rests = h.Rests[1:]
	}
	tx.Dirty(h)
	if len(h.Rests) > 0 {
		nextMS = tx.NowMS
	}
	return 1 + run.Worked/retainWork, nextMS, nil
}

// restAfter returns t with the part of its limit that so many deleted entries leave. ok is false if they have used it up.
func restAfter(t protocol.TrimArgs, deleted, chunkMaxEntries uint64) (rest protocol.TrimArgs, ok bool) {
	limit := effectiveLimit(&t, chunkMaxEntries)
	if limit != math.MaxUint64 {
		t.Limit, t.LimitGiven = limit-min(deleted, limit), true
	}
	return t, deleted < limit
}
