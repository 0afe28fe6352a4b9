//go:build !linux

package router

import "net"

// hungUp reports whether the other side has closed the connection. This system tells only a
// reader.
func hungUp(net.Conn) bool { return false }

// hasInput reports whether the other side may have sent something that waits to be read.
func hasInput(net.Conn) bool { return true }
