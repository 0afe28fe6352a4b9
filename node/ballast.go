package node

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// ballastFile only takes up room. When the disk is full, an operator removes it, so that
	// the node has room to start and clients can delete data. See also dropBallast.
	ballastFile = "ballast"
	// ballastShare limits the ballast to 1/100 of the disk.
	ballastShare = 100
	// hollowBelow is the room that a file system may count for a file without any blocks of data.
	hollowBelow = 64 << 10
)

// layBallast creates the ballast file, unless it has its blocks already or the disk has little room.
func (n *Node) layBallast() {
	u, err := n.fs.GetDiskUsage(n.cfg.DataDir)
	if err != nil || n.cfg.BallastBytes == 0 {
		return
	}
	path, size := filepath.Join(n.cfg.DataDir, ballastFile), min(uint64(n.cfg.BallastBytes), u.TotalBytes/ballastShare)
	old, err := os.Stat(path)
	existed := err == nil
	if existed && !hollow(old, size) || !existed && !errors.Is(err, os.ErrNotExist) {
		return
	}
	if u.AvailBytes < 2*(size+reserveOf(u.TotalBytes)) {
		n.log.Warn("no ballast file was made: the disk has little room", "free_bytes", u.AvailBytes)
		return
	}
	f, err := n.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		err = errors.Join(f.Preallocate(0, int64(size)), f.Close())
	}
	if err != nil {
		n.log.Warn("no ballast file was made", "error", errors.Join(err, n.fs.RemoveAll(path)))
		return
	}
	if made, err := os.Stat(path); err == nil && hollow(made, size) {
		n.log.Warn("the ballast file has no blocks, so that removing it frees no room", "path", path,
			"remedy", "reserve room with the tools of the file system, and set --ballast 0")
	} else if existed {
		n.log.Warn("the ballast file had no blocks, and was made again", "path", path)
	}
}

// dropBallast removes the ballast file, if there is one, for the removal of a replica on a full disk. Pebble frees
// the replica's room only after a flush, and the flush needs room first. The next start makes the file again.
func (n *Node) dropBallast() {
	if err := n.fs.Remove(filepath.Join(n.cfg.DataDir, ballastFile)); !errors.Is(err, os.ErrNotExist) {
		n.log.Warn("the disk is too full to remove a replica, so the ballast file is given up", "error", err)
	}
}

// hollow reports whether a ballast that should take size bytes takes almost none, or less than half of its length.
// A copy of the file loses its blocks, and a file system that compresses or copies on write may accept a
// reservation without making it. A ballast that is only smaller than size, because the setting has changed, is not hollow.
func hollow(file os.FileInfo, size uint64) bool {
	st, ok := file.Sys().(*syscall.Stat_t)
	const blockBytes = 512 // the unit of st_blocks on every file system
	return ok && st.Blocks*blockBytes < max(file.Size()/2, int64(min(size, hollowBelow)))
}
