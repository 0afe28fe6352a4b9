package test

import (
	"unsafe"

	"millrace/internal/keyspace"
	"millrace/stream"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// GroupsCached returns the number of groups and consumers that the shard keeps decoded for a stream,
// and the bound of this number at the start of a batch.
func GroupsCached(tx *stream.Tx, name string) (cached, bound int) {
	if h := cachedHead(&tx.Tx, name); h != nil {
		cached = h.GroupsCached
	}
	return cached, store.MaxGroupCached
}

// Decoded returns the number of groups and consumers that the shard keeps decoded for all streams, and the bound
// of this number at the start of a batch.
func Decoded(tx *stream.Tx) (decoded, bound int) {
	kept := make(map[*store.Group]bool)
	for h := range tx.State.Heads {
		for _, g := range h.Groups {
			kept[g] = true
		}
	}
	for _, x := range tx.State.RunHolders {
		kept[x.G] = true
	}
	for g := range kept {
		decoded += 1 + len(g.Members)
	}
	return decoded, store.MaxDecoded
}

// ForgetHeld makes trims with ACKED look at all entries of a stream again.
func ForgetHeld(tx *stream.Tx, name string) {
	if h := cachedHead(&tx.Tx, name); h != nil {
		h.Held = store.HeldHead{}
		tx.Dirty(h)
	}
}

// LeaveConsumer deletes a consumer as if it had so many pending entries that they become leftovers.
func LeaveConsumer(tx *stream.Tx, name, group, consumer string) error {
	h, g, _, err := tx.StreamGroup([]byte(name), []byte(group))
	if err != nil {
		return err
	}
	c, err := tx.Consumer(h, g, []byte(consumer))
	if err == nil {
		err = tx.Leave(h, g, c)
	}
	if err != nil {
		return err
	}
	c.Pending = 0
	return tx.DeleteConsumer(h, g, c)
}

// ForgetRuns makes the next use of pending entries write and drop all runs in memory.
func ForgetRuns(tx *stream.Tx) { tx.State.RunMemory = store.MaxRunMemory }

// WithRecent returns the number of streams with copies of their last entries.
func WithRecent(tx *stream.Tx) (n int) {
	for h := range tx.State.Heads {
		if len(h.Recent.IDs) > 0 {
			n++
		}
	}
	return n
}

// NamesCached returns the bytes of the names of all heads, groups and consumers that the shard keeps decoded.
func NamesCached(tx *stream.Tx) (n int) {
	heads := make(map[*store.Head]bool)
	for h := range tx.State.Heads {
		heads[h] = true
	}
	for _, x := range tx.State.RunHolders {
		heads[x.H] = true
	}
	for h := range heads {
		n += len(h.Name)
		for _, g := range h.Groups {
			n += len(g.Name)
			for _, c := range g.Members {
				n += len(c.Name)
			}
		}
	}
	return n
}

// WalkAndDelete returns the entries of a stream that a walk sees, which deletes the entry id at its first step.
func WalkAndDelete(tx *stream.Tx, name string, id streamid.ID) (seen []streamid.ID, err error) {
	h, err := tx.Head([]byte(name))
	if err != nil {
		return nil, err
	}
	err = tx.WalkEntries(h, streamid.ID{}, streamid.Max, false, func(at streamid.ID, _ []byte) (bool, error) {
		if seen = append(seen, at); len(seen) > 1 {
			return true, nil
		}
		return true, retention.Discard(&tx.Tx, h, id)
	})
	return seen, keyspace.FirstError(err, tx.EndCommand())
}

// PretendParked makes a decoded ordered group count n more parked entries than it has.
func PretendParked(tx *stream.Tx, name, group string, n uint64) {
	cachedHead(&tx.Tx, name).Groups[group].Order.Parked += n
}

func cachedHead(tx *store.Tx, name string) *store.Head {
	for h := range tx.State.Heads {
		if string(h.Name) == name {
			return h
		}
	}
	return nil
}

// LongFrontBytes returns the memory of the chunks and IDs that trims have read ahead, in the heads with more than any may hold.
func LongFrontBytes(tx *stream.Tx) (n int) {
	for h := range tx.State.Heads {
		if cap(h.Following) > retention.ShortFront || cap(h.Ahead) > 2*retention.ShortFront {
			n += cap(h.Following)*int(unsafe.Sizeof(store.Chunk{})) + cap(h.Ahead)*streamid.Size
		}
	}
	return n
}
