package votes

import (
	"fmt"
	"strings"
)

// This file lists the steps that a world can take within a bound.

// bound limits a search.
type bound struct {
	name           string
	from           func() world
	terms, records uint8 // the highest term and index
	writes         uint8 // by clients
	crashes        uint8 // that lose nothing
	losses         uint8
	// copies says that a loss is a change between a directory and its copy. Otherwise a disk loses any end of its log.
	copies bool
	// beyond says that the search goes on beyond the limit of failures.md, where fewer promises hold.
	beyond bool
}

type verb uint8

const (
	stands verb = iota
	polls
	asks
	wins
	standsAlone
	checks
	writes
	promotes
	sends
	resumes
	crashes
	forgets
	learns
	isCopied
	swaps
)

type step struct {
	verb        verb
	who, whom   node
	index, term uint8
	flag        bool // sends: the answer arrives; crashes: the state was flushed
	how         loss
	conditions
}

func (m *model) take(s step) {
	r, other := &m.replicas[s.who], &m.replicas[s.whom]
	switch s.verb {
	case stands:
		m.stand(r)
	case polls:
		m.supports(r, other, true, s.conditions)
	case asks:
		m.ask(r, other, s.conditions)
	case wins:
		m.win(r)
	case standsAlone:
		m.standAlone(r, s.conditions)
		m.inspectCopy(r, s.conditions)
	case checks:
		m.check(r, s.conditions)
	case writes:
		m.writes++
		m.append(r, record{write: true})
	case promotes:
		m.append(r, record{voters: r.log.voters() | only(s.whom)})
	case sends:
		m.replicate(r, other, s.index, s.flag, s.conditions)
	case resumes:
		m.resume(r, s.conditions)
	case crashes:
		m.crash(r, s.flag)
	case forgets:
		m.forget(r, s.how, s.index, s.term)
	case learns:
		r.learn()
	case isCopied:
		m.copied, m.spare = true, replica{log: r.log, state: r.state, term: r.term, voted: r.voted, process: r.process}
	case swaps:
		*r, m.spare = m.spare, replica{log: r.log, state: r.state, term: r.term, voted: r.voted, process: r.process}
		m.start(r, s.how)
	}
	for n := range nodes {
		m.settle(&m.replicas[n])
	}
	if m.excuse != 0 {
		m.committed = records{}
	}
}

func (s step) String() string {
	whom := nodeNames[s.whom]
	text := nodeNames[s.who] + " " + [...]string{
		stands:      "stands for election",
		polls:       "asks the voters of " + whom + " before a pre-vote",
		asks:        "asks " + whom + " for its vote",
		wins:        "counts its votes",
		standsAlone: "tries to elect itself",
		checks:      "asks whether its voters are outdated",
		writes:      "takes a write",
		promotes:    "makes " + whom + " a voter",
		sends:       fmt.Sprintf("sends %s its log up to %d", whom, s.index),
		resumes:     "tries to begin its log at its state",
		crashes:     "crashes",
		forgets:     fmt.Sprintf("forgets all after record %d and term %d", s.index, s.term),
		learns:      "learns of its loss",
		isCopied:    "is copied",
		swaps:       "changes places with its copy",
	}[s.verb]
	remarks := []string{text}
	remark := func(holds bool, words string) {
		if holds {
			remarks = append(remarks, words)
		}
	}
	remark(s.reach != 0 && s.reach != everyone, "while only "+s.reach.String()+" answer")
	remark(s.oldMap, "with an old map")
	remark(s.verb == sends && !s.flag, "and gets no answer")
	remark(s.how == cutAtStop, "after an orderly stop")
	remark(s.how == cutLogOnly, "but keeps its state")
	remark(s.how == withMemory, "and goes on leading")
	return strings.Join(remarks, ", ")
}

// steps appends the steps that w can take.
func (b *bound) steps(w *world, list []step) []step {
	for n := range nodes {
		switch r := &w.replicas[n]; r.role {
		case halted:
			continue
		case leader:
			list = b.leaderSteps(w, r, list)
		default:
			list = b.electionSteps(w, r, list)
		}
		list = b.faults(w, &w.replicas[n], list)
	}
	return list
}

