package collection

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/state/keyspace"
)

// printElementKey shows the rest of a key of an element; at is the start of the text. ok is
// false if the key is none.
func printElementKey(kind byte, at string, rest []byte) (text string, ok bool) {
	switch kind {
	case kindField, kindMember:
		hash, name, ok := parseElementKey(rest)
		if !ok {
			return "", false
		}
		return fmt.Sprintf("%s %s hash=%010x %q", map[byte]string{kindField: "field", kindMember: "member"}[kind], at, hash, name), true
	case kindScore:
		if len(rest) < scoreBytes {
			return "", false
		}
		return fmt.Sprintf("score %s %v %q", at, scoreOf(binary.BigEndian.Uint64(rest)), rest[scoreBytes:]), true
	}
	return "", false
}

// printElement shows the record of an element.
func printElement(kind byte, _, value []byte) (string, error) {
	switch kind {
	case kindField:
		seq, v, err := decodeField(value)
		return fmt.Sprintf("seq=%d %q", seq, v), err
	case kindMember:
		score, err := decodeScore(value)
		return fmt.Sprint(score), err
	}
	if len(value) != 0 {
		return "", fmt.Errorf("stream: the key of a score has a value")
	}
	return "-", nil
}

// print shows the part of a head that t has.
func (e *elementsHead) print(t keyspace.Type) string {
	switch t {
	case keyspace.TypeHash:
		return fmt.Sprintf("large=%v", e.Large)
	case keyspace.TypeSet:
		return fmt.Sprintf("large=%v integers=%d", e.Large, e.Integers)
	}
	return fmt.Sprintf("large=%v loose=%d least=%s greatest=%s", e.Large, e.Loose, printBound(e.Least), printBound(e.Greatest))
}

func printBound(b []byte) string {
	if len(b) < scoreBytes {
		return fmt.Sprintf("?%x", b)
	}
	return fmt.Sprintf("%v/%q", scoreOf(binary.BigEndian.Uint64(b)), b[scoreBytes:])
}

func (h *meta) Encoding(*keyspace.Tx) (string, error) {
	switch {
	case h.isIntset():
		return "intset", nil
	case !h.Elements.Large:
		return "listpack", nil
	case h.Type == keyspace.TypeZSet:
		return "skiplist", nil
	}
	return "hashtable", nil
}

// elementRecords calls span for the keys of all elements of h.
func (h *meta) elementRecords(span func(lo, hi []byte) error) error {
	lo := append(slices.Clip(h.Prefix), h.elementKind())
	if err := span(lo, keyspace.After(lo)); err != nil || h.Type != keyspace.TypeZSet {
		return err
	}
	return span(h.scoreBounds(nil, nil))
}

func (h *meta) Size(tx *keyspace.Tx, n int64) (size uint64, err error) {
	if n == 0 {
		return tx.Measure(h)
	}
	err = h.elementRecords(func(lo, hi []byte) error {
		part, err := tx.Sample(lo, hi, h.Length, n)
		size += part
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("sample %q: %w", h.Name, err)
	}
	return size, nil
}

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
