package stream

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/format/partition"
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

// printPartitions describes the count of the partitions in a shard or a section, if there are any.
func printPartitions(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" partitions=%d", n)
}

// checkPartitioned verifies a root or a partition against its layout, and that no other stream has one.
func (c *valueCheck) checkPartitioned(err *disagreement) {
	h, p, l := c.head, c.head.part, c.layout
	err.that((p == nil) == (l == nil), "only one of its head and its records says that it is partitioned")
	c.checkWaits(err)
	if p == nil || l == nil {
		return
	}
	same := p.stamp == l.Stamp() && p.count == l.Len() && bytes.Equal(p.field, l.Field)
	err.that(same, "its head has%s, and its layout %+v", p.print(), *l)
	err.that(h.ExpireAtMS == 0, "it is partitioned and has a deadline")
	if p.root {
		err.that(bytes.Equal(h.Name, l.Name) && h.Number == l.Number, "it is the root of %q with the number %d", l.Name, l.Number)
		err.that(h.Length+h.sched.count+h.Pending == 0, "it is a root and has entries")
		return
	}
	err.that(!same || bytes.Equal(h.Name, l.NameOf(p.index)), "its name is not that of partition %d of %q", p.index, l.Name)
	foreign := func(id ID) bool { return partition.OfSeq(id.Seq) != p.index }
	err.that(!slices.ContainsFunc(c.ids, func(id ID) bool { return foreign(id) || id.Seq >= partition.MaxSeq }), "an ID is not of partition %d", p.index)
	err.that(!slices.ContainsFunc(c.sched.tickets, foreign), "a ticket is not of partition %d", p.index)
}

// checkPartitionCounts compares the counts of partitions in the record of the shard with the heads.
func (c *shardCheck) checkPartitionCounts(sys *system) error {
	err, all := disagreement{}, uint64(0)
	for _, s := range c.counted {
		all += s.partitions
	}
	err.count("partitions of the shard", sys.partitions, all)
	err.that(sys.partitioned || !c.partitioned, "the record of the shard does not say that it has partitioned streams")
	return err.first
}
