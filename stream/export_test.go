package streams

import (
	"unsafe"

	"millrace/internal/keyspace"
)

// GroupsCached returns the number of groups and consumers that the shard keeps decoded for a stream,
// and the bound of this number at the start of a batch.
func GroupsCached(tx *TopTx, name string) (cached, bound int) {
	if h := tx.cachedHead(name); h != nil {
		cached = h.groupsCached
	}
	return cached, maxGroupCached
}

// Decoded returns the number of groups and consumers that the shard keeps decoded for all streams, and the bound
// of this number at the start of a batch.
func Decoded(tx *TopTx) (decoded, bound int) {
	kept := make(map[*group]bool)
	for h := range tx.state.heads {
		for _, g := range h.groups {
			kept[g] = true
		}
	}
	for _, x := range tx.state.runHolders {
		kept[x.g] = true
	}
	for g := range kept {
		decoded += 1 + len(g.members)
	}
	return decoded, maxDecoded
}

// ForgetHeld makes trims with ACKED look at all entries of a stream again.
func ForgetHeld(tx *TopTx, name string) {
	if h := tx.cachedHead(name); h != nil {
		h.held = heldHead{}
		tx.dirty(h)
	}
}

// LeaveConsumer deletes a consumer as if it had so many pending entries that they become leftovers.
func LeaveConsumer(tx *TopTx, name, group, consumer string) error {
	h, g, _, err := tx.streamGroup([]byte(name), []byte(group))
	if err != nil {
		return err
	}
	c, err := tx.consumer(h, g, []byte(consumer))
	if err == nil {
		err = tx.leave(h, g, c)
	}
	if err != nil {
		return err
	}
	c.pending = 0
	return tx.deleteConsumer(h, g, c)
}

// ForgetRuns makes the next use of pending entries write and drop all runs in memory.
func ForgetRuns(tx *TopTx) { tx.state.runMemory = maxRunMemory }

// WithRecent returns the number of streams with copies of their last entries.
func WithRecent(tx *TopTx) (n int) {
	for h := range tx.state.heads {
		if len(h.recent.ids) > 0 {
			n++
		}
	}
	return n
}

// NamesCached returns the bytes of the names of all heads, groups and consumers that the shard keeps decoded.
func NamesCached(tx *TopTx) (n int) {
	heads := make(map[*Head]bool)
	for h := range tx.state.heads {
		heads[h] = true
	}
	for _, x := range tx.state.runHolders {
		heads[x.h] = true
	}
	for h := range heads {
		n += len(h.Name)
		for _, g := range h.groups {
			n += len(g.name)
			for _, c := range g.members {
				n += len(c.name)
			}
		}
	}
	return n
}

// WalkAndDelete returns the entries of a stream that a walk sees, which deletes the entry id at its first step.
func WalkAndDelete(tx *TopTx, name string, id ID) (seen []ID, err error) {
	h, err := tx.head([]byte(name))
	if err != nil {
		return nil, err
	}
	err = tx.walkEntries(h, ID{}, MaxID, false, func(at ID, _ []byte) (bool, error) {
		if seen = append(seen, at); len(seen) > 1 {
			return true, nil
		}
		return true, tx.discard(h, id)
	})
	return seen, keyspace.FirstError(err, tx.EndCommand())
}

// PretendParked makes a decoded ordered group count n more parked entries than it has.
func PretendParked(tx *TopTx, name, group string, n uint64) {
	tx.cachedHead(name).groups[group].order.parked += n
}

func (tx *Tx) cachedHead(name string) *Head {
	for h := range tx.state.heads {
		if string(h.Name) == name {
			return h
		}
	}
	return nil
}

// LongFrontBytes returns the memory of the chunks and IDs that trims have read ahead, in the heads with more than any may hold.
func LongFrontBytes(tx *TopTx) (n int) {
	for h := range tx.state.heads {
		if cap(h.following) > shortFront || cap(h.ahead) > 2*shortFront {
			n += cap(h.following)*int(unsafe.Sizeof(chunk{})) + cap(h.ahead)*idBytes
		}
	}
	return n
}
