package replay

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"millrace/resp"
)

// unknownRead is the entries-read of a group whose count is not known.
const unknownRead = -1

type group struct {
	delivered ID    // last-delivered-id
	read      int64 // entries-read
	consumers map[string]*consumer
	pel       map[ID]*pending
	released  int      // number of XNACKs of entries so far
	retries   *retries // nil: it has neither a retry policy nor a filter
}

type consumer struct {
	name             string
	seenMS, activeMS int64 // activeMS is -1 until the consumer receives an entry

	latestLast *pending // the latest entry that it has got in its last delivery
	lapsedMS   int64    // the time of that delivery, if it has timed out; otherwise zero
	leftMS     int64    // the latest delivery time of an entry that has timed out in its hands
	watchedMS  int64    // from when its attempts to drain count; zero: no last delivery waits for it
}

// pending is a pending entry.
type pending struct {
	owner  *consumer // nil: an XNACK gave it back
	atMS   int64     // when it was last handed out
	rank   int       // without an owner: its place among the entries that were given back
	counts int64     // deliveries
	// Without an owner, in a group with a retry policy: the last owner, the time of its turn, and why it would be spent.
	last   *consumer
	turnMS int64
	reason string
}

// inGroup returns a command that runs on the group named by the word after the key.
func inGroup(run func(m *Model, s *stream, g *group, words []string) resp.Value) func(*Model, *stream, []string) resp.Value {
	return func(m *Model, s *stream, words []string) resp.Value {
		g := s.groups[words[2]]
		if g == nil {
			panic(fmt.Sprintf("no group %q", words[2]))
		}
		return run(m, s, g, words)
	}
}

// createGroup is XGROUP CREATE key group 0 MKSTREAM.
func (m *Model) createGroup(s *stream, words []string) resp.Value {
	if s.groups[words[2]] != nil {
		return resp.Err("BUSYGROUP Consumer Group name already exists")
	}
	s.groups[words[2]] = &group{delivered: parseID(words[3], 0), read: unknownRead, consumers: map[string]*consumer{}, pel: map[ID]*pending{}}
	return resp.OK
}

// setID is XGROUP SETID key group id.
func (m *Model) setID(s *stream, g *group, words []string) resp.Value {
	g.delivered, g.read = s.last, unknownRead
	if words[3] != "$" {
		g.delivered = parseID(words[3], 0)
	}
	return resp.OK
}

// ackAdd is XACKADD key group consumer IDS n id … ADD key [FENCE n] * FIELDS n field value …, with one output to the
// same stream.
func (m *Model) ackAdd(s *stream, g *group, words []string) resp.Value {
	ids := listed(words)
	slices.SortFunc(ids, compareIDs)
	for _, id := range ids {
		if p := g.pel[id]; p == nil || p.owner == nil || p.owner != g.consumers[words[3]] {
			return resp.Err(fmt.Sprintf("NOTPENDING Entry %v is not pending for consumer '%s'. The command was not done.", id, words[3]))
		}
	}
	add := words[slices.Index(words, "ADD"):]
	at := slices.Index(add, "*")
	if add[1] != s.name {
		panic("the output is another stream")
	}
	id := m.add(s, slices.Concat(add[:at+1], add[at+3:]))
	if id.IsErr() {
		return id
	}
	for _, id := range ids {
		delete(g.pel, id)
	}
	return resp.Array(id)
}

// attend returns a consumer, which it creates if necessary, and sets its seen time.
func (m *Model) attend(g *group, name string) *consumer {
	c := g.consumers[name]
	if c == nil {
		c = &consumer{name: name, activeMS: -1}
		g.consumers[name] = c
	}
	c.seenMS = m.NowMS
	return c
}

// delConsumer is XGROUP DELCONSUMER key group consumer.
func (m *Model) delConsumer(_ *stream, g *group, words []string) resp.Value {
	c := g.consumers[words[3]]
	if c == nil {
		return resp.Int(0)
	}
	owned := g.owned(c)
	for _, id := range owned {
		if g.retries != nil {
			m.release(g, g.pel[id], 0, "failed")
			continue
		}
		delete(g.pel, id)
	}
	delete(g.consumers, words[3])
	return resp.Int(int64(len(owned)))
}

// ids returns the pending IDs in order.
func (g *group) ids() []ID { return slices.SortedFunc(maps.Keys(g.pel), compareIDs) }

// owned returns the IDs that are pending for a consumer, in order.
func (g *group) owned(c *consumer) []ID {
	return slices.DeleteFunc(g.ids(), func(id ID) bool { return g.pel[id].owner != c })
}

// give makes c the owner of p, handed out now, with a delivery count.
func (m *Model) give(g *group, c *consumer, p *pending, counts int64) {
	c.activeMS = m.NowMS
	p.owner, p.atMS, p.counts = c, m.NowMS, counts
	m.noteLast(g, p)
}

