//go:build !linux

package socket

import "net"

// HungUp reports whether the other side has closed the connection. This system tells only a
// reader.
func HungUp(net.Conn) bool { return false }

// HasInput reports whether the other side may have sent something that waits to be read.
func HasInput(net.Conn) bool { return true }
