// Package lobby bounds the number of connections that have not shown yet that they may use a
// server. When all places are taken, a newcomer gets the place of the oldest connection from the
// address that has the most. So one address cannot keep others out.
package lobby

import (
	"container/list"
	"net"
	"net/netip"
)

// Lobby holds such connections. Its caller locks it. The zero value is an empty lobby. No method
// looks at all connections, because attackers decide how often one is called.
type Lobby[C comparable] struct {
	places map[C]*list.Element // in the address's conns
	from   map[netip.Prefix]*address[C]
	crowd  crowd[C] // a heap of the same addresses; the one that has to give up a place comes first
	next   uint64
}

// entrant is a connection in the lobby.
type entrant[C comparable] struct {
	conn C
	from *address[C]
	turn uint64 // rises with time
}

// Len returns the number of connections.
func (l *Lobby[C]) Len() int { return len(l.places) }

// Enter adds c, which comes from an address, if it is not there.
func (l *Lobby[C]) Enter(c C, from netip.Prefix) {
	if _, ok := l.places[c]; ok {
		return
	}
	if l.places == nil {
		l.places, l.from = make(map[C]*list.Element), make(map[netip.Prefix]*address[C])
	}
	a := l.from[from]
	if a == nil {
		a = &address[C]{prefix: from}
		l.from[from] = a
	}
	l.next++
	l.places[c] = a.conns.PushBack(entrant[C]{c, a, l.next})
	l.crowd.update(a)
}

// Leave removes c, if it is there.
func (l *Lobby[C]) Leave(c C) {
	place, ok := l.places[c]
	if !ok {
		return
	}
	delete(l.places, c)
	a := place.Value.(entrant[C]).from
	a.conns.Remove(place)
	l.crowd.update(a)
	if a.conns.Len() == 0 {
		delete(l.from, a.prefix)
	}
}

// Evict removes and returns the oldest connection of the address that has the most, and false if
// the lobby is empty.
func (l *Lobby[C]) Evict() (c C, ok bool) {
	if len(l.crowd) == 0 {
		return c, false
	}
	c = l.crowd[0].oldest().conn
	l.Leave(c)
	return c, true
}

// AddressOf returns the Network of a connection's other side. Other connections than TCP count as one.
func AddressOf(nc net.Conn) netip.Prefix {
	a, ok := nc.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return netip.Prefix{}
	}
	ip, _ := netip.AddrFromSlice(a.IP)
	return Network(ip)
}

// Network returns the addresses that count as one client: an IPv4 address, or the /64 network
// that one IPv6 host may choose its addresses from.
func Network(ip netip.Addr) netip.Prefix {
	ip = ip.Unmap()
	bits := 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.Prefix(bits)
	return p
}
