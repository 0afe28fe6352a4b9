package state_test

import (
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

func TestSmallNodesGiveCallsLessMemory(t *testing.T) {
	for mib, want := range map[int64]uint8{4096: 0, 512: 0, 511: 1, 256: 1, 128: 2, 64: 3, 1: 3} {
		if got := state.MemoryHalvings(mib << 20); got != want {
			t.Errorf("%d MiB: %d halvings, want %d", mib, got, want)
		}
	}
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	writes := statetest.Commands(repeated("SETRANGE k 4000000 x", 6)...)
	const script = `return #('x'):rep(4e7)`
	c.State.SetMemoryHalvings(3)
	if got := resp.Print(c.Apply(writes...)[0], 2); !strings.Contains(got, "more than 32 MiB of memory; send it in parts, or give the nodes more --memory") {
		t.Error(got)
	}
	c.Want(script, "0", "more than 32 MiB of memory, and was undone. Let it do less at a time, or raise --memory of the nodes")
	c.Want(`return ('x'):rep(15e6)`, "0", "more than 14 MiB of replies")
	c.WantShown("EXISTS k", ":0")
	c.State.SetMemoryHalvings(2)
	if got := resp.Print(c.Apply(writes...)[0], 2); got != ":4000001" {
		t.Error(got)
	}
	c.Want(script, "0", ":40000000")
}

// lockLog is a sync.Locker that notes its uses.
type lockLog struct{ strings.Builder }

func (l *lockLog) Lock()   { l.WriteString("(") }
func (l *lockLog) Unlock() { l.WriteString(")") }

// Only a call with much memory takes the lock of the node, and it gives the lock back even if it is refused.
func TestLargeCallsRunOneAtATime(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	var log lockLog
	c.State.ShareLargeCalls(&log)
	c.Want(`return #('x'):rep(1e6)`, "0", ":1000000")
	c.Want(`return #('x'):rep(4e7) + #('y'):rep(1e6)`, "0", ":41000000")
	c.Want(`local s = ('x'):rep(4e7) return s:rep(100)`, "0", "OVERBUDGET")
	if got := log.String(); got != "()()" {
		t.Errorf("the lock was used as %q", got)
	}
}
