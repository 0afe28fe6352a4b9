package fitness

import (
	"testing"
	"time"
)

// A disk that hangs again and again keeps its node from leading for longer each time.
func TestHungDiskPausesGrow(t *testing.T) {
	tracker, now := NewTracker("a"), time.Unix(1e9, 0)
	for _, pause := range []time.Duration{firstPause, 2 * firstPause, 4 * firstPause} {
		tracker.Impair(now, HungDisk)
		now = now.Add(pause)
		if before, after := tracker.Judge(now.Add(-time.Second)), tracker.Judge(now); before != Recovering || after != Fit {
			t.Errorf("around the end of a pause of %v: %q and %q", pause, before, after)
		}
	}
}

// A node turns its clients away only if another one takes them.
func TestDrainedNodeIsNoRefuge(t *testing.T) {
	for reason, want := range map[Reason]bool{Fit: true, SlowDisk: true, Drained: false, Stopping: false} {
		tracker := NewTracker("a")
		tracker.Hear(time.Unix(1e9, 0), Report{Node: "b", Reason: reason})
		if got := tracker.OthersAreWell(); got != want {
			t.Errorf("beside a node that is %q: %v", reason, got)
		}
	}
}
