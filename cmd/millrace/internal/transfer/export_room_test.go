package transfer

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/tick"
)

// fillingDisk has 10,000 MiB, and loses one of them with each millisecond.
type fillingDisk struct {
	vfs.FS
	full time.Time
}

func (d fillingDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 10_000 << 20, AvailBytes: uint64(time.Until(d.full).Milliseconds()) << 20}, nil
}

func TestExportLeavesRoom(t *testing.T) {
	for _, tc := range []struct {
		freeMiB, neededMiB int
		want               error
	}{
		{5000, 3900, nil}, {5000, 4100, errNoRoom}, {200, 50, nil}, {200, 150, errNoRoom},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := leavingRoom(t.Context(), fillingDisk{full: time.Now().Add(time.Duration(tc.freeMiB) * time.Millisecond)}, func(ctx context.Context) error {
				tick.Sleep(ctx, time.Duration(tc.neededMiB)*time.Millisecond)
				return ctx.Err()
			})
			if !errors.Is(err, tc.want) {
				t.Errorf("%d of %d MiB: %v, want %v", tc.neededMiB, tc.freeMiB, err, tc.want)
			}
		})
	}
}
