package stream

import (
	"fmt"
	"math"

	"millrace/kv"
)

// GroupsCached returns the number of groups and consumers that s keeps decoded for a stream,
// and the bound of this number at the start of a batch.
func GroupsCached(s *State, name string) (cached, bound int) {
	if h := s.cached[name]; h != nil {
		cached = h.groupsCached
	}
	return cached, maxGroupCached
}

// Decoded returns the number of groups and consumers that s keeps decoded for all streams, and the bound
// of this number at the start of a batch.
func Decoded(s *State) (decoded, bound int) {
	kept := make(map[*group]bool)
	for _, h := range s.cached {
		for _, g := range h.groups {
			kept[g] = true
		}
	}
	for _, x := range s.runHolders {
		kept[x.g] = true
	}
	for g := range kept {
		decoded += 1 + len(g.members)
	}
	return decoded, maxDecoded
}

// IndexKey returns the key of a name in the index.
func IndexKey(name []byte) []byte { return indexKey(name) }

// IndexKeyAt returns the index key that a name would have with another hash.
func IndexKeyAt(name []byte, hash uint64) []byte {
	return append((place(kv.Slot(name))<<hashBits | place(hash)).appendKey(nil), name...)
}

// MaxCursor is the greatest cursor that SCAN answers.
const MaxCursor = uint64(endPlace - 1)

// KeysOf returns the key of the head of name, and the prefix of the keys of all other records of
// its value.
func KeysOf(r kv.Reader, name []byte) (head, records []byte, err error) {
	tx := &Tx{kv: r}
	h, err := tx.loadHead(name)
	if err != nil || h == nil {
		return nil, nil, fmt.Errorf("no head of %q: %w", name, err)
	}
	return headKey(name), h.prefix, nil
}

// ForgetHeld makes trims with ACKED look at all entries of a stream again.
func ForgetHeld(s *State, name string) {
	if h := s.cached[name]; h != nil {
		h.held = heldHead{}
		(&Tx{state: s}).dirty(h)
	}
}

// LeaveConsumer deletes a consumer as if it had so many pending entries that they become leftovers.
func LeaveConsumer(s *State, b kv.Batch, name, group, consumer string) error {
	if _, _, err := s.Apply(b, 0, [][][]byte{{[]byte("xlen"), []byte(name)}}); err != nil {
		return err
	}
	tx := &s.tx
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
func ForgetRuns(s *State) { s.runMemory = maxRunMemory }

// WithRecent returns the number of streams of s with copies of their last entries.
func WithRecent(s *State) (n int) {
	for _, h := range s.cached {
		if len(h.recent.ids) > 0 {
			n++
		}
	}
	return n
}

// NamesCached returns the bytes of the names of all heads, groups and consumers that s keeps decoded.
func NamesCached(s *State) (n int) {
	heads := make(map[*Head]bool)
	for _, h := range s.cached {
		heads[h] = true
	}
	for _, x := range s.runHolders {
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
func WalkAndDelete(s *State, b kv.Batch, name string, id ID) (seen []ID, err error) {
	tx := &Tx{Level: s.recordLevel(), lastSlot: s.lastSlot, kv: b, batch: b, state: s, budget: math.MaxInt}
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
	return seen, firstError(err, tx.end())
}

// PretendParked makes a decoded ordered group count n more parked entries than it has.
func PretendParked(s *State, name, group string, n uint64) {
	s.cached[name].groups[group].order.parked += n
}
