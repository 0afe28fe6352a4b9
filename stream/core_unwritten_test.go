package streams

import (
	"iter"

	"millrace/internal/keyspace"
)

// CachedGroups returns the records of the groups, consumers and pending entries that a stream keeps decoded; see statetest.CachedParts.
func CachedGroups(k *keyspace.Key) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, decoded []byte) bool) {
		h, ok := k.Value.(*Head)
		if !ok {
			return
		}
		for _, g := range h.groups {
			if g != nil && !g.gone && !yieldGroup(h, g, yield) {
				return
			}
		}
	}
}

func yieldGroup(h *Head, g *group, yield func(key, decoded []byte) bool) bool {
	if !yield(appendGroupKey(nil, h.Prefix, g.name), g.encode()) {
		return false
	}
	for _, m := range g.byCID {
		if !yield(appendConsumerKey(nil, h.Prefix, g.gid, m.cid), m.encode()) {
			return false
		}
	}
	for _, r := range g.runs {
		if len(r.ids) > 0 && !yield(appendPendingKey(nil, h.Prefix, g.gid, r.start), r.append(nil)) {
			return false
		}
	}
	return true
}
