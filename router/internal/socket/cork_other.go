//go:build !linux

package socket

import "net"

// Cork does nothing, so a close follows the last reply in a packet of its own.
func Cork(net.Conn) {}
