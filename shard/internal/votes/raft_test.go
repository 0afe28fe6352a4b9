package votes

import "millrace/shard/epoch"

// This file has the steps of a small Raft, and asks the rules where package shard does. A message and its questions to other
// nodes are one step. A lost message is a step that is not taken, and a node that is down takes none.

// conditions say what a step meets.
type conditions struct {
	reach  nodeSet // the nodes that answer questions
	oldMap bool    // see inquire
}

func (m *model) fail(harm string) {
	if m.harm == "" {
		m.harm = harm
	}
}

// stand begins an election in the next term.
func (m *model) stand(r *replica) {
	self := only(r.process.node)
	r.term++
	r.role, r.voted, r.granted = candidate, self, self
}

// supports reports whether r lets Raft decide about a ballot of c. Time may have passed at any step. But if a blind replica
// agrees only because of that, or asks nobody, then the world is beyond the limit.
func (m *model) supports(r, c *replica, pre bool, under conditions) bool {
	b := Ballot{Candidate: nodeNames[c.process.node], Term: uint64(c.term), End: c.log.position(c.log.last), Pre: pre}
	var p Poll
	if r.doubt.cause >= crashed {
		p = Poll{Candidate: m.view(c), Voters: m.survey(c.log.voters(), under.reach)}
		r.doubt.raise(p.Voters)
		if r.voter(false).Consults(p.Voters) {
			p.Circle = m.inquire(r, under)
		}
	}
	if m.rules.Vote(r.voter(!m.early), b, p) != None {
		return false
	}
	if p.Circle.WaitOver = false; r.blind() && !pre && (r.doubt.cause == stopped || m.rules.Vote(r.voter(false), b, p) != None) {
		m.excuse |= wentOn
	}
	return true
}

// ask sends the ballot of c to v. The conditions after the rules are those of hashicorp/raft.
func (m *model) ask(c, v *replica, under conditions) {
	if !m.supports(c, c, false, under) || !m.supports(v, c, false, under) {
		return
	}
	v.hear(c.term)
	self, known := only(c.process.node), v.log.voters()
	mayVote := v.term == c.term && (v.voted == 0 || v.voted == self) && (known == 0 || known&self != 0)
	if mayVote && c.log.position(c.log.last).Compare(v.log.position(v.log.last)) >= 0 {
		v.voted = self
		c.granted |= only(v.process.node)
	}
}

// win lets a candidate count its votes. That is a step of its own, because a reply may be slow.
func (m *model) win(c *replica) {
	c.become(leader)
	m.append(c, record{})
}

// standAlone lets the only voter of a log ask the other nodes, and elect itself.
func (m *model) standAlone(r *replica, under conditions) {
	if m.rules.StandAlone(r.voter(true), uint64(r.filledTo)) != None {
		return
	}
	q := m.inquire(r, under)
	if m.superseded(r, q) || m.rules.HeardEnough(r.doubt.witnessed(), q) != None {
		return
	}
	if q.WaitOver = false; r.blind() && m.rules.HeardEnough(r.doubt.witnessed(), q) != None {
		m.excuse |= servedAlone
	}
	r.doubt.checked = true
	m.stand(r)
	m.win(r)
}

func (m *model) superseded(r *replica, q Inquiry) bool {
	_, f := m.rules.Superseded(m.ownLog(r), m.view(r), q)
	if f.Halt {
		r.become(halted)
	}
	return f.Clause != None
}

// check lets a leader that knows of its loss ask whether its voters are outdated.
func (m *model) check(l *replica, under conditions) {
	switch {
	case !m.superseded(l, m.inquire(l, under)):
		l.doubt.checked = true
	case l.role == leader:
		l.become(follower)
	}
}

// append adds a record to the log of a leader.
func (m *model) append(l *replica, r record) {
	r.term, r.by = l.term, l.process
	l.log.add(r)
	if l.alone() {
		m.commit(l, l.log.last)
	}
}

func (m *model) commit(l *replica, index uint8) {
	if index <= l.state.last {
		return
	}
	m.apply(l, index)
	if m.excuse != 0 {
		return
	}
	if m.committed.shared(&l.state) < min(index, m.committed.last) {
		m.fail("a committed record is lost: another one is committed in its place")
	}
	if index > m.committed.last {
		m.committed = l.state
	}
}

func (m *model) apply(r *replica, index uint8) {
	if index > r.state.last && r.log.shared(&r.state) < r.state.last {
		m.fail("a replica applies records to a state with another past")
	}
	for r.state.last < index {
		r.state.add(r.log.at[r.state.last+1])
	}
}

// admits reports whether Raft on f may hear from the leader l.
func (m *model) admits(f, l *replica, under conditions) bool {
	v := m.view(l)
	finding := m.rules.Compare(m.ownLog(f), v)
	if finding.Halt {
		f.become(halted)
	}
	if finding.Clause != None {
		return false
	}
	if l.term < f.term || f.doubt.cause == confirmed {
		return true
	}
	if f.doubt.follows && f.term == l.term {
		return true // it has asked about this leader before
	}
	s := m.survey(l.log.voters(), under.reach)
	if m.rules.Follow(f.voter(true), v.Term, s) != None {
		return false
	}
	heardAll := f.doubt.cause == crashed && s.Complete()
	if f.blind() && (!heardAll || m.rules.Follow(f.voter(false), v.Term, s) != None) {
		m.excuse |= wentOn
	}
	goal := Goal(nodeNames[f.process.node], v)
	f.doubt.follows, f.doubt.goalIndex, f.doubt.goalTerm = true, uint8(goal.Index), uint8(goal.Term)
	return true
}

