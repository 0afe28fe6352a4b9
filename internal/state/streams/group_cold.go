package streams

// A walk of a group can meet a cold block that is not loaded. If the call has something to answer, the walk ends there, and
// the leader loads the block for the next call. Otherwise the call is undone, and repeated after the load. For example, the
// entries 1-0 to 3-0 are in a loaded block, and 4-0 is in an absent one:
//
//	XREADGROUP … COUNT 5 … >    answers 1-0 to 3-0, and wishes the next blocks
//	XREADGROUP … COUNT 5 … >    if these are still absent: ErrCold, load, and the same call again
//
// Counts and bounds, such as the lag, never wait for a block. Without it they err on the side of more work for the group.

// maxColdPassed is the size of the cold blocks after which a walk ends at an absent block although it has nothing to answer.
// Otherwise a filter that passes over many entries could need more blocks than a call may have, and would never move on.
const maxColdPassed = 4 << 20

// coldWeight returns the bytes of the cold blocks that the call has used. Small blocks weigh more, because a call's number
// of blocks is bounded too.
func (tx *Tx) coldWeight() int {
	return max(tx.coldBytes, len(tx.coldUsed)*(maxCallColdBytes/maxCallColdBlocks))
}

// endsAtMiss reports whether err is a miss at which a walk ends with the work that it has done. answers says whether the
// reply has an entry. In a read it is always false, because a read can wait for its blocks.
func (tx *Tx) endsAtMiss(err error, answers bool) bool {
	return err != nil && tx.Batch != nil && (answers || tx.coldWeight() >= maxColdPassed) && tx.forgive(err)
}

// cutAt returns err, unless it is a miss at which the read of this stream ends. Then it sets r.cut.
func (tx *Tx) cutAt(r *groupRead, limit *readLimit, err error) error {
	if !tx.endsAtMiss(err, limit.entries > 0) {
		return err
	}
	r.cut = true
	if limit.entries == 0 {
		tx.TouchKey(&r.h.Key) // so that a blocked call goes on where this one had to end
	}
	return nil
}

// wishUnread asks for the cold blocks that g reads next.
func (tx *Tx) wishUnread(h *Head, g *group) error {
	if !h.hasCold() || g.withholds() || !g.delivered.Less(h.LastEntry) {
		return nil
	}
	return tx.wishAhead(h, maxID(following(g.delivered), h.First))
}

// coldFrom reports whether a walk over the entries of h from id on begins among cold ones.
func (h *Head) coldFrom(id ID) bool { return h.hasCold() && h.isCold(maxID(id, h.First)) }

// firstBetween returns the first entry of h from one ID to another, and whether there is one. It needs no cold block: without
// the block it returns the least ID that the entry could have.
func (tx *Tx) firstBetween(h *Head, from, to ID) (first ID, ok bool, err error) {
	err = tx.walkEntries(h, from, to, false, func(id ID, _ []byte) (bool, error) {
		first, ok = id, true
		return false, nil
	})
	if tx.forgive(err) {
		return maxID(from, h.First), true, nil
	}
	return first, ok, err
}
