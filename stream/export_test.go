package stream

import (
	"iter"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
)

// CachedGroups returns the records of the groups, consumers and pending entries that a stream keeps decoded; see statetest.CachedParts.
func CachedGroups(k *keyspace.Key) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, decoded []byte) bool) {
		h, ok := k.Value.(*store.Head)
		if !ok {
			return
		}
		for _, g := range h.Groups {
			if g != nil && !g.Gone && !yieldGroup(h, g, yield) {
				return
			}
		}
	}
}

func yieldGroup(h *store.Head, g *store.Group, yield func(key, decoded []byte) bool) bool {
	if !yield(store.AppendGroupKey(nil, h.Prefix, g.Name), g.Encode()) {
		return false
	}
	for _, m := range g.ByCID {
		if !yield(store.AppendConsumerKey(nil, h.Prefix, g.GID, m.CID), m.Encode()) {
			return false
		}
	}
	for _, r := range g.Runs {
		if len(r.IDs) > 0 && !yield(store.AppendPendingKey(nil, h.Prefix, g.GID, r.Start), r.Append(nil)) {
			return false
		}
	}
	return true
}
