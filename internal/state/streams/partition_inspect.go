package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/state/keyspace"
)

// print describes the part of a head, or nothing if p is nil.
func (p *partHead) print() string {
	if p == nil {
		return ""
	}
	common := fmt.Sprintf("of=%d number=%d version=%d field=%q phase=%d change=%d", p.count, p.stamp.Number, p.stamp.Version, p.field, p.phase, p.change)
	common += p.family.print()
	if p.root {
		return " root=[" + common + "]"
	}
	return fmt.Sprintf(" partition=[index=%d %s owes=%d scaledMS=%d watermark=%v]", p.index, common, p.owes, p.scaledMS, p.watermark)
}

func printLayout(value []byte) (string, error) {
	l, err := partition.DecodeLayout(value)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%q field=%q number=%d version=%d salts=%v earlier=%v", l.Name, l.Field, l.Number, l.Version, l.Salts, l.Earlier), nil
}

// checkPartitioned verifies a root or a partition against its layout, and that no other stream has one.
func (c *valueCheck) checkPartitioned(err *keyspace.Findings) {
	h, p, l := c.head, c.head.part, c.layout
	err.That((p == nil) == (l == nil), "only one of its head and its records says that it is partitioned")
	c.checkWaits(err)
	if p == nil || l == nil {
		return
	}
	same := p.stamp == l.Stamp() && p.count == l.Len() && bytes.Equal(p.field, l.Field)
	err.That(same, "its head has%s, and its layout %+v", p.print(), *l)
	err.That(h.ExpireAtMS == 0, "it is partitioned and has a deadline")
	if p.root {
		err.That(bytes.Equal(h.Name, l.Name) && h.Number == l.Number, "it is the root of %q with the number %d", l.Name, l.Number)
		err.That(h.Length+h.sched.count+h.Pending == 0, "it is a root and has entries")
		return
	}
	err.That(!same || bytes.Equal(h.Name, l.NameOf(p.index)), "its name is not that of partition %d of %q", p.index, l.Name)
	foreign := func(id ID) bool { return partition.OfSeq(id.Seq) != p.index }
	err.That(!slices.ContainsFunc(c.ids, func(id ID) bool { return foreign(id) || id.Seq >= partition.MaxSeq }), "an ID is not of partition %d", p.index)
	err.That(!slices.ContainsFunc(c.sched.tickets, foreign), "a ticket is not of partition %d", p.index)
}
