package streams

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/resp"
)

// An entry is keyless if it lacks the field of a partitioned stream, or of an ordered or fair group. All such entries share the
// empty key, so they fill one partition and wait for each other. That is valid, but the usual cause is a misspelled field, so
// they are counted. An entry that has the field with an empty value is not keyless.

// countKeyless counts a new entry of h, if h is a partition and the entry lacks its field. The caller marks h as changed.
func (tx *Tx) countKeyless(h *Head, entry [][]byte) {
	if !h.isPartition() || tx.Level < level.KeylessAreCounted {
		return
	}
	for i := 0; i < len(entry); i += 2 {
		if bytes.Equal(entry[i], h.part.field) {
			return
		}
	}
	h.part.family.keyless++
}

// countKeyless counts the entry with the record raw, which the position has just passed, if it lacks the field of the group.
func (o *orderedRead) countKeyless(raw []byte) {
	if o.tx.Level < level.KeylessAreCounted {
		return
	}
	for field := range entryFields(raw) {
		if string(field) == o.field {
			return
		}
	}
	o.keyless++
}

func (h *Head) keyless() uint64 {
	if !h.isPartition() {
		return 0
	}
	return h.part.family.keyless
}

func (g *group) keyless() uint64 {
	if !g.ordered() {
		return 0
	}
	return g.order.keyless
}

// withKeyless adds the number of keyless entries to a policy in a reply, unless it is zero.
func withKeyless(policy resp.Value, n uint64) resp.Value {
	if n > 0 {
		policy.Elems = append(policy.Elems, resp.BulkString("keyless"), countValue(n))
	}
	return policy
}
