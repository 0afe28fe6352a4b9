package replay

import (
	"slices"

	"millrace/resp"
)

// taken gives a pending entry to the consumer that claims it, and returns the entry's part
// of the reply.
func (m *Model) taken(g *group, e entry, c *consumer, p *pending, options []string) resp.Value {
	counts := p.counts
	justID := flag(options, "JUSTID")
	if !justID {
		counts++
	}
	m.give(g, c, p, optional(options, "RETRYCOUNT", counts))
	if justID {
		return idValue(e.id)
	}
	return e.value()
}

// claim is XCLAIM key group consumer min-idle id … [RETRYCOUNT n] [JUSTID].
func (m *Model) claim(s *stream, g *group, words []string) resp.Value {
	at := slices.IndexFunc(words[5:], func(w string) bool { return w[0] < '0' || w[0] > '9' })
	ids, options := words[5:], []string(nil)
	if at >= 0 {
		ids, options = words[5:5+at], words[5+at:]
	}
	c := m.attend(g, words[3])
	out := []resp.Value{}
	for _, id := range parseIDs(ids) {
		p := g.pel[id]
		if p == nil {
			continue
		}
		i, ok := s.find(id)
		switch {
		case !ok || s.entries[i].over(m.NowMS):
			delete(g.pel, id)
		case m.heldBack(g, c, p):
		case m.claimable(p, number(words[4])):
			out = append(out, m.taken(g, s.entries[i], c, p, options))
		}
	}
	return resp.Array(out...)
}

// looksPerClaim is the number of entries that XAUTOCLAIM examines for each one that it may
// take.
const looksPerClaim = 10

// autoClaim is XAUTOCLAIM key group consumer min-idle start [COUNT n] [JUSTID].
func (m *Model) autoClaim(s *stream, g *group, words []string) resp.Value {
	c := m.attend(g, words[3])
	count := int(optional(words, "COUNT", 100))
	looks := looksPerClaim * count
	next, out, gone := ID{}, []resp.Value{}, []resp.Value{}
	for _, id := range g.ids() {
		if id.Less(parseID(words[5], 0)) {
			continue
		}
		if looks == 0 || len(out)+len(gone) == count {
			next = id
			break
		}
		looks--
		i, ok := s.find(id)
		switch {
		case !ok || s.entries[i].over(m.NowMS):
			delete(g.pel, id)
			gone = append(gone, idValue(id))
		case m.claimable(g.pel[id], number(words[4])):
			out = append(out, m.taken(g, s.entries[i], c, g.pel[id], words[6:]))
		}
	}
	return resp.Array(idValue(next), resp.Array(out...), resp.Array(gone...))
}