// idle returns the idle time of p in ms; -1 without an owner.
func (m *Model) idle(p *pending) int64 {
	if p.owner == nil {
		return -1
	}
	return m.NowMS - p.atMS
}

// claimable reports whether p has been idle for minIdle ms, or has no owner.
func (m *Model) claimable(p *pending, minIdle int64) bool {
	return p.owner == nil || m.NowMS-p.atMS >= minIdle
}

// readGroup is XREADGROUP GROUP group consumer [COUNT n] [BLOCK ms] [CLAIM ms] [NOACK]
// STREAMS key id.
func (m *Model) readGroup(s *stream, words []string) resp.Value {
	g := s.groups[words[2]]
	options := words[4 : len(words)-3]
	b := &batch{count: optional(options, "COUNT", 0)}
	c := m.attend(g, words[3])
	if after := words[len(words)-1]; after != ">" {
		b.out = []resp.Value{}
		held := m.held(g, c)
		for _, id := range g.owned(c) {
			if b.full() || !parseID(after, 0).Less(id) {
				continue
			}
			i, ok := s.find(id)
			if !ok {
				b.out = append(b.out, resp.Array(idValue(id), resp.NullArray()))
				continue
			}
			if g.usedUp(g.pel[id]) {
				m.release(g, g.pel[id], 0, "timeout")
				continue
			}
			if p := g.pel[id]; g.retries != nil && m.state(g, p) == "waiting" {
				m.release(g, p, g.turn(p)-m.NowMS, "timeout")
				continue
			}
			if m.isKeptFromHistory(g, g.pel[id], held) {
				m.release(g, g.pel[id], 0, "")
				continue
			}
			if !b.admits(g, g.pel[id]) {
				break
			}
			b.out = append(b.out, s.entries[i].value())
			g.pel[id].atMS = m.NowMS
			g.pel[id].counts++
			m.noteLast(g, g.pel[id])
		}
		return resp.Array(resp.Array(resp.BulkString(s.name), resp.Array(b.out...)))
	}
	isolates := g.retries != nil && !flag(options, "NOACK")
	withholds := isolates && !m.isolate(g, c, b)
	defersLast := isolates && !b.barsLast && m.yields(g, c)
	m.expire(s) // only now, because the rules above count an entry until it is deleted
	if withholds {
		return resp.NullArray()
	}
	b.barsLast = b.barsLast || defersLast
	if g.retries != nil && g.retries.newFirst && !b.prefersLast {
		g.retries.newFirst = false
		m.deliver(s, g, c, options, b)
		if !b.full() {
			m.retry(s, g, c, b)
		}
	} else {
		m.retry(s, g, c, b)
		m.deliver(s, g, c, options, b)
	}
	if defersLast && b.out == nil {
		b.barsLast = false
		m.retry(s, g, c, b)
	}
	if b.out == nil {
		return resp.NullArray()
	}
	return resp.Array(resp.Array(resp.BulkString(s.name), resp.Array(b.out...)))
}

// deliver gives c the entries that CLAIM finds, and then new ones.
func (m *Model) deliver(s *stream, g *group, c *consumer, options []string, b *batch) {
	var extra []resp.Value
	if claims, ok := option(options, "CLAIM"); ok {
		for _, id := range g.byClaim() {
			p := g.pel[id]
			i, there := s.find(id)
			if b.full() || !there || !m.claimable(p, number(claims)) {
				continue
			}
			b.out = append(b.out, s.entries[i].value(resp.Int(m.idle(p)), resp.Int(p.counts)))
			m.give(g, c, p, p.counts+1)
		}
		extra = []resp.Value{resp.Int(0), resp.Int(0)}
	}
	for _, e := range s.entries {
		if b.full() || !g.delivered.Less(e.id) {
			continue
		}
		if g.advance(s, e.id); g.passesOver(e) {
			continue
		}
		b.out = append(b.out, e.value(extra...))
		if flag(options, "NOACK") {
			continue
		}
		if g.pel[e.id] == nil {
			g.pel[e.id] = &pending{}
		}
		m.give(g, c, g.pel[e.id], 1)
	}
}

// reviewed is the record of an XREADGROUP that asks for the history of a consumer: _XREVIEWED most seal GROUP …. The leader has
// read the history before. If it is another one by now, the record has no effect, and the result is null. The last part of
// the seal is a hash of the IDs, and of whether each entry exists.
func (m *Model) reviewed(s *stream, words []string) resp.Value {
	g := s.groups[words[4]]
	left, h := number(words[1]), sha256.New()
	if c := g.consumers[words[5]]; c != nil {
		for _, id := range g.owned(c) {
			if left == 0 || !parseID(words[len(words)-1], 0).Less(id) {
				continue
			}
			left--
			b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, id.MS), id.Seq)
			if s.has(id) {
				h.Write(append(b, 1))
			} else {
				h.Write(append(b, 0))
			}
		}
	}
	if !strings.HasSuffix(words[2], fmt.Sprintf("-%x", h.Sum(nil)[:16])) {
		return resp.NullArray()
	}
	return m.readGroup(s, commandOf(words))
}

