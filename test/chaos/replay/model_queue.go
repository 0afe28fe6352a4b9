package replay

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"millrace/resp"
)

// This file models the work that streams and groups do by themselves. The server does a bounded amount of it in each _DUE,
// and the model all that is due. A Player keeps its streams so small that both are the same.

// retries is the policy of a group.
type retries struct {
	timeoutMS, pauseMS, most int64
	dead                     string
	stuckMS, stuckUntilMS    int64 // after a _DUE NOSPACE
	newFirst                 bool  // retries have filled the last reply, and more were ready
}

// knownFilter is the only filter that the model knows.
const knownFilter = `f.v != "12"`

// later is a scheduled entry.
type later struct {
	ticket           ID
	fields           []string
	name             string // of a repeating entry
	everyMS, untilMS int64
}

// field returns the value of a field of e, and whether e has it.
func (e entry) field(name string) (string, bool) {
	for i := 0; i < len(e.fields); i += 2 {
		if e.fields[i] == name {
			return e.fields[i+1], true
		}
	}
	return "", false
}

// passesOver reports whether the filter of g keeps e from it.
func (g *group) passesOver(e entry) bool {
	v, ok := e.field("v")
	return g.retries != nil && (!ok || v == "12")
}

// configure is XCFGSET key … [COMPACT field] [TRIM-… value …], on an empty stream.
func (m *Model) configure(s *stream, words []string) resp.Value {
	s.compact, _ = option(words, "COMPACT")
	s.retention = retentionOf(words)
	return resp.OK
}

// configureGroup is XGROUP CFGSET with all options of Setup, on a group without pending entries.
func (m *Model) configureGroup(_ *stream, g *group, words []string) resp.Value {
	g.retries = &retries{timeoutMS: optional(words, "ACK-TIMEOUT", 0), pauseMS: optional(words, "BACKOFF", 0), most: optional(words, "MAX-DELIVERIES", 0)}
	g.retries.dead, _ = option(words, "DEAD-LETTER")
	return resp.OK
}

// push adds an entry under the next ID, and deletes the one that it replaces.
func (m *Model) push(s *stream, e entry) ID {
	if e.id = (ID{MS: uint64(max(m.NowMS, m.PeakMS))}); !s.last.Less(e.id) {
		e.id = ID{MS: s.last.MS, Seq: s.last.Seq + 1}
	}
	s.retention.noteAge(e.id, m.NowMS)
	if value, ok := e.field(s.compact); ok {
		s.discard(func(old entry) bool { v, ok := old.field(s.compact); return ok && v == value })
	}
	s.entries, s.last = append(s.entries, e), e.id
	s.added++
	return e.id
}

// discard deletes entries, also from the groups.
func (s *stream) discard(goes func(entry) bool) {
	for _, e := range slices.Clone(s.entries) {
		if goes(e) {
			s.deleteAs(e.id, []string{"DELREF"})
		}
	}
}

// expire deletes the entries whose time is over.
func (m *Model) expire(s *stream) {
	s.discard(func(e entry) bool { return e.over(m.NowMS) })
}

// over reports whether e has a deadline that has passed.
func (e entry) over(nowMS int64) bool { return e.endMS != 0 && e.endMS <= nowMS }

// heldBack reports whether the policy of g keeps p from a claim of c with JUSTID.
func (m *Model) heldBack(g *group, c *consumer, p *pending) bool {
	return g.retries != nil && (m.state(g, p) == "spent" || m.state(g, p) == "waiting" && p.owner != c)
}

// usedUp reports whether p has had all its deliveries.
func (g *group) usedUp(p *pending) bool { return g.retries != nil && p.counts >= g.retries.most }

// turn returns when p is delivered again or, if it is used up, when it is spent.
func (g *group) turn(p *pending) int64 {
	switch {
	case p.owner == nil:
		return p.turnMS
	case g.usedUp(p):
		return p.atMS + g.retries.timeoutMS
	}
	return p.atMS + g.retries.timeoutMS + g.retries.pauseMS
}

// state returns the name of the state of p in a group with a policy.
func (m *Model) state(g *group, p *pending) string {
	switch over := g.turn(p) <= m.NowMS; {
	case over && g.usedUp(p):
		return "spent"
	case over:
		return "ready"
	case p.owner == nil || p.atMS+g.retries.timeoutMS <= m.NowMS:
		return "waiting"
	}
	return "taken"
}

