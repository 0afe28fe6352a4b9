//go:build !linux

package router

import "net"

// cork does nothing, so a close follows the last reply in a packet of its own.
func cork(net.Conn) {}
