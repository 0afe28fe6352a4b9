package gossip

import (
	"net"
	"testing"
)

func TestPreferFamily(t *testing.T) {
	v4, v6 := net.IPAddr{IP: net.ParseIP("10.0.0.1")}, net.IPAddr{IP: net.ParseIP("fd00::1")}
	for _, c := range []struct {
		ips  []net.IPAddr
		like string
		want net.IPAddr
	}{
		{[]net.IPAddr{v4, v6}, "fd00::2", v6},
		{[]net.IPAddr{v6, v4}, "10.0.0.2", v4},
		{[]net.IPAddr{v6}, "0.0.0.0", v6},
		{[]net.IPAddr{v4}, "::1", v4},
	} {
		if got := preferFamily(c.ips, net.ParseIP(c.like)); !got.Equal(c.want.IP) {
			t.Errorf("%v beside %s: %v", c.ips, c.like, got)
		}
	}
}
