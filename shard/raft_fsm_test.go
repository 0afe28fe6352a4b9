package shard

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/protocol/call"
)

// applyBatches counts batches of the state and the records in them.
type applyBatches struct{ batches, records atomic.Int64 }

func (m *applyBatches) Committed(int, int, call.Stages) {}
func (m *applyBatches) Applied(records int, _ time.Duration) {
	m.batches.Add(1)
	m.records.Add(int64(records))
}
func (m *applyBatches) ReadIndex(int, time.Duration, bool) {}

// Followers apply records together that come in quick succession, and the last ones soon after they have come.
func TestFollowersApplyTogether(t *testing.T) { onFakeClock(t, testFollowersApplyTogether) }

func testFollowersApplyTogether(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	counts := map[string]*applyBatches{}
	c.tune = func(id string, cfg *Config) {
		counts[id] = &applyBatches{}
		cfg.Metrics = counts[id]
	}
	c.startAll()
	n := c.leader()
	follower := counts[c.others(n.id)[0]]
	for i := 0; follower.records.Load() < follower.batches.Load()+20; i++ {
		if i == 10_000 {
			t.Fatalf("%d records were applied in %d batches", follower.records.Load(), follower.batches.Load())
		}
		n.mustDo(t, call.Write, "APPEND", "k", fmt.Sprint(i))
	}
	c.converge()
}