// inState returns the pending IDs in a state, in the order of their turns.
func (m *Model) inState(g *group, state string) []ID {
	ids := slices.DeleteFunc(g.ids(), func(id ID) bool { return g.retries == nil || m.state(g, g.pel[id]) != state })
	slices.SortStableFunc(ids, func(a, b ID) int { return cmp.Compare(g.turn(g.pel[a]), g.turn(g.pel[b])) })
	return ids
}

// release takes p from its owner. It is delivered again after pauseMS, unless it is spent for the reason.
func (m *Model) release(g *group, p *pending, pauseMS int64, reason string) {
	p.owner, p.last, p.rank, p.turnMS, p.reason = nil, cmp.Or(p.owner, p.last), g.released, m.NowMS, reason
	if g.released++; !g.usedUp(p) {
		p.turnMS += pauseMS
	}
	if p.counts == math.MaxInt64 && reason != "timeout" {
		p.reason = "rejected"
	}
}

// batch is the entries in a reply of XREADGROUP.
type batch struct {
	out   []resp.Value
	count int64 // zero: any number
	// barsLast says that the reply passes over last deliveries.
	barsLast bool
	// prefersLast says that a last delivery comes even if it is the turn of new entries.
	prefersLast bool
}

func (b *batch) full() bool { return b.count > 0 && int64(len(b.out)) >= b.count }

// admits reports whether p may come next. A last delivery comes alone.
func (b *batch) admits(g *group, p *pending) bool {
	if !g.nextIsLast(p) {
		return true
	}
	if len(b.out) > 0 {
		return false
	}
	b.count = 1
	return true
}

// nextIsLast reports whether p has one delivery left.
func (g *group) nextIsLast(p *pending) bool { return g.retries != nil && p.counts+1 == g.retries.most }

// held returns the entries of c whose ACK-TIMEOUT has not passed.
func (m *Model) held(g *group, c *consumer) (held []*pending) {
	for _, id := range g.owned(c) {
		if p := g.pel[id]; g.retries != nil && m.NowMS < p.atMS+g.retries.timeoutMS {
			held = append(held, p)
		}
	}
	return held
}

// noteLast follows each delivery or claim of p.
func (m *Model) noteLast(g *group, p *pending) {
	if !g.usedUp(p) {
		return
	}
	p.owner.latestLast = p
	p.owner.lapsedMS = 0
	if p.owner.watchedMS != 0 {
		p.owner.watchedMS = m.NowMS
	}
}

// noteLapses notes the deliveries that have timed out, before a command can take them from their owners.
func (m *Model) noteLapses() {
	for _, s := range m.streams {
		for _, g := range s.groups {
			if g.retries == nil {
				continue
			}
			for _, p := range g.pel {
				if p.owner == nil || m.NowMS < p.atMS+g.retries.timeoutMS {
					continue
				}
				p.owner.leftMS = max(p.owner.leftMS, p.atMS)
				if p.owner.latestLast == p && g.usedUp(p) {
					p.owner.lapsedMS = p.atMS
				}
			}
		}
	}
}

// yields reports whether ordinary entries go first for c, because a last delivery has timed out within ten ACK-TIMEOUTs.
func (m *Model) yields(g *group, c *consumer) bool {
	return c.lapsedMS != 0 && m.NowMS < c.lapsedMS+10*g.retries.timeoutMS
}

// holdsLast reports whether c holds an entry in its last delivery.
func (m *Model) holdsLast(g *group, c *consumer) bool {
	return slices.Contains(m.held(g, c), c.latestLast) && g.usedUp(c.latestLast)
}

// isolate reports whether c may get entries for ">", and tells b if a last delivery may be one. A consumer gets nothing beside a last
// delivery. A busy one also gets nothing while one is overdue, for a second and two ACK-TIMEOUTs out of ten such periods, unless
// it yields. If it leaves jobs, the start of each cycle replaces the first such period, and last deliveries go first after it.
// The model knows only ACK-TIMEOUTs of up to 10 s, so that no held entry is silent.
func (m *Model) isolate(g *group, c *consumer, b *batch) bool {
	const overdueMS = 1000
	ready, busy := m.inState(g, "ready"), len(m.held(g, c)) > 0
	lastIsDue := len(ready) > 0 && g.nextIsLast(g.pel[ready[0]])
	b.barsLast = busy || !lastIsDue
	timeoutMS := g.retries.timeoutMS
	cycleMS := 8 * timeoutMS
	leftLately := c.leftMS != 0 && m.NowMS < c.leftMS+timeoutMS+cycleMS
	leaves := leftLately || len(g.owned(c)) > len(m.held(g, c))
	b.prefersLast = !b.barsLast && leaves && m.NowMS%cycleMS < 3*timeoutMS && c.watchedMS != 0 && !m.yields(g, c)
	switch {
	case !lastIsDue && !m.holdsLast(g, c):
		c.watchedMS = 0
	case lastIsDue && busy:
		c.watchedMS = cmp.Or(c.watchedMS, m.NowMS)
		periodMS, watchedForMS := overdueMS+2*g.retries.timeoutMS, max(m.NowMS-c.watchedMS, c.watchedMS-m.NowMS)
		isOverdue := g.turn(g.pel[ready[0]])+overdueMS <= m.NowMS
		drains := watchedForMS%(10*periodMS) < periodMS
		if leaves {
			drains = m.NowMS%cycleMS < timeoutMS*5/4 || (drains && watchedForMS >= periodMS)
		}
		if isOverdue && drains && !m.yields(g, c) {
			return false
		}
	}
	return !m.holdsLast(g, c)
}

