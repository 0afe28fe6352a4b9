package preflight

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mount is a line of /proc/self/mountinfo:
//
//	45 27 254:0  /volumes/a  /data  rw,relatime shared:1 - ext4  /dev/vda  rw,discard
//	      device root        point                         kind  source    options
type mount struct {
	device, root, point, kind, source string
	options                           []string
}

// unescape restores the characters that the kernel writes as octal numbers in a path.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

func readMounts(sys fs.FS) ([]mount, error) {
	b, err := fs.ReadFile(sys, "proc/self/mountinfo")
	var mounts []mount
	for line := range strings.Lines(string(b)) {
		before, after, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " - ")
		if a, b := strings.Split(before, " "), strings.Split(after, " "); len(a) >= 5 && len(b) >= 3 {
			mounts = append(mounts, mount{a[2], unescape(a[3]), unescape(a[4]), b[0], b[1], strings.Split(b[2], ",")})
		}
	}
	return mounts, err
}

// below returns the rest of an absolute path after dir, and whether the path is in dir.
func below(path, dir string) (rest string, ok bool) {
	rest, ok = strings.CutPrefix(path, strings.TrimSuffix(dir, "/"))
	return rest, ok && (rest == "" || rest[0] == '/')
}

// mountOf returns the mount that has a path on a device. The device tells a mount from those that it hides. If no mount
// has the device, as on btrfs, the deepest one counts.
func mountOf(mounts []mount, path, device string) (found mount, ok bool) {
	mounts = slices.DeleteFunc(slices.Clone(mounts), func(m mount) bool { _, has := below(path, m.point); return !has })
	known := slices.ContainsFunc(mounts, func(m mount) bool { return m.device == device })
	for _, m := range mounts {
		if (!known || m.device == device) && len(m.point) >= len(found.point) {
			found, ok = m, true
		}
	}
	return found, ok
}

// Storage checks whether the file system that has dir keeps synced data. It cannot see whether a disk or a hypervisor ignores syncs.
func Storage(dir string) Finding {
	path, err := filepath.Abs(dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	var st unix.Stat_t
	if err == nil {
		err = unix.Stat(path, &st)
	}
	if err != nil {
		return unknown("storage", err)
	}
	device := uint64(st.Dev) //nolint:unconvert // its type depends on the system
	return storage(system, path, fmt.Sprintf("%d:%d", unix.Major(device), unix.Minor(device)))
}

func storage(sys fs.FS, path, device string) Finding {
	const check = "storage"
	mounts, err := readMounts(sys)
	if err != nil {
		return unknown(check, err)
	}
	m, ok := mountOf(mounts, path, device)
	inMemory := slices.Contains([]string{"tmpfs", "ramfs", "devtmpfs", "rootfs"}, m.kind)
	onRAMDisk := strings.HasPrefix(m.source, "/dev/zram") || strings.HasPrefix(m.source, "/dev/ram")
	switch {
	case !ok:
		return unknown(check, errors.New("no mount has the directory"))
	case inMemory || onRAMDisk:
		return Found(check, false, "put the data directory on a disk", "the directory is in memory (%s), so a restart of the machine loses it", m.describe())
	case slices.Contains([]string{"overlay", "aufs", "fuse.fuse-overlayfs", "fuse.overlayfs"}, m.kind):
		return Found(check, false, "mount a volume on the data directory", "the directory is in the writable layer of a container (%s), and is lost with it", m.kind)
	case slices.Contains(m.options, "nobarrier") || slices.Contains(m.options, "barrier=0"):
		return Found(check, false, "mount it without that option", "%s is mounted with nobarrier, so synced data can stay in the cache of the disk", m.describe())
	}
	return Found(check, true, "", "%s", m.describe())
}

func (m mount) describe() string {
	if strings.HasPrefix(m.source, "/") {
		return m.kind + " on " + m.source
	}
	return m.kind
}
