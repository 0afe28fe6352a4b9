package collection

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
)

// checker collects the elements of one key for the consistency check.
type checker struct {
	m       *meta
	seqs    map[uint64]bool    // of fields
	members map[string]float64 // scores by the members' records
	scored  map[string]float64 // scores by the keys in the order of scores
	long    longChecker
	err     keyspace.Findings
}

// Add takes one key of an element: its kind and the rest, and its value.
func (c *checker) Add(kind byte, rest, value []byte) error {
	m := c.m
	switch kind {
	case kindFieldChunk, kindMemberChunk:
		return c.long.addChunk(rest, value)
	case kindScore:
		return c.addScore(rest, value)
	}
	name, err := c.nameOf(kind, rest, value)
	if err != nil {
		return err
	}
	if kind == kindMember {
		score, err := decodeScore(value)
		if c.members == nil {
			c.members = make(map[string]float64)
		}
		c.members[string(name)] = score
		return err
	}
	seq, v, err := decodeField(value)
	if c.seqs == nil {
		c.seqs = make(map[uint64]bool)
	}
	c.err.That(!c.seqs[seq] && seq > 0 && seq <= m.added, "field %q has the number %d of %d, or another one has it", name, seq, m.added)
	c.err.That(m.large || len(name) <= compactBytes && len(v) <= compactBytes, "field %q is too large for a listpack", name)
	if m.Type == keyspace.TypeSet {
		_, isInteger := command.ParseInt(name)
		c.err.That(len(v) == 0, "member %q has a value", name)
		c.err.That(isInteger || seq > m.integers, "member %q of an intset is no integer", name)
	}
	c.seqs[seq] = true
	return err
}

// nameOf returns the name of the element with a key and a record. A long name is given by its label.
func (c *checker) nameOf(kind byte, rest, record []byte) ([]byte, error) {
	if hasLongName(record) {
		number, err := decodeNumber(kind, record)
		return []byte(longLabel(number)), keyspace.FirstError(err, c.long.addElement(number, rest))
	}
	hash, name, ok := parseElementKey(rest)
	if !ok || hash != elementHash(name) || isLong(name) {
		return nil, fmt.Errorf("stream: the key of an element has another hash than its name")
	}
	return name, nil
}

// addScore takes a key in the order of scores.
func (c *checker) addScore(rest, value []byte) (err error) {
	var members []string
	switch {
	case len(rest) == bucketKeyBytes:
		members, err = c.long.addBucket(rest, value)
	case len(rest) < scoreBytes || len(value) != 0:
		err = fmt.Errorf("stream: the key of a score has %d bytes and a value of %d", len(rest), len(value))
	default:
		members = []string{string(rest[scoreBytes:])}
	}
	if c.scored == nil {
		c.scored = make(map[string]float64)
	}
	lo, hi := c.m.scoreBounds(nil, nil)
	key := append(append(slices.Clip(c.m.Prefix), kindScore), rest...)
	for _, member := range members {
		_, twice := c.scored[member]
		c.err.That(!twice, "%q has two places in the order of scores", member)
		c.scored[member] = scoreOf(binary.BigEndian.Uint64(rest))
		c.err.That(string(lo) <= string(key) && string(key) < string(hi), "%q is outside of the bounds", member)
	}
	return err
}

// Finish verifies the collected elements of the hash, set or sorted set m.
func (c *checker) Finish() error {
	m, err := c.m, c.err
	err.That(m.Length > 0, "there are no elements")
	err.That(m.added >= m.Length, "%d elements were added, and there are %d", m.added, m.Length)
	if m.Type != keyspace.TypeZSet {
		err.Count("fields", m.Length, uint64(len(c.seqs)))
	} else {
		err.Count("members", m.Length, uint64(len(c.members)))
		err.Count("members in the order of scores", m.Length, uint64(len(c.scored)))
		err.That(m.loose < keyspace.MaxLoose, "%d removals since the bounds were exact", m.loose)
	}
	c.long.finish(m, &err)
	most := compactFields
	if m.Type != keyspace.TypeHash && !m.isIntset() {
		most = compactMembers
	}
	err.That(m.large || m.Length <= uint64(most), "%d elements are too many for a listpack", m.Length)
	for member, score := range c.members {
		other, ok := c.scored[member]
		err.That(ok && other == score, "%q has the score %v, and the place of %v (%v)", member, score, other, ok)
		err.That(m.large || len(member) <= compactBytes, "member %q is too large for a listpack", member)
	}
	for _, r := range m.counted {
		err.Count("members in a counted range", r.members, c.membersIn(r))
	}
	return err.First
}

func (c *checker) membersIn(r countedRange) (n uint64) {
	for _, score := range c.members {
		if r.contains(score) {
			n++
		}
	}
	return n
}
