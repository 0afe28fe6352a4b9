package lobby

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// The place of a newcomer is taken from the address that has the most places.
func TestEvict(t *testing.T) {
	var l Lobby[int]
	few, many := netip.MustParsePrefix("192.0.2.1/32"), netip.MustParsePrefix("192.0.2.2/32")
	l.Enter(1, few)
	l.Enter(2, many)
	l.Enter(2, many) // twice is once
	l.Enter(3, many)
	l.Enter(4, many)
	l.Enter(5, many)
	l.Leave(5)
	l.Leave(5)
	for _, want := range []int{2, 3, 1, 4} {
		if got, ok := l.Evict(); got != want || !ok {
			t.Errorf("connection %d was taken, want %d", got, want)
		}
	}
	if c, ok := l.Evict(); ok || l.Len() != 0 || len(l.from) != 0 {
		t.Errorf("the lobby is not empty: %d %v", c, l)
	}
}

// Whatever the order in which connections come and go, the one that is taken is the one that a look at
// all of them finds.
func TestEvictsTheWorst(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l Lobby[int]
		var conns []int // in the order in which they came
		at := func(c int) netip.Prefix { return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(c % 4)}), 32) }
		for n, c := range rapid.SliceOf(rapid.IntRange(0, 19)).Draw(t, "connections") {
			switch {
			case n%5 == 4:
				count := map[netip.Prefix]int{}
				for _, c := range conns {
					count[at(c)]++
				}
				want := -1
				for _, c := range conns {
					if want < 0 || count[at(c)] > count[at(want)] {
						want = c
					}
				}
				if got, ok := l.Evict(); ok != (want >= 0) || ok && got != want {
					t.Fatalf("of %v, %d is taken, want %d", conns, got, want)
				}
				conns = slices.DeleteFunc(conns, func(c int) bool { return c == want })
			case slices.Contains(conns, c):
				l.Leave(c)
				conns = slices.DeleteFunc(conns, func(o int) bool { return o == c })
			default:
				l.Enter(c, at(c))
				conns = append(conns, c)
			}
			if l.Len() != len(conns) || len(l.crowd) != len(l.from) {
				t.Fatalf("%d connections of %d addresses, %d in the heap, want %v", l.Len(), len(l.from), len(l.crowd), conns)
			}
		}
	})
}

func TestAddressOf(t *testing.T) {
	for _, test := range []struct{ ip, want string }{
		{"192.0.2.7", "192.0.2.7/32"},
		{"::ffff:192.0.2.7", "192.0.2.7/32"},
		{"2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"},
	} {
		got := AddressOf(from{ip: net.ParseIP(test.ip)})
		if got.String() != test.want {
			t.Errorf("%s counts as %v, want %s", test.ip, got, test.want)
		}
	}
	if got := AddressOf(from{}); got.IsValid() {
		t.Errorf("a connection without an address counts as %v", got)
	}
}

// from is a connection that comes from an address.
type from struct {
	net.Conn
	ip net.IP
}

func (f from) RemoteAddr() net.Addr {
	if f.ip == nil {
		return &net.UnixAddr{}
	}
	return &net.TCPAddr{IP: f.ip}
}
