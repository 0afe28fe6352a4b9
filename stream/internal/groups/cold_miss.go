package groups

import (
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A walk of a group can meet a cold block that is not loaded. If the call has something to answer, the walk ends there, and
// the leader loads the block for the next call. Otherwise the call is undone, and repeated after the load. For example, the
// entries 1-0 to 3-0 are in a loaded block, and 4-0 is in an absent one:
//
//	XREADGROUP … COUNT 5 … >    answers 1-0 to 3-0, and wishes the next blocks
//	XREADGROUP … COUNT 5 … >    if these are still absent: ErrCold, load, and the same call again
//
// Counts and bounds, such as the lag, never wait for a block. Without it they err on the side of more work for the group.

// MaxColdPassed is the size of the cold blocks after which a walk ends at an absent block although it has nothing to answer.
// Otherwise a filter that passes over many entries could need more blocks than a call may have, and would never move on.
const MaxColdPassed = 4 << 20

// endsAtMiss reports whether err is a miss at which a walk ends with the work that it has done. answers says whether the
// reply has an entry. In a read it is always false, because a read can wait for its blocks.
func endsAtMiss(tx *store.Tx, err error, answers bool) bool {
	return err != nil && tx.Batch != nil && (answers || tx.ColdWeight() >= MaxColdPassed) && tx.Forgive(err)
}

// cutAtMiss returns err, unless it is a miss at which the read of this stream ends. Then it sets r.Cut.
func cutAtMiss(tx *store.Tx, r *StreamRead, limit *protocol.ReadLimit, err error) error {
	if !endsAtMiss(tx, err, limit.Entries > 0) {
		return err
	}
	r.Cut = true
	if limit.Entries == 0 {
		tx.TouchKey(&r.H.Key) // so that a blocked call goes on where this one had to end
	}
	return nil
}

// FirstEntryBetween returns the first entry of h from one ID to another, and whether there is one. It needs no cold block: without
// the block it returns the least ID that the entry could have.
func FirstEntryBetween(tx *store.Tx, h *store.Head, from, to streamid.ID) (first streamid.ID, ok bool, err error) {
	err = tx.WalkEntries(h, from, to, false, func(id streamid.ID, _ []byte) (bool, error) {
		first, ok = id, true
		return false, nil
	})
	if tx.Forgive(err) {
		return streamid.Greater(from, h.First), true, nil
	}
	return first, ok, err
}
