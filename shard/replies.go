package shard

import (
	"math"
	"slices"
	"sync"

	"millrace/internal/base/limit"
	"millrace/internal/protocol/call"
)

// The bounds of a replyCache. At each bound the oldest are dropped. An inquiry comes within a
// fraction of a second after the election, so these cover more than a shard can apply meanwhile.
const (
	maxKeptReplies = 1 << 15
	maxKeptBytes   = 8 << 20
	// Replies above maxSmallReply count toward maxLargeBytes instead, so that they do not displace the others.
	maxSmallReply = 1 << 20
	maxLargeBytes = 2 * maxKeptReply
	// maxKeptReply is the size above which a reply is dropped at once. It covers any one job, because the reply to the
	// script of Sidekiq's scheduler is the only copy of its job.
	maxKeptReply = limit.CommandBytes
)

// replyCache holds the replies to the latest writes that carried a call.RequestID. It is in memory only,
// and no part of the replicated state: replicas may remember different amounts.
type replyCache struct {
	mu         sync.RWMutex
	kept       []keptReply // oldest first; guarded by mu, as all below
	bytes      int         // of the small replies in kept
	largeBytes int         // of the others
	// horizon is the greatest request ID, by term and then serial, that may have been applied but is not in kept.
	horizon call.RequestID
}

type keptReply struct {
	id    call.RequestID
	reply []byte
}

// add keeps the reply to a write that was applied.
func (r *replyCache) add(id call.RequestID, reply []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(reply) > maxKeptReply {
		r.forgetLocked(id)
		return
	}
	r.kept = append(r.kept, keptReply{id, reply})
	*r.bytesLocked(reply) += cap(reply)
	for len(r.kept) > maxKeptReplies || r.bytes > maxKeptBytes {
		r.dropLocked(r.kept[0])
		r.kept[0] = keptReply{}
		r.kept = r.kept[1:]
	}
	for r.largeBytes > maxLargeBytes {
		i := slices.IndexFunc(r.kept, func(k keptReply) bool { return len(k.reply) > maxSmallReply })
		r.dropLocked(r.kept[i])
		r.kept = slices.Delete(r.kept, i, i+1)
	}
}

// bytesLocked returns the sum toward which a reply counts.
func (r *replyCache) bytesLocked(reply []byte) *int {
	if len(reply) > maxSmallReply {
		return &r.largeBytes
	}
	return &r.bytes
}

// dropLocked accounts for a reply that the caller removes from kept.
func (r *replyCache) dropLocked(k keptReply) {
	r.forgetLocked(k.id)
	*r.bytesLocked(k.reply) -= cap(k.reply)
}

// missTerm notes that the state holds writes of term, and of earlier ones, that add has not seen.
func (r *replyCache) missTerm(term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forgetLocked(call.RequestID{Term: term, Serial: math.MaxUint64})
}

func (r *replyCache) forgetLocked(id call.RequestID) {
	if r.beyondHorizonLocked(id) {
		r.horizon = id
	}
}

func (r *replyCache) beyondHorizonLocked(id call.RequestID) bool {
	return id.Term > r.horizon.Term || id.Term == r.horizon.Term && id.Serial > r.horizon.Serial
}

// inquire answers an inquiry to the leader of term, which has applied its read index. So it has applied every
// record of an earlier term that will ever be committed.
func (r *replyCache) inquire(id call.RequestID, term uint64) call.Result {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, k := range slices.Backward(r.kept) {
		if k.id == id {
			return call.Result{Reply: append([]byte{byte(call.Applied)}, k.reply...)}
		}
	}
	switch {
	case term <= id.Term: // the write may still be on its way, or in the queue
		return call.Result{Err: call.ErrTimeout}
	case r.beyondHorizonLocked(id):
		return call.Result{Reply: []byte{byte(call.NeverApplied)}}
	}
	return call.Result{Reply: []byte{byte(call.Forgotten)}}
}