// byClaim returns the pending IDs in the order of XREADGROUP CLAIM: first the entries that
// were given back, the earliest first, then the others, the longest idle first.
func (g *group) byClaim() []ID {
	ids := g.ids()
	slices.SortStableFunc(ids, func(a, b ID) int {
		p, q := g.pel[a], g.pel[b]
		switch {
		case p.owner == nil && q.owner == nil:
			return p.rank - q.rank
		case p.owner == nil:
			return -1
		case q.owner == nil:
			return 1
		}
		return int(p.atMS - q.atMS)
	})
	return ids
}

// advance moves a group to an entry that it hands out. entries-read goes on counting when
// no delete can have changed the distance, otherwise it is set anew at the ends of the
// stream, or becomes unknown.
func (g *group) advance(s *stream, id ID) {
	gap := s.lastGap()
	hasGaps := gap != ID{} && !gap.Less(s.first())
	tombstones := hasGaps && !gap.Less(g.delivered)
	switch {
	case g.read != unknownRead && !g.delivered.Less(s.first()) && !tombstones:
		g.read++
	case id == s.last:
		g.read = s.added
	case hasGaps, s.first().Less(id):
		g.read = unknownRead
	default: // id is the first entry
		g.read = s.added - int64(len(s.entries)) + 1
	}
	g.delivered = id
}

func (m *Model) ack(_ *stream, g *group, words []string) resp.Value {
	n := int64(0)
	for _, id := range parseIDs(words[3:]) {
		if g.pel[id] != nil {
			delete(g.pel, id)
			n++
		}
	}
	return resp.Int(n)
}

// nack is XNACK key group SILENT|FAIL|FATAL IDS n id … [DELAY ms].
func (m *Model) nack(s *stream, g *group, words []string) resp.Value {
	n := int64(0)
	for _, id := range listed(words) {
		p := g.pel[id]
		if p == nil || !s.has(id) {
			continue
		}
		pauseMS := int64(0)
		switch {
		case words[3] == "SILENT" && g.retries != nil && (p.owner == nil || m.state(g, p) == "spent"):
		case words[3] == "SILENT":
			p.counts = max(p.counts-1, 0)
		case words[3] == "FATAL":
			p.counts = math.MaxInt64
		case g.retries != nil:
			pauseMS = g.retries.pauseMS
		}
		m.release(g, p, optional(words, "DELAY", pauseMS), "failed")
		n++
	}
	return resp.Int(n)
}

// referenced reports whether some group has not yet read or not yet acknowledged an ID.
func (s *stream) referenced(id ID) bool {
	for _, g := range s.groups {
		if g.delivered.Less(id) || g.pel[id] != nil {
			return true
		}
	}
	return false
}

// deleteAs deletes an entry by the policy of XDELEX and XACKDEL, and returns the entry's
// part of the reply: 1 deleted, -1 no such entry, 2 kept because a group references it.
func (s *stream) deleteAs(id ID, options []string) int64 {
	switch {
	case flag(options, "ACKED") && s.referenced(id):
		return 2
	case flag(options, "DELREF"):
		for _, g := range s.groups {
			delete(g.pel, id)
		}
	}
	if s.remove(id, true) {
		return 1
	}
	return -1
}

// delEx is XDELEX key [policy] IDS n id ….
func (m *Model) delEx(s *stream, words []string) resp.Value {
	out := []resp.Value{}
	for _, id := range listed(words) {
		out = append(out, resp.Int(s.deleteAs(id, words[2:])))
	}
	return resp.Array(out...)
}

// ackDel is XACKDEL key group [policy] IDS n id ….
func (m *Model) ackDel(s *stream, g *group, words []string) resp.Value {
	out := []resp.Value{}
	for _, id := range listed(words) {
		n := int64(-1)
		if g.pel[id] != nil {
			delete(g.pel, id)
			n = max(s.deleteAs(id, words[3:]), 1) // 1 also when the entry is gone
		}
		out = append(out, resp.Int(n))
	}
	return resp.Array(out...)
}

// name returns the name of the owner; empty without one.
func (p *pending) name() string {
	if p.owner == nil {
		return ""
	}
	return p.owner.name
}

// names returns the names of the consumers in order.
func (g *group) names() []string { return slices.Sorted(maps.Keys(g.consumers)) }
