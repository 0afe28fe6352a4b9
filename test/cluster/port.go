package cluster

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"testing"
)

// FreePort returns a port of the loopback address on which nobody listens, for a server that cannot choose one itself. The
// port is below those that the system hands out, so that no other listener or connection gets it by chance in the meantime.
func FreePort() (string, error) {
	const lowest, beyond = 12_000, 32_768
	for range 100 {
		port := fmt.Sprint(lowest + rand.IntN(beyond-lowest))
		if l, err := net.Listen("tcp", "127.0.0.1:"+port); err == nil {
			return port, l.Close()
		}
	}
	return "", errors.New("no port is free")
}

// reservePorts keeps the TCP ports of a process that has ended from the servers of other tests. If one of them got such a port,
// the node could not start again, and its peers would draw that server into their cluster. The reservation lasts until Close.
func (n *Node) reservePorts() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, text := range n.listened {
		addr, err := netip.ParseAddrPort(text)
		if err != nil || !addr.Addr().Is4() || n.reserved[addr] != nil {
			continue
		}
		socket, err := reservePort(addr)
		if err != nil {
			continue // the address may be in another namespace; Launch waits if the port is taken
		}
		if n.reserved == nil {
			n.reserved = make(map[netip.AddrPort]io.Closer)
		}
		n.reserved[addr] = socket
	}
}

// releasePorts ends the reservations of reservePorts.
func (n *Node) releasePorts() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, socket := range n.reserved {
		socket.Close()
	}
	n.reserved = nil
}

// MustFreePort returns a port that nobody listens on.
func MustFreePort(t *testing.T) string {
	t.Helper()
	port, err := FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}
