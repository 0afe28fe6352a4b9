package machine

import (
	"millrace/internal/format/growth"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/router/room"
	"millrace/shard"
	"millrace/state"
)

// New returns the machine over s, on a node with so much memory and so many replicas. The leader calls noSpace to learn whether the shard refuses commands
// that need room. In a build with the tag faults, the machine cannot apply some records.
func New(s *state.State, memoryBytes int64, replicas func() int, noSpace func() bool, headroom *room.Headroom) shard.Machine {
	ofReplica := func() int { return int(memoryBytes / int64(max(replicas(), 1))) }
	s.LimitFronts(func() int { return ofReplica() / frontShare })
	s.LimitCopies(func() int { return ofReplica() / copyShare })
	return withFaults(streamMachine{plainMachine{s}, noSpace, headroom, memoryBytes, replicas})
}

// The replicas of a node divide 1/frontShare of its memory among the chunks and IDs that their trims read ahead, and
// 1/copyShare among the copies of lists.
const (
	frontShare = 64
	copyShare  = 32
)

// streamMachine is the machine of a running replica. It bounds calls by the memory and the disk of its node.
type streamMachine struct {
	plainMachine
	noSpace     func() bool    // whether the shard refuses commands that need room
	headroom    *room.Headroom // of the node's disk
	memoryBytes int64          // of the node
	replicas    func() int     // on the node
}

// Due is that of the state, but streams add no entries by themselves while clients may not either.
func (m streamMachine) Due(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	if argv, againMS, err = m.State.Due(v, nowMS); m.noSpace() {
		argv = state.WithoutSpace(argv)
	}
	return argv, againMS, err
}

// OwnMemoryHalvings returns how often this node, as the leader, halves the budget of memory of a call.
func (m streamMachine) OwnMemoryHalvings() uint8 { return state.MemoryHalvings(m.memoryBytes) }

// Apply is that of the state, and counts the call's result against the room on the disk.
func (m streamMachine) Apply(b kv.Batch, nowMS int64, cmds [][][]byte) (replies []resp.Value, refusal *resp.Value, err error) {
	replies, refusal, err = m.State.Apply(b, nowMS, cmds)
	m.headroom.Wrote(m.Growth().Bytes)
	return replies, refusal, err
}

// OwnGrowthLimit implements shard.Budgeter.
func (m streamMachine) OwnGrowthLimit(cmds [][][]byte) growth.Limit { return m.headroom.Limit(cmds) }

// The replicas of a node divide 1/cacheShare of its memory among their caches of deferred writes. One needs the least to hold a
// batch, and has no use for more than the most.
const (
	cacheShare    = 16
	minCacheBytes = 256 << 10
	maxCacheBytes = 8 << 20
)

// CacheBytes implements shard.Executor.
func (m streamMachine) CacheBytes() int {
	return int(min(max(m.memoryBytes/cacheShare/int64(max(m.replicas(), 1)), minCacheBytes), maxCacheBytes))
}
