package streams

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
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
//
// Retries and ready entries are not in the order of their IDs, so local ones may lie behind any number of cold ones. After maxPassed
// cold ones, a call looks only for local ones, and the group remembers how far it has come (localBounds). If this search
// reaches the bound of a call's work, the call may answer null, and the next one goes on. Dead letters pass cold entries in the same way.

const (
	// maxPassed bounds the retries that a call passes over at the head of the line in one stream, and likewise the ready entries.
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

// groupLocal is the bit in the version of a group's record that says that localBounds follow. It needs level 4.
const groupLocal = 64

// localBounds says where the searches for a group's local entries go on. A zero bound means the head of the line.
//
//	+------------------------------------------+--------------+
//	| retry, spent: each due uvarint, short ID | rank uvarint |
//	+------------------------------------------+--------------+
type localBounds struct {
	retry claimPlace // all retries before it are cold
	spent claimPlace // all spent entries before it are cold
	rank  uint64     // all ready entries of a lower rank are cold
}

func (l localBounds) append(b []byte) []byte {
	for _, at := range [...]claimPlace{l.retry, l.spent} {
		b = at.id.appendShort(binary.AppendUvarint(b, at.due))
	}
	return binary.AppendUvarint(b, l.rank)
}

func readLocalBounds(r *keyspace.Reader) localBounds {
	return localBounds{claimPlace{r.Uvarint(), readShortID(r)}, claimPlace{r.Uvarint(), readShortID(r)}, r.Uvarint()}
}

// print shows l in words; nothing if it is zero.
func (l localBounds) print() string {
	if l == (localBounds{}) {
		return ""
	}
	return fmt.Sprintf(" local=[retry=%d,%v spent=%d,%v rank=%d]", l.retry.due, l.retry.id, l.spent.due, l.spent.id, l.rank)
}

// eachLocalTurn is eachTurn without the runs that have only cold entries. It takes one from skips for each of these.
// The caller keeps next in g.local.
func (tx *Tx) eachLocalTurn(h *Head, g *group, within turnRange, skips *int, f func(id ID, p pendingEntry) (bool, error)) (next claimPlace, err error) {
	from, below := within.from, within.below
	if err := tx.writeRuns(h, g); err != nil {
		return from, err
	}
	i, err := tx.runAt(h, g, h.hotFrom())
	if err != nil {
		return from, err
	}
	next, err = tx.eachTurnBut(h, g, turnRange{from, below}, skippedRuns{before: g.runs[i].start, left: skips}, f)
	tx.changedGroup(h, g)
	return next, err
}

func maxPlace(a, b claimPlace) claimPlace {
	if a.less(b) {
		return b
	}
	return a
}

// buryLocal makes letters of the local entries that are spent while a cold one waits for its block, within about so many units.
// It reports whether some may be left.
func (tx *Tx) buryLocal(h *Head, g *group, most int) (more bool, err error) {
	before, buried, skips := tx.Spent, 0, min(max(most, 1), maxPassed)
	below := spentBelow(tx.NowMS)
	g.local.spent, err = tx.eachLocalTurn(h, g, turnRange{maxPlace(g.local.spent, g.retry.finalFrom), below}, &skips, func(id ID, e pendingEntry) (bool, error) {
		switch {
		case h.isCold(id):
			return true, nil
		case !g.retry.buries(tx.NowMS) || buried > 0 && tx.Spent-before >= most:
			return false, nil
		}
		buried++
		return tx.bury(h, g, id, e)
	})
	return g.local.spent.less(below) && g.retry.buries(tx.NowMS), err
}

// takeLocal delivers the ready entries below a rank that are not cold.
func (o *orderedRead) takeLocal(below uint64, entries *entryCursor) (err error) {
	rank := &o.g.local.rank
	for *rank = max(*rank, o.firstRank); err == nil && *rank < below && o.goesOn() && !entries.exhausted(); {
		var k *busyKey
		if k, err = o.ofRank(*rank); err == nil && k != nil && !o.h.isCold(k.id) {
			err = o.takeReadyOf(k, entries)
		} else {
			o.examine(nil)
			*rank++
		}
	}
	return err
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
