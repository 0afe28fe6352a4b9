package gossip

import "net"

// hostnameLoopback is the address that Debian and Ubuntu give the name of a machine in /etc/hosts.
var hostnameLoopback = net.IPv4(127, 0, 1, 1)

// warnOfLoopback logs a warning if the advertised address is of no use to the machines that are to reach this node.
// The node reaches itself there, so that no other check finds the mistake.
func (g *Gossip) warnOfLoopback() {
	if g.addrs.onlyLocal(g.cfg.Seeds) {
		g.log.Warn("gossip advertises a loopback address, at which nodes on other machines cannot reach this one",
			"host", g.addrs.host, "address", g.addrs.advertise.String(),
			"remedy", "set --advertise to an address of this machine in the network, or correct its name in /etc/hosts")
	}
}

// onlyLocal reports whether a advertises a loopback address by mistake: the address is hostnameLoopback, or the
// listener or a seed is beyond loopback. Seeds that are names do not count, because a start must not wait for DNS.
func (a addresses) onlyLocal(seeds []string) bool {
	if !a.advertise.IsLoopback() {
		return false
	}
	for _, seed := range seeds {
		if host, _, err := net.SplitHostPort(seed); err == nil {
			seed = host
		}
		if ip := net.ParseIP(seed); ip != nil && !ip.IsLoopback() {
			return true
		}
	}
	return a.advertise.Equal(hostnameLoopback) || !a.bind.IsLoopback()
}
