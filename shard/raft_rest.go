package shard

import (
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/sizes"
)

// A record is committed as soon as a majority has it. A follower that answers after that has helped no client, but it has paid
// for a message and a sync. So on a busy shard the leader lets such a follower rest, and then sends it many records at once:
//
//	first follower    1  2  3  4  5  6  7  8  9
//	second follower    1                       2–9
//
// The rest ends when a record has waited for its commit for a restStep, so that the second follower takes over if the first one stalls.
const (
	// longestRest bounds a rest.
	longestRest = 20 * time.Millisecond
	// restStep is the least time between two looks whether the follower is needed.
	restStep = 5 * time.Millisecond
	// wakeFor is how long no follower rests after wakeFollowers.
	wakeFor = time.Second
)

// raftProgress is the part of *raft.Raft that tells how far the log is.
type raftProgress interface {
	LastIndex() uint64
	CommitIndex() uint64
}

// wakeFollowers ends all rests for a while, because somebody waits for every follower: a WAIT, or a transfer of the leadership.
func (sh *shared) wakeFollowers() { sh.noRestUntilNS.Store(sh.watch.now() + int64(wakeFor)) }

// rest lets a follower rest, unless wakeFollowers was called or the instance ends.
func (s *supervisor) rest(m *raft.AppendEntriesRequest, took time.Duration) {
	inst := s.current.Load()
	if inst == nil {
		return
	}
	holdAnswer(inst.raft, m, took, func(step time.Duration) bool {
		if s.watch.now() < s.noRestUntilNS.Load() || s.current.Load() != inst {
			return false
		}
		time.Sleep(step)
		return true
	})
}

// holdAnswer holds back the answer of a follower to m, if Raft does not need it. took is how long the follower needed for m.
// Raft sends that follower nothing but heartbeats meanwhile. sleep returns false to end the rest.
func holdAnswer(r raftProgress, m *raft.AppendEntriesRequest, took time.Duration, sleep func(time.Duration) bool) {
	catchesUp := len(m.Entries) == maxAppendEntries
	if len(m.Entries) == 0 || catchesUp || r.CommitIndex() < shownBy(m) {
		return
	}
	bytes := 0
	for _, l := range m.Entries {
		bytes += len(l.Data)
	}
	step := max(restStep, took)
	for left := longestRest; bytes <= sizes.Bulk && left >= step; left -= step {
		before := r.LastIndex()
		if !sleep(step) {
			return
		}
		idle, slow := r.LastIndex() == before, r.CommitIndex() < before
		if idle || slow {
			return
		}
	}
}
