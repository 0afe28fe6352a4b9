package node

import (
	"testing"
	"time"

	"millrace/internal/format/overdue"
	"millrace/node/internal/census"
)

func TestSeriesLeaveOutOverdueShards(t *testing.T) {
	fresh, old := new(census.Table), new(census.Table)
	fresh.At, old.At = time.Now(), time.Now().Add(-overdue.After-time.Second)
	if got := withoutOverdue(map[uint32]*census.Table{1: fresh, 2: old}); len(got) != 1 || got[1] != fresh {
		t.Errorf("the tables are %v, want only that of shard 1", got)
	}
}
