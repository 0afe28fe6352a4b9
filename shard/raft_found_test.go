package shard

import (
	"testing"
	"time"
)

// TestFirstElection shows that the first founder leads a new shard as soon as all founders have
// opened their replicas. The heartbeat time-out is longer than the test may last, so that
// Raft's own timer elects nobody.
func TestFirstElection(t *testing.T) { onFakeClock(t, testFirstElection) }

func testFirstElection(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.founders = []string{"b", "c", "a"}
	c.tune = func(_ string, cfg *Config) { cfg.Timing.Heartbeat = 10 * testPatience }
	c.startAll()
	if n := c.leader(); n.id != "b" {
		t.Errorf("%s leads, not b", n.id)
	}
	c.eventually("every founder follows b in the first term", func() bool {
		for _, id := range c.ids {
			if st := c.nodes[id].shard.Status(); st.Leader != "b" || st.Term != 2 {
				return false
			}
		}
		return true
	})
}

// TestFirstElectionWithout shows that a shard gets its first leader also without its first
// founder, and that closing a founder that waits for the others does not wait for them.
func TestFirstElectionWithout(t *testing.T) { onFakeClock(t, testFirstElectionWithout) }

func testFirstElectionWithout(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.start("b")
	c.start("c")
	c.leader("b", "c")

	alone := newTestCluster(t, "a", "b", "c")
	alone.tune = func(_ string, cfg *Config) { cfg.Timing.Heartbeat = 10 * testPatience }
	alone.start("a")
	begin := time.Now()
	alone.stop("a")
	if took := time.Since(begin); took > testPatience {
		t.Errorf("closing took %v", took)
	}
}
