//go:build !linux

package cluster

import (
	"errors"
	"io"
	"net/netip"
)

// reservePort fails, because only Linux lets a server listen on an address to which another socket is bound.
func reservePort(netip.AddrPort) (io.Closer, error) { return nil, errors.ErrUnsupported }