// readWhole is an XREADGROUP in one record. A history finds no last delivery due, so it ends the watch of its consumer.
func (m *Model) readWhole(s *stream, words []string) resp.Value {
	if isHistory := words[len(words)-1] != ">"; isHistory {
		g := s.groups[words[2]]
		if c := g.consumers[words[3]]; c != nil && !m.holdsLast(g, c) {
			c.watchedMS = 0
		}
		m.expire(s)
	}
	return m.readGroup(s, words)
}

// isKeptFromHistory reports whether a history releases p, so that no last delivery has company. held is what its owner held before the read.
func (m *Model) isKeptFromHistory(g *group, p *pending, held []*pending) bool {
	holdsOthers := slices.ContainsFunc(held, func(o *pending) bool { return o != p })
	ownsOthers := len(g.owned(p.owner)) > 1
	return m.holdsLast(g, p.owner) || g.nextIsLast(p) && holdsOthers && ownsOthers
}

// retry gives c the entries that are ready: as many as b has room for, or half as many while new ones wait.
func (m *Model) retry(s *stream, g *group, c *consumer, b *batch) {
	room := b.count - int64(len(b.out))
	newWait := len(s.entries) > 0 && g.delivered.Less(s.entries[len(s.entries)-1].id)
	if newWait {
		room = (room + 1) / 2
	}
	for _, id := range m.inState(g, "ready") {
		switch i, ok := s.find(id); {
		case b.full() || room == 0:
			g.retries.newFirst = g.retries.newFirst || (b.full() && newWait)
			return
		case b.barsLast && g.nextIsLast(g.pel[id]):
		case !ok:
			delete(g.pel, id)
		case !b.admits(g, g.pel[id]):
			return
		default:
			b.out = append(b.out, s.entries[i].value())
			m.give(g, c, g.pel[id], g.pel[id].counts+1)
			room--
		}
	}
}

// due is _DUE [NOSPACE].
func (m *Model) due(room bool) {
	for _, s := range m.streams {
		m.expire(s)
		m.retain(s)
		for _, name := range slices.Sorted(maps.Keys(s.groups)) {
			m.bury(s, name, room)
		}
		for m.NowMS >= s.stuckUntilMS && len(s.later) > 0 && int64(s.later[0].ticket.MS) <= m.NowMS {
			if !room {
				s.stuckUntilMS = m.NowMS + 1000
				break
			}
			l := s.later[0]
			s.later = s.later[1:]
			fields := l.fields
			if l.name != "" {
				atMS := int64(l.ticket.MS)
				for atMS+l.everyMS <= min(m.NowMS, l.untilMS) {
					atMS += l.everyMS
				}
				fields = append(slices.Clone(fields), "_sched-name", l.name, "_sched-at", strconv.FormatInt(atMS, 10))
				if l.ticket.MS = uint64(atMS + l.everyMS); atMS+l.everyMS <= l.untilMS {
					s.schedule(l)
				}
				s.ended = atMS+l.everyMS > l.untilMS
			}
			m.push(s, entry{fields: fields})
		}
	}
}

// bury turns the spent entries of a group into dead letters.
func (m *Model) bury(s *stream, name string, room bool) {
	g := s.groups[name]
	for _, id := range m.inState(g, "spent") {
		p, r := g.pel[id], g.retries
		i, ok := s.find(id)
		switch {
		case m.NowMS < r.stuckUntilMS:
			return
		case ok && !room:
			r.stuckMS = max(2*r.stuckMS, 1000)
			r.stuckUntilMS = m.NowMS + r.stuckMS
			return
		case ok:
			owner, reason := "", p.reason
			if c := cmp.Or(p.owner, p.last); c != nil && g.consumers[c.name] == c {
				owner = c.name
			}
			if r.stuckMS = 0; p.owner != nil {
				reason = "timeout"
			}
			m.push(m.streams[r.dead], entry{fields: append(slices.Clone(s.entries[i].fields), "_dead-stream", s.name, "_dead-id", id.String(),
				"_dead-group", name, "_dead-consumer", owner, "_dead-deliveries", strconv.FormatInt(p.counts, 10), "_dead-reason", reason)})
		}
		delete(g.pel, id)
	}
}

