package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/tick"
)

// In a pod, TMPDIR is on the node's volume. An export that filled it would end the node, and with it the container
// and the export itself. Its files would stay, so that the node could not start again.

const (
	roomInterval = 20 * time.Millisecond
	maxRoomLeft  = 4 << 30
)

var errNoRoom = errors.New("the export stops, because it would fill the disk of TMPDIR")

// roomToLeave returns the bytes that must stay free on a disk whose usage at the start is u. That is twice a
// node's usual reserve, so that the node refuses no write. A small export works on a nearly full disk too.
func roomToLeave(u vfs.DiskUsage) uint64 { return min(maxRoomLeft, u.TotalBytes/10, u.AvailBytes/2) }

// leavingRoom runs work, and cancels it before it fills the disk of TMPDIR. Where the usage is unknown, it cancels nothing.
func leavingRoom(ctx context.Context, fs vfs.FS, work func(context.Context) error) error {
	dir := os.TempDir()
	first, err := fs.GetDiskUsage(dir)
	if err != nil {
		return work(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		for tick.Sleep(ctx, roomInterval) {
			if u, err := fs.GetDiskUsage(dir); err == nil && u.AvailBytes < roomToLeave(first) {
				cancel(fmt.Errorf("%w: %s had %d MiB free. Give it a directory with more room", errNoRoom, dir, first.AvailBytes>>20))
			}
		}
	})
	err = work(ctx)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errNoRoom) {
		return cause
	}
	return err
}
