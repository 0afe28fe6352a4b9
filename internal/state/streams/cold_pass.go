package streams

import (
	"errors"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
)

// From level 4 on, an XREADGROUP with ">" passes over the entries whose blocks are not loaded, if it may deliver others before
// them. So a bucket that is away stops only the cold entries themselves:
//
//	the cold entry is            the call goes on with
//	a retry                      later retries, and new entries
//	ready in an ordered group    the entries of other keys; its own key stays busy
//	claimable                    new entries
//	new                          the next stream
//
// The leader loads the blocks for a later call. If the call finds nothing else, it misses after all, so that a null never hides
// an entry.

const (
	// maxPassed bounds the retries that a call passes over in one stream, and likewise the ready entries.
	maxPassed = 1000
	// maxPassedBlocks bounds the absent blocks that a call looks for in one stream. Then it passes over all cold entries.
	maxPassedBlocks = 16
)

// passOver reports whether err is a miss after which the call goes on with other entries.
func (tx *Tx) passOver(r *groupRead, limit *readLimit, err error) bool {
	m, ok := errors.AsType[*cold.Miss](err)
	if !ok || tx.Level < level.Four || tx.Batch == nil {
		return false
	}
	r.absent = append(r.absent, m.Need[0])
	if limit.passed == nil {
		limit.passed = m
	}
	return tx.forgive(err)
}

// getOrPass is entries.get for an entry that the call may pass over. passed reports whether it has to.
func (tx *Tx) getOrPass(r *groupRead, limit *readLimit, entries *entryCursor, id ID) (raw []byte, exists, passed bool, err error) {
	if len(r.absent) > 0 && r.h.isCold(id) && !id.Less(r.h.First) {
		within := func(ref cold.Ref) bool { return !id.Less(ID(ref.First)) && !ID(ref.Last).Less(id) }
		if len(r.absent) >= maxPassedBlocks || slices.ContainsFunc(r.absent, within) {
			return nil, false, true, nil
		}
	}
	if raw, exists, err = entries.get(id); err != nil && tx.passOver(r, limit, err) {
		return nil, false, true, nil
	}
	return raw, exists, false, err
}

// missUnanswered returns the miss of a call that has passed over entries and has none to answer. But a call that has
// reached a bound of its work must not be undone, because the next one would get no further.
func (tx *Tx) missUnanswered(reads []groupRead, limit *readLimit) error {
	if limit.passed == nil || limit.entries > 0 {
		return nil
	}
	if limit.skips > 0 && limit.examined < maxExamined && !limit.dropped && tx.coldWeight() < maxColdPassed {
		tx.miss = limit.passed
		tx.miss.Passed = true
		return tx.miss
	}
	for i := range reads {
		tx.TouchKey(&reads[i].h.Key) // so that a blocked call goes on where this one had to end
	}
	return nil
}
