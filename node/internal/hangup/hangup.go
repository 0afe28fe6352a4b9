// Package hangup disconnects a process that is about to exit.
//
// Linux keeps all sockets of a process open for as long as one of its threads waits for a disk, even after
// the exit. Clients and peers would wait for a node that never answers again.
package hangup

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// All shuts down every socket that this process has opened: connections end, and listeners refuse new ones.
// It leaves inherited sockets alone, such as that of a system log, because other processes may share them.
// It touches no disk, and does nothing on a system without /proc.
func All() {
	open, _ := os.ReadDir("/proc/self/fd") // after an error, the exit still closes the sockets of most processes
	for _, f := range open {
		fd, err := strconv.Atoi(f.Name())
		if err != nil {
			continue
		}
		// Go sets this flag on each of its own descriptors, and an inherited one cannot have had it.
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC != 0 {
			_ = unix.Shutdown(fd, unix.SHUT_RDWR) // fails for a file
		}
	}
}
