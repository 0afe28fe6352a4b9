package collection

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/state/keyspace"
)

// elementCheck collects the elements of one name for Check.
type elementCheck struct {
	h       *meta
	seqs    map[uint64]bool    // of fields
	members map[string]float64 // scores by the members' records
	scored  map[string]float64 // scores by the keys in the order of scores
	err     keyspace.Findings
}

// Add takes one key of an element: its kind and the rest, and its value.
func (c *elementCheck) Add(kind byte, rest, value []byte) error {
	h := c.h
	if kind == kindScore {
		if len(rest) < scoreBytes || len(value) != 0 {
			return fmt.Errorf("stream: the key of a score has %d bytes and a value of %d", len(rest), len(value))
		}
		if c.scored == nil {
			c.scored = make(map[string]float64)
		}
		member := string(rest[scoreBytes:])
		_, twice := c.scored[member]
		c.err.That(!twice, "%q has two places in the order of scores", member)
		c.scored[member] = scoreOf(binary.BigEndian.Uint64(rest))
		lo, hi := h.scoreBounds(nil, nil)
		key := append(append(slices.Clip(h.Prefix), kind), rest...)
		c.err.That(string(lo) <= string(key) && string(key) < string(hi), "%q is outside of the bounds", member)
		return nil
	}
	hash, name, ok := parseElementKey(rest)
	if !ok || hash != elementHash(name) {
		return fmt.Errorf("stream: the key of an element has another hash than its name")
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
	c.err.That(!c.seqs[seq] && seq > 0 && seq <= h.added, "field %q has the number %d of %d, or another one has it", name, seq, h.added)
	c.err.That(h.Elements.Large || len(name) <= compactBytes && len(v) <= compactBytes, "field %q is too large for a listpack", name)
	if h.Type == keyspace.TypeSet {
		_, isInteger := command.ParseInt(name)
		c.err.That(len(v) == 0, "member %q has a value", name)
		c.err.That(isInteger || seq > h.Elements.Integers, "member %q of an intset is no integer", name)
	}
	c.seqs[seq] = true
	return err
}

// Finish verifies the collected elements of the hash, set or sorted set h.
func (c *elementCheck) Finish() error {
	h, err := c.h, c.err
	err.That(h.Length > 0, "there are no elements")
	err.That(h.added >= h.Length, "%d elements were added, and there are %d", h.added, h.Length)
	if h.Type != keyspace.TypeZSet {
		err.Count("fields", h.Length, uint64(len(c.seqs)))
	} else {
		err.Count("members", h.Length, uint64(len(c.members)))
		err.Count("members in the order of scores", h.Length, uint64(len(c.scored)))
		err.That(h.Elements.Loose < keyspace.MaxLoose, "%d removals since the bounds were exact", h.Elements.Loose)
	}
	most := compactFields
	if h.Type != keyspace.TypeHash && !h.isIntset() {
		most = compactMembers
	}
	err.That(h.Elements.Large || h.Length <= uint64(most), "%d elements are too many for a listpack", h.Length)
	for member, score := range c.members {
		other, ok := c.scored[member]
		err.That(ok && other == score, "%q has the score %v, and the place of %v (%v)", member, score, other, ok)
		err.That(h.Elements.Large || len(member) <= compactBytes, "member %q is too large for a listpack", member)
	}
	return err.First
}