// replay is XREPLAY dead key [READD] IDS n id ….
func (m *Model) replay(dead *stream, words []string) resp.Value {
	s, out := m.streams[words[2]], []resp.Value{}
	if refusal := s.refuses(nil); refusal != nil && flag(words, "READD") {
		return *refusal
	}
	for _, letter := range listed(words) {
		answer := int64(-1)
		if i, ok := dead.find(letter); ok {
			e := dead.entries[i]
			name, _ := e.field("_dead-group")
			text, _ := e.field("_dead-id")
			switch g, id := s.groups[name], parseID(text, 0); {
			case slices.ContainsFunc(s.entries, func(e entry) bool { return e.id == id && e.over(m.NowMS) }):
				answer = 0
			case s.has(id) && g.pel[id] != nil && m.state(g, g.pel[id]) != "spent":
				answer = 1
			case s.has(id):
				answer, g.pel[id] = 1, &pending{}
				m.release(g, g.pel[id], 0, "")
			default: // also with READD, because the streams of Setup are compacted
				answer = 0
			}
		}
		if out = append(out, resp.Int(answer)); answer > 0 {
			dead.remove(letter, true)
		}
	}
	return resp.Array(out...)
}

// schedule adds l, with the next number if its ticket has none, and returns the ticket.
func (s *stream) schedule(l later) resp.Value {
	if l.ticket.Seq == 0 {
		s.tickets++
		l.ticket.Seq = s.tickets
	}
	s.later = append(s.later, l)
	slices.SortFunc(s.later, func(a, b later) int { return compareIDs(a.ticket, b.ticket) })
	return resp.BulkString("@" + l.ticket.String())
}

// setSchedule is XSCHED SET key name EVERY ms UNTIL ms * field value …. The period and the fields are always the same.
func (m *Model) setSchedule(s *stream, words []string) resp.Value {
	l := later{name: words[2], everyMS: number(words[4]), untilMS: number(words[6]), fields: words[8:]}
	if refusal := s.refuses(nil); refusal != nil {
		if i := slices.IndexFunc(s.later, func(o later) bool { return o.name == l.name && o.untilMS == l.untilMS }); i >= 0 {
			return resp.Int(int64(s.later[i].ticket.MS)) // a repeat passes the fence
		}
		return *refusal
	}
	dueMS := m.NowMS + l.everyMS
	if i := slices.IndexFunc(s.later, func(o later) bool { return o.name == l.name }); i >= 0 && int64(s.later[i].ticket.MS) <= l.untilMS {
		dueMS = int64(s.later[i].ticket.MS)
	}
	if dueMS > l.untilMS {
		const text, yearMS = "ERR the schedule has no time that is still to come", 366 * 86_400_000
		if l.untilMS < m.NowMS-yearMS {
			return resp.Err(fmt.Sprintf("%s: UNTIL %d is long past; it counts milliseconds since 1970", text, l.untilMS))
		}
		return resp.Err(text)
	}
	m.cancel(s, words[:3])
	l.ticket.MS = uint64(dueMS)
	s.schedule(l)
	return resp.Int(dueMS)
}

// cancel is XSCHED CANCEL key ticket|name ….
func (m *Model) cancel(s *stream, words []string) resp.Value {
	before := len(s.later)
	s.ended = s.ended && !slices.Contains(words[2:], repeating)
	s.later = slices.DeleteFunc(s.later, func(l later) bool {
		return l.name != "" && slices.Contains(words[2:], l.name) || slices.Contains(words[2:], "@"+l.ticket.String())
	})
	return resp.Int(int64(before - len(s.later)))
}

// listSchedules is XSCHED LIST key COUNT n.
func (m *Model) listSchedules(s *stream, words []string) resp.Value {
	out := []resp.Value{}
	for _, l := range s.later[:min(len(s.later), int(number(words[3])))] {
		name := resp.Null()
		if l.name != "" {
			name = resp.BulkString(l.name)
		}
		out = append(out, resp.Array(resp.BulkString("@"+l.ticket.String()), resp.Int(int64(l.ticket.MS)), name, entry{fields: l.fields}.value().Elems[1]))
	}
	return resp.Array(out...)
}
