package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// HungUp reports whether the other side has closed the connection, or will send nothing more.
// Unlike a read, it sees that behind bytes that wait to be read.
func HungUp(nc net.Conn) bool {
	up := false
	withDescriptor(nc, func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(fds, 0)
		up = err == nil && n > 0
	})
	return up
}

// HasInput reports whether the other side has sent something that waits to be read.
func HasInput(nc net.Conn) bool {
	n := 0
	withDescriptor(nc, func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) })
	return n > 0
}
