//go:build !linux

package frameworks

import "net"

// corkIfClosed does nothing, as the server does on this system.
func corkIfClosed(_, _ net.Conn) {}
