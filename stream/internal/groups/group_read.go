package groups

import (
	"millrace/internal/format/cold"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// StreamRead is one stream of an XREADGROUP.
type StreamRead struct {
	H     *store.Head
	G     *store.Group
	Fresh bool        // whether the ID is ">", which asks for new entries
	After streamid.ID // otherwise the history is read after this ID
	Owned bool        // whether CLAIM passes over the entries without an owner, because MAX-PENDING has no place for them
	Cut   bool        // whether the read has ended at an absent cold block; see cutAtMiss

	Unfinished bool // whether a history has stopped before a last delivery, or at its share of the work

	Claims  bool           // whether CLAIM holds for this stream
	Begun   bool           // whether the reply has come to this stream
	Entries []resp.Value   // its entries so far
	Listed  store.SpanList // their IDs, if the result is stored; see recall.go

	Absent  []cold.Ref           // the blocks whose entries it passes over; see cold_pass.go
	Retried map[streamid.ID]bool // the retries in the reply that are after the position of the group
}

// HasNew reports whether the stream has entries after the position of the group, and the position may move.
func (r *StreamRead) HasNew() bool {
	return r.H.Length > 0 && r.G.Delivered.Less(r.H.LastEntry) && !r.G.Order.Stopped() && !r.G.Rewinding()
}

// NoteRetried makes the position of the group pass over id.
func (r *StreamRead) NoteRetried(id streamid.ID) {
	if r.Retried == nil {
		r.Retried = map[streamid.ID]bool{}
	}
	r.Retried[id] = true
}

// CountFresh returns the number of new and ready entries of g. If that is not known, it counts all entries of h as new.
func CountFresh(g *store.Group, h *store.Head) int {
	fresh := g.ReadyParked(h)
	if g.Refilters() {
		fresh++
	}
	if (&StreamRead{H: h, G: g}).HasNew() {
		n, ok := g.Unread(h)
		if !ok {
			n = int64(h.Length)
		}
		fresh += int(max(n, 1))
	}
	return fresh
}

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
