package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// deviceWritten returns the bytes that were written so far to the block device that holds dir. It
// reports false for a file system without a device of its own, such as tmpfs, overlayfs or btrfs.
func deviceWritten(dir string) (int64, bool) {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return 0, false
	}
	b, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	f := strings.Fields(string(b))
	if err != nil || len(f) < 7 {
		return 0, false
	}
	sectors, err := strconv.ParseInt(f[6], 10, 64) // of 512 bytes, on any device
	return sectors * 512, err == nil
}

// evict drops the clean pages of all files below dir from the page cache. It skips files that
// vanish meanwhile, because their servers are running.
func evict(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var f *os.File
		if err == nil && d.Type().IsRegular() {
			if f, err = os.Open(path); err == nil {
				defer f.Close()
				err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
			}
		}
		if os.IsNotExist(err) {
			return nil
		}
		return err
	})
}
