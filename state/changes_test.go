package state_test

import (
	"sync/atomic"
	"testing"

	"millrace/state/statetest"
)

// TestChanges runs commands, one after the other, and checks how many changes each counts for
// INFO's rdb_changes_since_last_save.
func TestChanges(t *testing.T) {
	r := statetest.NewRig(t)
	var changes atomic.Uint64
	r.State.CountChanges(&changes)
	for _, c := range []struct {
		line string
		want uint64
	}{
		{"XADD s 1-0 f v", 1},
		{"XGROUP CREATE s g 0", 1},
		{"XREADGROUP GROUP g c STREAMS s >", 1},
		{"XREADGROUP GROUP g c STREAMS s 0", 0},
		{"XREADGROUP GROUP g new STREAMS s 0", 1},
		{"XACK s g 1-0", 1},
		{"XACK s g 1-0", 0},
		{"XADD s 1-0 f v", 0},
		{"XDEL s 9-9", 0},
		{"SET k v", 1},
		{"SET k v NX", 0},
		{"GETDEL k", 1},
		{"DEL k", 0},
		{"HSET h f v", 1},
		{"ZADD z 1 m", 1},
		{"EXPIREAT z 33177117420", 1},
		{"PERSIST h", 0},
	} {
		before := changes.Load()
		r.Do(c.line)
		if got := changes.Load() - before; got != c.want {
			t.Errorf("%s counts as %d changes, not %d", c.line, got, c.want)
		}
	}
}