// variants appends s under all conditions in which at least some nodes answer. They matter only if a replica asks questions.
func variants(list []step, s step, atLeast nodeSet, askers ...*replica) []step {
	var asks, knows bool
	for _, r := range askers {
		asks = asks || r.doubt.cause >= crashed || r.alone() && s.verb == standsAlone
		knows = knows || r.doubt.cause == forgot && s.verb != sends
	}
	for s.reach = everyone; s.reach >= atLeast; s.reach-- {
		if s.reach&atLeast != atLeast || s.reach != everyone && !asks {
			continue
		}
		list = append(list, s)
		if knows {
			withOldMap := s
			withOldMap.oldMap = true
			list = append(list, withOldMap)
		}
	}
	return list
}

func (b *bound) electionSteps(w *world, r *replica, list []step) []step {
	n, voters := r.process.node, r.log.voters()
	hasRoom := r.log.last < b.records
	switch {
	case r.short():
		list = append(list, step{verb: resumes, who: n, reach: everyone})
	case r.role == candidate && hasRoom && r.granted.majorityOf(voters):
		list = append(list, step{verb: wins, who: n})
	}
	switch {
	case r.term >= b.terms || !hasRoom || !voters.has(n):
	case r.alone():
		list = variants(list, step{verb: standsAlone, who: n}, only(n), r)
	default:
		list = append(list, step{verb: stands, who: n})
	}
	if r.doubt.cause >= crashed && r.doubt.floorOf != everyone {
		for c := range nodes {
			list = append(list, step{verb: polls, who: n, whom: c, reach: everyone})
		}
	}
	if r.role != candidate || r.granted.majorityOf(voters) {
		return list
	}
	for v := range nodes {
		if other := &w.replicas[v]; v != n && voters.has(v) && other.role != halted {
			list = variants(list, step{verb: asks, who: n, whom: v}, only(n)|only(v), r, other)
		}
	}
	return list
}

func (b *bound) leaderSteps(w *world, l *replica, list []step) []step {
	n, hasRoom := l.process.node, l.log.last < b.records
	if l.unchecked() && !l.alone() {
		list = variants(list, step{verb: checks, who: n}, only(n), l)
	}
	if hasRoom && w.writes < b.writes {
		list = append(list, step{verb: writes, who: n})
	}
	voters, config := l.log.config()
	mayChange := hasRoom && config <= l.state.last && l.state.lastTerm() == l.term
	for to := range nodes {
		f := &w.replicas[to]
		if to == n || f.role == halted {
			continue
		}
		if mayChange && !voters.has(to) && f.log.shared(&l.log) >= l.state.last {
			list = append(list, step{verb: promotes, who: n, whom: to})
		}
		for index := match(&l.log, &f.log); index <= l.log.last; index++ {
			s := step{verb: sends, who: n, whom: to, index: index, flag: true}
			list = variants(list, s, only(n)|only(to), f)
			if s.flag = false; index > l.state.last {
				list = variants(list, s, only(n)|only(to), f)
			}
		}
	}
	return list
}

func (b *bound) faults(w *world, r *replica, list []step) []step {
	n := r.process.node
	if r.damage == unaware {
		list = append(list, step{verb: learns, who: n})
	}
	if w.crashes < b.crashes {
		list = append(list, step{verb: crashes, who: n}, step{verb: crashes, who: n, flag: true})
	}
	switch {
	case w.forgotten >= b.losses:
	case !b.copies:
		list = b.cuts(r, list)
	case !w.copied:
		list = append(list, step{verb: isCopied, who: n})
	case w.spare.process.node == n:
		list = append(list, step{verb: swaps, who: n})
	}
	return list
}

// cuts appends each way in which r can lose the end of its log, terms, or a vote.
func (b *bound) cuts(r *replica, list []step) []step {
	n := r.process.node
	first := uint8(0)
	if r.log.at[1].voters.has(n) {
		first = 1 // a founder has written that record at its first start
	}
	for keep := first; keep <= r.log.last; keep++ {
		last := r.log.at[keep]
		for term := last.term; term <= r.term; term++ {
			s := step{verb: forgets, who: n, index: keep, term: term}
			add := func(how loss, possible bool) {
				if s.how = how; possible {
					list = append(list, s)
				}
			}
			add(cutAtCrash, true)
			add(cutAtStop, b.beyond || r.log.at[1].voters == only(n)) // otherwise it differs from a crash only beyond the limit
			add(cutLogOnly, keep < r.state.last)
			add(withMemory, keep > 0 && last.by.node == n && term == last.term)
		}
	}
	return list
}
