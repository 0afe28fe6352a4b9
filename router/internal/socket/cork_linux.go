package socket

import (
	"net"
	"syscall"
)

// Cork holds back a small write for up to 200 ms, so that a close that follows travels in the same packet.
func Cork(nc net.Conn) {
	withDescriptor(nc, func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CORK, 1) // otherwise they travel apart
	})
}
