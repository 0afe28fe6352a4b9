package space

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/node/datadir"
)

// Flusher is the part of disk.Flusher that space needs.
type Flusher interface {
	Unflushed() (bytes uint64)
	Start() (done <-chan struct{}, wait func() error)
}

// makeRoomForFlush returns the bytes that the next flush will need. A flush that does not fit takes all the room that is left, so
// that the next record ends the process, and no deletion can free anything before that flush. So a nearly full disk is flushed
// early. If it is too late for that, the ballast is given up until there is room again. It stays on a disk without any room,
// because the program that has filled that disk would take the ballast's room as well.
func (s *Disk) makeRoomForFlush(u vfs.DiskUsage) (bytes uint64) {
	const earlyShare = 8 // of the free space
	if s.Flusher == nil {
		return 0
	}
	bytes, reserve := s.Flusher.Unflushed(), reserveOf(u.TotalBytes)
	switch {
	case s.lent && u.AvailBytes >= 2*(reserve+ballastSize(s.BallastBytes, u)):
		s.lent = false
		s.LayBallast(s.BallastBytes)
	case u.AvailBytes >= reserve || u.AvailBytes <= hollowBelow:
	case bytes >= u.AvailBytes && !s.lent:
		s.lent = true
		s.DropBallast()
	case bytes > u.AvailBytes/earlyShare && bytes < u.AvailBytes:
		s.Flusher.Start()
	}
	return bytes
}

// startRoom is the room that a start needs beside the bytes of the WALs and of the unflushed
// state, which it writes to tables.
const startRoom = 64 << 20

// Hint returns advice for the operator of a node whose disk is full.
func (s *Disk) Hint() string {
	need := int64(startRoom)
	if s.Flusher != nil {
		need += int64(s.Flusher.Unflushed())
	}
	for _, db := range []string{datadir.RaftlogDir, datadir.StateDir} {
		logs, _ := filepath.Glob(filepath.Join(s.Dir, db, "*.log")) // fails for a bad pattern only
		for _, path := range logs {
			if st, err := os.Stat(path); err == nil {
				need += st.Size()
			}
		}
	}
	hint := fmt.Sprintf("make %d MiB of room on the disk of %s", (need+1<<20-1)>>20, s.Dir)
	path := filepath.Join(s.Dir, ballastFile)
	if _, err := os.Stat(path); err == nil {
		hint += fmt.Sprintf("; or remove %s, start the node, find the largest keys with millrace key list, and delete some with millrace key delete", path)
	}
	return hint
}

const (
	// ballastFile only takes up room. When the disk is full, an operator removes it, so that
	// the node has room to start and clients can delete data. See also DropBallast.
	ballastFile = "ballast"
	// ballastShare limits the ballast to 1/20 of the disk. Its room must hold the memtables that a start rebuilds from the log,
	// because no deletion frees anything before they are flushed.
	ballastShare = 20
	// hollowBelow is the room that a file system may count for a file without any blocks of data.
	hollowBelow = 64 << 10
)

// LayBallast creates the ballast file, unless it has its blocks already or the disk has little room.
func (s *Disk) LayBallast(wantBytes int64) {
	u, err := s.FS.GetDiskUsage(s.Dir)
	if err != nil || wantBytes == 0 {
		return
	}
	path, size := filepath.Join(s.Dir, ballastFile), ballastSize(wantBytes, u)
	old, err := os.Stat(path)
	existed := err == nil
	if existed && !hollow(old, size) || !existed && !errors.Is(err, os.ErrNotExist) {
		return
	}
	if u.AvailBytes < 2*(size+reserveOf(u.TotalBytes)) {
		s.Log.Warn("no ballast file was made: the disk has little room", "free_bytes", u.AvailBytes)
		return
	}
	f, err := s.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		err = errors.Join(f.Preallocate(0, int64(size)), f.Close())
	}
	if err != nil {
		s.Log.Warn("no ballast file was made", "error", errors.Join(err, s.FS.RemoveAll(path)))
		return
	}
	if made, err := os.Stat(path); err == nil && hollow(made, size) {
		s.Log.Warn("the ballast file has no blocks, so that removing it frees no room", "path", path,
			"remedy", "reserve room with the tools of the file system, and set --ballast 0")
	} else if existed {
		s.Log.Warn("the ballast file had no blocks, and was made again", "path", path)
	}
}

// ballastSize returns the size of the ballast on a disk.
func ballastSize(wantBytes int64, u vfs.DiskUsage) uint64 {
	return min(uint64(wantBytes), u.TotalBytes/ballastShare)
}

// DropBallast removes the ballast file, if there is one, for a flush on a full disk. Pebble frees the room of a
// removed replica or a deleted key only after a flush, and the flush needs room first. The next start makes the file again.
func (s *Disk) DropBallast() {
	if err := s.FS.Remove(filepath.Join(s.Dir, ballastFile)); !errors.Is(err, os.ErrNotExist) {
		s.Log.Warn("the disk is too full for a flush, so the ballast file is given up", "error", err)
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
