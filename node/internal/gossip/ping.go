package gossip

import (
	"net"
	"net/netip"
)

// Answers pings a member, and reports whether its process has answered within Timing.ProbeTimeout.
// Member.Alive, in contrast, stays true for some seconds after a death.
func (g *Gossip) Answers(id string) bool {
	m, _ := g.Lookup(id)
	at, err := netip.ParseAddrPort(m.at)
	if err == nil {
		_, err = g.list.Ping(id, net.UDPAddrFromAddrPort(at))
	}
	return err == nil
}
