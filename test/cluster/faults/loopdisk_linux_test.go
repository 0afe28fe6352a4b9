package faults

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"millrace/test/cluster"
)

const (
	loopDiskBytes = 4 << 30 // the image is sparse

	// ext4 and XFS share the ioctl that stops a file system: EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN.
	// With its flag NOLOGFLUSH, neither data nor the journal is written any more.
	shutdownIoctl = 0x8004587d
	noLogFlush    = 2
)

// loopDisk is a real file system in an image file, which can lose its power.
type loopDisk struct {
	t      *testing.T
	fsType string // ext4 or xfs
	image  string
	dir    string // the mount point
}

// newLoopDisk makes and mounts a file system. It is gone when the test ends.
func newLoopDisk(t *testing.T, fsType string) *loopDisk {
	t.Helper()
	tmp, err := filepath.EvalSymlinks(t.TempDir()) // the kernel names the image by its real path
	if err != nil {
		t.Fatal(err)
	}
	d := &loopDisk{t: t, fsType: fsType, image: filepath.Join(tmp, "image"), dir: filepath.Join(tmp, "disk")}
	d.run("truncate", "--size", fmt.Sprint(loopDiskBytes), d.image)
	d.run("mkfs."+fsType, "-q", d.image)
	d.run("mkdir", d.dir)
	d.mount()
	t.Cleanup(func() { unix.Unmount(d.dir, unix.MNT_DETACH) }) // it fails if the test ended between unmount and mount
	return d
}

func (d *loopDisk) run(name string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

// mount mounts the image on a loop device, which the kernel frees at the unmount.
func (d *loopDisk) mount() {
	d.t.Helper()
	d.run("mount", "-t", d.fsType, "-o", "loop", d.image, d.dir)
}

// cut stops the file system at once. All that the kernel has not yet given to the device is lost. Any goroutine may call it.
func (d *loopDisk) cut() error {
	fd, err := unix.Open(d.dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	// Without the mount, the ioctl would stop a file system of the machine.
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	backing, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil || strings.TrimSpace(string(backing)) != d.image {
		return fmt.Errorf("%s is not on the loop device of %s: %q, %v", d.dir, d.image, backing, err)
	}
	return unix.IoctlSetPointerInt(fd, shutdownIoctl, noLogFlush)
}

// remount brings the file system back after a cut, which replays its journal. No process may have a file of it open.
func (d *loopDisk) remount() {
	d.t.Helper()
	cluster.Eventually(d.t, "the disk is unmounted", func() bool { return unix.Unmount(d.dir, 0) == nil })
	d.mount()
}
