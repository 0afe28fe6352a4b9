package node

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/raftlog"
	"millrace/raftlog/disk"
)

func TestExitCode(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want int
	}{
		{nil, 0},
		{errors.New("anything"), 1},
		{datadir.ErrInUse, 1},
		{fs.ErrPermission, 1},
		{syscall.EROFS, 1},
		{datadir.ErrForeign, 1},
		{level.ErrMisfit, 13},
		{datadir.Classify(disk.ErrNewerFormat), 13},
		{datadir.Classify(disk.ErrLocked), 1},
		{datadir.Classify(raftlog.ErrForeign), 1},
		{fmt.Errorf("%w: shards", ErrConfig), 2},
		{fmt.Errorf("%w: start it elsewhere", ErrRemoved), 13},
		{fmt.Errorf("node.json: %w", syscall.ENOSPC), 10},
		{datadir.Classify(syscall.EDQUOT), 10},
		{fmt.Errorf("sync: %w", syscall.EIO), 11},
		{datadir.Classify(syscall.EIO), 11},
		{&datadir.DiskError{Class: disk.Hung, Err: syscall.EIO}, 15},
		{datadir.ErrIdentity, 12},
		{datadir.Classify(fmt.Errorf("open: %w", disk.ErrCorrupt)), 12},
		{errors.Join(errors.New("also"), fmt.Errorf("shard 1: %w", datadir.Corrupt(errors.New("x")))), 12},
	} {
		if got := ExitCode(tc.err); got != tc.want {
			t.Errorf("%v: exit code %d, want %d", tc.err, got, tc.want)
		}
	}
}
