package keyed

import "millrace/test/chaos/check"

// Set checks a set (V3, V4). One client uses it. That client adds each member once, and removes only members that are certainly there.
type Set struct {
	key      Key
	problems *check.Problems
	tally    *Tally
	members  []presence // by number
}

// presence is the client's knowledge about a member.
type presence uint8

const (
	uncertain presence = iota // its SADD or SREM may run at any time
	present
	absent
)

// NewSet returns the checker of a set that does not exist yet.
func NewSet(key Key, p *check.Problems, tally *Tally) *Set {
	return &Set{key: key, problems: p, tally: tally}
}

// Change is an SADD or SREM of one member. Its client calls Acked, Refused, or after an unknown outcome neither.
type Change struct {
	Member        string
	set           *Set
	number        int
	before, after presence
}

// Add records that an SADD of a new member is about to be sent.
func (s *Set) Add() Change {
	n := len(s.members)
	s.members = append(s.members, uncertain)
	return Change{s.key.value(n), s, n, absent, present}
}

// Remove records that an SREM is about to be sent. It takes the first present member from a share of the history on, such as 0.5
// for the middle, and returns false if there is none.
func (s *Set) Remove(from float64) (Change, bool) {
	for n := int(from * float64(len(s.members))); n < len(s.members); n++ {
		if s.members[n] == present {
			s.members[n] = uncertain
			return Change{s.key.value(n), s, n, present, absent}, true
		}
	}
	return Change{}, false
}

// Acked checks the reply to a change.
func (c Change) Acked(reply int64) {
	if reply != 1 {
		c.set.problems.Add("V3", "%v: the only SADD or SREM of %s has answered %d", c.set.key, c.Member, reply)
	}
	c.set.members[c.number] = c.after
}

// Refused records that a change was certainly not done.
func (c Change) Refused() { c.set.members[c.number] = c.before }

// Read checks a reply of SMEMBERS. It reports a wrong member only once.
func (s *Set) Read(members []string) {
	found := make([]bool, len(s.members))
	for _, m := range members {
		n, ok := s.key.number(m, len(s.members), "V3", s.problems)
		if !ok {
			return // each later read repeats it, so one is enough
		}
		if found[n] {
			s.problems.Add("V3", "%v has %s twice", s.key, m)
		}
		found[n] = true
	}
	for n, known := range s.members {
		switch {
		case known == present && !found[n]:
			s.problems.Add("V3", "%v has lost %s", s.key, s.key.value(n))
			s.members[n] = uncertain
		case known == absent && found[n]:
			s.problems.Add("V3", "%v has %s, which was refused or removed", s.key, s.key.value(n))
			s.members[n] = uncertain
		}
	}
	s.tally.Add(SawSet, 1)
	if s.key.DB > 0 {
		s.tally.Add(SawDatabase, len(members))
	}
}
