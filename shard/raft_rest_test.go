package shard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/sizes"
	"millrace/internal/protocol/call"
)

// madeUpLog is a log whose ends a test moves.
type madeUpLog struct{ last, commit uint64 }

func (l *madeUpLog) LastIndex() uint64   { return l.last }
func (l *madeUpLog) CommitIndex() uint64 { return l.commit }

func TestRest(t *testing.T) {
	busy := func(l *madeUpLog) { l.commit, l.last = l.last, l.last+1 }
	records := func(n, bytes int) (logs []*raft.Log) {
		for range n {
			logs = append(logs, &raft.Log{Index: 9, Data: make([]byte, bytes)})
		}
		return logs
	}
	for _, tc := range []struct {
		name    string
		records []*raft.Log
		commit  uint64
		took    time.Duration
		step    func(*madeUpLog)
		want    time.Duration
	}{
		{"the others commit record after record", records(1, 10), 9, time.Millisecond, busy, longestRest},
		{"the answer is needed for the commit", records(1, 10), 8, time.Millisecond, busy, 0},
		{"the shard is idle", records(1, 10), 9, time.Millisecond, func(l *madeUpLog) { l.commit = l.last }, restStep},
		{"the others stall", records(1, 10), 9, time.Millisecond, func(l *madeUpLog) { l.last++ }, restStep},
		{"steps are as long as a slow disk needs", records(1, 10), 9, 8 * time.Millisecond, busy, 16 * time.Millisecond},
		{"the follower is slower than a rest", records(1, 10), 9, time.Second, busy, 0},
		{"it catches up with many records", records(maxAppendEntries, 10), 9, time.Millisecond, busy, 0},
		{"it catches up with many bytes", records(2, sizes.Bulk), 9, time.Millisecond, busy, 0},
		{"the message has no record", nil, 9, time.Millisecond, busy, 0},
	} {
		log, got := &madeUpLog{last: 10, commit: tc.commit}, time.Duration(0)
		holdAnswer(log, &raft.AppendEntriesRequest{Entries: tc.records}, tc.took, func(d time.Duration) bool {
			got += d
			tc.step(log)
			return true
		})
		if got != tc.want {
			t.Errorf("%s: a rest of %v, want %v", tc.name, got, tc.want)
		}
	}
}

// Only the question of a WAIT keeps followers from resting. The controller asks for the status all the time.
func TestWaitEndsRests(t *testing.T) { onFakeClock(t, testWaitEndsRests) }

func testWaitEndsRests(t *testing.T) {
	c := newTestCluster(t, "a")
	c.startAll()
	n := c.leader()
	for _, tc := range []struct {
		request string
		awake   bool
	}{{"STATUS", false}, {"PROGRESS", true}} {
		before := n.shard.watch.now()
		n.mustDo(t, call.Admin, tc.request)
		if got := n.shard.noRestUntilNS.Load() > before; got != tc.awake {
			t.Errorf("after %s, followers stay awake: %v", tc.request, got)
		}
	}
}
