// Package machine builds the state machine of a data shard. Packages stream and shard do not know each other, and meet here,
// so that a running node and the trial of a record on a stopped one apply records in the same way.
package machine

import (
	"millrace/internal/format/ability"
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
	return withFaults(streamMachine{s, noSpace, headroom, memoryBytes, replicas})
}

// The replicas of a node divide 1/frontShare of its memory among the chunks and IDs that their trims read ahead, and
// 1/copyShare among the copies of lists.
const (
	frontShare = 64
	copyShare  = 32
)

// streamMachine hands the state machine of Redis Streams to a shard. Package state does
// not know the shard's interfaces, so its blocked commands are passed on here.
type streamMachine struct {
	*state.State
	noSpace     func() bool    // whether the shard refuses commands that need room
	headroom    *room.Headroom // of the node's disk
	memoryBytes int64          // of the node
	replicas    func() int     // on the node
}

var (
	_ ability.All[shard.Blocked] = streamMachine{}
	_ shard.Popper               = (*state.Blocked)(nil)
)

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

// OwnGrowthLimit implements ability.GrowthBounded.
func (m streamMachine) OwnGrowthLimit(cmds [][][]byte) growth.Limit { return m.headroom.Limit(cmds) }

// The replicas of a node divide 1/cacheShare of its memory among their caches of deferred writes. One needs the least to hold a
// batch, and has no use for more than the most.
const (
	cacheShare    = 16
	minCacheBytes = 256 << 10
	maxCacheBytes = 8 << 20
)

// CacheBytes implements ability.Deferrable.
func (m streamMachine) CacheBytes() int {
	return int(min(max(m.memoryBytes/cacheShare/int64(max(m.replicas(), 1)), minCacheBytes), maxCacheBytes))
}

// Block implements shard.Blocker.
func (m streamMachine) Block(argv [][]byte) shard.Blocked { return m.State.Block(argv) }
