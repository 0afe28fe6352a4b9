package lobby

import (
	"container/heap"
	"container/list"
	"net/netip"
)

// address is an address from which there are connections.
type address[C comparable] struct {
	prefix netip.Prefix
	conns  list.List // of entrant[C], the oldest first
	at     int       // its index in the crowd
}

func (a *address[C]) oldest() entrant[C] { return a.conns.Front().Value.(entrant[C]) }

// crowd is a heap of addresses. The first has the most connections and, among several such
// addresses, the oldest one.
type crowd[C comparable] []*address[C]

// update puts a where it belongs after its connections have changed: out, if there are none.
func (h *crowd[C]) update(a *address[C]) {
	switch in := a.at < len(*h) && (*h)[a.at] == a; {
	case !in:
		heap.Push(h, a)
	case a.conns.Len() == 0:
		heap.Remove(h, a.at)
	default:
		heap.Fix(h, a.at)
	}
}

// The methods below implement heap.Interface.

func (h crowd[C]) Len() int { return len(h) }

func (h crowd[C]) Less(i, j int) bool {
	if n, m := h[i].conns.Len(), h[j].conns.Len(); n != m {
		return n > m
	}
	return h[i].oldest().turn < h[j].oldest().turn
}

func (h crowd[C]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push implements heap.Interface.
func (h *crowd[C]) Push(a any) {
	a.(*address[C]).at = len(*h)
	*h = append(*h, a.(*address[C]))
}

// Pop implements heap.Interface.
func (h *crowd[C]) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return a
}
