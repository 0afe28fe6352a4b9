package frameworks

import (
	"net"

	"golang.org/x/sys/unix"
)

// corkIfClosed holds the next write to client back for its close, if the other end of server has closed.
func corkIfClosed(client, server net.Conn) {
	closed := false
	withDescriptor(server, func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		closed = n > 0
	})
	if closed {
		withDescriptor(client, func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) })
	}
}

// withDescriptor calls f with the descriptor of a TCP connection, unless that is closed.
func withDescriptor(nc net.Conn, f func(fd uintptr)) {
	if raw, err := nc.(*net.TCPConn).SyscallConn(); err == nil {
		_ = raw.Control(f)
	}
}