// match returns the last index at which Raft takes two logs for equal.
func match(a, b *records) uint8 {
	i := min(a.last, b.last)
	for i > 0 && a.at[i].term != b.at[i].term {
		i--
	}
	return i
}

// replicate sends f the log of l up to an index. With heard, l gets the answer.
func (m *model) replicate(l, f *replica, upTo uint8, heard bool, under conditions) {
	if !m.admits(f, l, under) {
		return
	}
	if l.term < f.term {
		l.hear(f.term)
		return
	}
	f.hear(l.term)
	f.become(follower)
	f.filledTo = l.state.last
	if !m.store(f, &l.log, upTo) {
		return
	}
	if equal := f.log.shared(&l.log); equal < upTo {
		ours, theirs := f.log.at[equal+1], l.log.at[equal+1]
		if m.excuse != 0 && ours.term == theirs.term && ours.voters != 0 && theirs.voters != 0 {
			m.excuse |= twinConfigs
			return
		}
		m.fail("a replica acknowledges a log that differs from its own")
	}
	m.apply(f, min(upTo, l.state.last))
	holders := only(l.process.node) | only(f.process.node)
	if heard && holders.majorityOf(l.log.voters()) && l.log.at[upTo].term == l.term {
		m.commit(l, upTo)
	}
}

// store gives f the records that it lacks, in place of those that differ. It reports false if f halts instead.
func (m *model) store(f *replica, from *records, upTo uint8) bool {
	equal := match(from, &f.log)
	if upTo <= equal {
		return true
	}
	if equal < f.log.last {
		if m.rules.Cut(m.ownLog(f), uint64(equal)+1).Halt {
			f.become(halted)
			return false
		}
		if equal < f.log.shared(&f.state) {
			m.fail("a replica deletes a record that it has applied")
		}
	}
	f.log.cut(equal)
	for f.log.last < upTo {
		f.log.add(from.at[f.log.last+1])
	}
	return true
}

// resume lets a short replica begin its log anew at its state. The model has no marker that could name other voters than the state.
func (m *model) resume(r *replica, under conditions) {
	if voters := r.log.voters(); voters == r.state.voters() && m.rules.Resumes(r.voter(true), m.survey(voters, under.reach)) {
		r.log = r.state
		r.hear(r.log.lastTerm())
		r.become(follower)
	}
}

// settle does what a replica does by itself after a step: it ends its term or its doubt.
func (m *model) settle(r *replica) {
	d := &r.doubt
	if voters := r.log.voters(); voters != 0 && !r.alone() || r.filledTo <= r.log.last {
		r.filledTo = 0
	}
	switch {
	case r.role == halted:
		*r = replica{log: r.log, state: r.state, role: halted, process: r.process, damage: r.damage}
	case d.cause == confirmed:
	case r.role != leader:
		goal := epoch.Position{Index: uint64(d.goalIndex), Term: uint64(d.goalTerm)}
		if d.follows && m.rules.Confirmed(r.end(), r.short(), goal) {
			*d = doubt{}
		}
	case m.rules.StepDown(Leading{Term: uint64(r.term), Floor: d.floorTerm(), Alone: r.alone(), Unchecked: r.unchecked(), Running: d.running}) != None:
		r.become(follower)
	case !r.unchecked():
		*d = doubt{}
	}
}

// crash starts the node of r again. Its state may not have been flushed, and then begins anew.
func (m *model) crash(r *replica, flushed bool) {
	m.crashes++
	r.become(follower)
	r.doubt, r.filledTo = doubt{cause: max(crashed, r.doubt.cause)}, 0
	if !flushed {
		r.state.cut(1)
	}
}

// loss is a way in which a node comes to lack what it had.
type loss uint8

const (
	cutAtCrash loss = iota // log and state lose their ends, or the node starts on a copy of a running one
	cutAtStop              // it starts on a copy that was made after an orderly stop
	cutLogOnly             // the state keeps what the log loses
	withMemory             // a leader is rolled back with its process, and hears of that from the first peer
)

// forget leaves r with its first records, an earlier term, and no vote.
func (m *model) forget(r *replica, how loss, keep, term uint8) {
	r.log.cut(keep)
	r.term, r.voted = term, 0
	if how != cutLogOnly {
		r.state.cut(keep)
	}
	m.start(r, how)
}

// start starts a replica that has lost something.
func (m *model) start(r *replica, how loss) {
	m.forgotten++
	r.become(follower)
	r.doubt, r.filledTo, r.damage = doubt{cause: crashed}, 0, unaware
	r.process.starts = m.forgotten
	switch how {
	case cutAtStop:
		r.doubt.cause = stopped
	case cutLogOnly:
		r.learn()
		if r.alone() {
			r.become(halted) // the node exits, and an operator must recover it
		}
	case withMemory:
		r.learn()
		r.role, r.voted, r.doubt.running = leader, only(r.process.node), true
		r.process = r.log.at[r.log.last].by
		r.process.revived = m.forgotten
	}
	hasAll := func(o *replica) bool {
		votes := m.committed.voters().has(o.process.node)
		inLog, inState := o.log.shared(&m.committed) == m.committed.last, o.state.shared(&m.committed) == m.committed.last
		return votes && inLog || inState && (votes || r.alone())
	}
	if m.those(hasAll) == 0 {
		m.excuse |= allForgot
	}
	_, change := m.committed.config()
	if m.those(func(o *replica) bool { return o.damage != intact && o.log.last < change }).majorityOf(everyone) {
		m.excuse |= mostForgot
	}
}

// learn tells a node of its loss.
func (r *replica) learn() { r.doubt, r.damage = doubt{cause: forgot}, aware }
