package votes

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
)

// This file has the promises about a whole world, and the search. The steps of raft_test.go check those about records.

// inspect checks the promises that concern no single step.
func (m *model) inspect() {
	intactNodes, intactMajority := m.intact()
	running := m.those(func(r *replica) bool { return r.role != halted })
	protected := m.excuse == 0 || m.excuse == servedAlone && intactMajority
	if protected && intactNodes&^running != 0 {
		m.fail("an intact replica halts")
	}
	if protected && intactMajority && !m.recovers(intactNodes) {
		m.fail("the intact majority cannot elect a leader and commit")
	}
	allVote := m.those(func(r *replica) bool { return r.role != halted && r.log.voters() == everyone }) == everyone
	shouldElect := protected && (intactMajority || allVote)
	if shouldElect && intactNodes != everyone && !m.recovers(everyone) {
		m.fail("all nodes answer, but they cannot elect a leader and commit without a wait")
	}
	if m.excuse == 0 && m.readsOldData() {
		m.fail("a leader confirms a read although it lacks a committed record")
	}
}

// intact returns the nodes that have forgotten nothing, and whether they are a majority. Raft votes for no node
// that the voter's own log lacks as a voter, so they must be a majority by the log of each.
func (w *world) intact() (set nodeSet, majority bool) {
	set = w.those(func(r *replica) bool { return r.damage == intact })
	agree := w.those(func(r *replica) bool { return r.log.voters().has(r.process.node) && set.majorityOf(r.log.voters()) })
	return set, set != 0 && set&^agree == 0
}

// inspectCopy checks what a copy that has served alone does when it asks an intact majority again.
func (m *model) inspectCopy(r *replica, under conditions) {
	intactNodes, majority := m.intact()
	sure := m.those(func(o *replica) bool { return o.state.voters() == everyone })
	if m.excuse != servedAlone || !majority || under.reach != everyone || sure&intactNodes == 0 {
		return
	}
	if r.role == leader {
		m.fail("a copy serves alone although it has met the others")
	}
	leadersWithout := m.those(func(o *replica) bool { return o.role == leader && o.log.shared(&r.state) < r.state.last })
	if r.role != halted && leadersWithout&intactNodes != 0 {
		m.fail("a copy with writes of its own has met the true leader, and does not halt")
	}
}

// readsOldData reports whether a leader that is behind finds a majority without a later term. Blind replicas are beyond the limit.
func (m *model) readsOldData() bool {
	return m.those(func(l *replica) bool {
		if l.role != leader || l.state.lastTerm() != l.term || l.state.last >= m.committed.last {
			return false
		}
		agree := m.those(func(r *replica) bool {
			return r.role != halted && !r.blind() && r.term <= l.term && m.rules.TellsTerm(r.doubt.witnessed(), r.doubt.follows)
		})
		return (agree | only(l.process.node)).majorityOf(l.log.voters())
	}) != 0
}

// recovers reports whether some nodes can elect a leader that commits, if no more faults come and only they answer.
func (m *model) recovers(up nodeSet) bool {
	before, harm := m.world, m.harm
	m.early = up == everyone
	defer func() { m.world, m.harm, m.early = before, harm, false }()
	for c := range nodes {
		if m.world = before; up.has(c) && m.electsAndCommits(c, up) {
			return true
		}
	}
	return false
}

func (m *model) electsAndCommits(n node, up nodeSet) bool {
	c, under := &m.replicas[n], conditions{reach: up}
	if c.role == halted || !c.log.voters().has(n) {
		return false
	}
	var others []*replica
	for o := range nodes {
		if r := &m.replicas[o]; up.has(o) && r.role != halted {
			r.become(follower)
			c.hear(r.term)
			c.hear(r.doubt.floor)
			if o != n {
				others = append(others, r)
			}
		}
	}
	if c.short() {
		m.resume(c, under)
	}
	if c.alone() {
		m.standAlone(c, under)
		return c.role == leader
	}
	for _, r := range append(others, c) {
		m.supports(r, c, true, under)
	}
	m.stand(c)
	for _, v := range others {
		m.ask(c, v, under)
	}
	if !c.granted.majorityOf(c.log.voters()) {
		return false
	}
	m.win(c)
	for _, f := range others {
		m.replicate(c, f, c.log.last, true, under)
	}
	return c.state.last == c.log.last
}

// outcome is the result of a search. Its story is empty if all promises hold.
type outcome struct {
	states int
	story  string
}

// trace says how a world was first reached.
type trace struct {
	from uint32
	step step
}

// search visits all worlds within a bound, breadth first, so that the first story is a shortest one.
// Of two worlds that differ only in the names of B and C, it visits one. It knows a world by a hash of 64 bits.
func search(b bound, rules Rules) outcome {
	m, seed := newModel(rules), maphash.MakeSeed()
	level := []world{b.from()}
	seen := map[uint64]struct{}{maphash.Comparable(seed, level[0]): {}}
	traces := []trace{{}}
	var steps []step
	for at := uint32(0); len(level) > 0; {
		var next []world
		for i := range level {
			steps = b.steps(&level[i], steps[:0])
			for _, s := range steps {
				m.world = level[i]
				m.take(s)
				outside := m.excuse != 0 && !b.beyond || m.excuse&twinConfigs != 0
				unchanged := m.harm == "" && m.world == level[i]
				if outside || unchanged {
					m.harm = ""
					continue
				}
				hash := maphash.Comparable(seed, m.world)
				if _, known := seen[hash]; known && m.harm == "" {
					continue
				}
				seen[hash], seen[maphash.Comparable(seed, m.mirrored())] = struct{}{}, struct{}{}
				traces = append(traces, trace{at, s})
				if m.inspect(); m.harm != "" {
					return outcome{len(traces), tell(b, rules, traces) + m.harm}
				}
				next = append(next, m.world)
			}
			at++
		}
		level = next
	}
	return outcome{states: len(traces)}
}

// tell returns the steps that lead to the last world of traces, each with the world after it.
func tell(b bound, rules Rules, traces []trace) string {
	var steps []step
	for i := uint32(len(traces) - 1); i != 0; i = traces[i].from {
		steps = append(steps, traces[i].step)
	}
	slices.Reverse(steps)
	m := newModel(rules)
	m.world = b.from()
	var story strings.Builder
	fmt.Fprintf(&story, "\n    %v\n", &m.world)
	for i, s := range steps {
		m.take(s)
		fmt.Fprintf(&story, "%2d. %v\n    %v\n", i+1, s, &m.world)
	}
	return story.String()
}
