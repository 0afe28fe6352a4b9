package retention

import (
	"fmt"

	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Fenced is the refusal of a writer that does not have the fence.
func Fenced(fence uint64) *resp.Value {
	e := resp.Err(fmt.Sprintf("FENCED The fence is %d. The command was not done.", fence))
	return &e
}

// MirrorOf returns the mirror that keeps clients from writing to a name, or nil. Only a write may call it.
func MirrorOf(tx *store.Tx, name []byte) *protocol.Mirror {
	if len(tx.State.Mirrors) > 0 {
		name = MatchedName(tx, name)
	}
	for i := range tx.State.Mirrors {
		if m := &tx.State.Mirrors[i]; m.Holds() && m.Covers(name) {
			return m
		}
	}
	return nil
}

// MatchedName returns the name that the prefixes of mirrors are compared with: that of the root for a partition. If the head
// cannot be read, it returns name; the command meets the same error.
func MatchedName(tx *store.Tx, name []byte) []byte {
	if hidden, _ := tx.Hidden(name); hidden {
		name, _, _ = partition.ParseName(name)
	}
	return name
}

// LoadLayout returns the layout of the root or partition h.
func LoadLayout(tx *store.Tx, h *store.Head) (*partition.Layout, error) {
	b, _, err := tx.KV.Get(h.NamedKey(store.KindLayout, nil))
	if err != nil {
		return nil, err
	}
	l, err := partition.DecodeLayout(b)
	if err != nil {
		return nil, fmt.Errorf("stream %q: %w", h.Name, err)
	}
	return l, nil
}

// EachScheduled calls f on the records of the scheduled entries from a ticket on, until f returns false or an error.
func EachScheduled(tx *store.Tx, h *store.Head, from streamid.ID, f func(ticket streamid.ID, record []byte) (bool, error)) error {
	return EachScheduledIn(tx, h, from, streamid.Max, f)
}

// EachScheduledIn is EachScheduled up to a ticket.
func EachScheduledIn(tx *store.Tx, h *store.Head, from, to streamid.ID, f func(ticket streamid.ID, record []byte) (bool, error)) error {
	if h.Sched.Count == 0 || to.Less(h.Sched.First) {
		return nil
	}
	if from.Less(h.Sched.First) {
		from = h.Sched.First
	}
	left := h.Sched.Count // behind the last one there may be many deleted ones
	lo, hi := h.IDSpan(store.KindScheduled, from, to)
	return tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		more, err := f(store.IDOfKey(key), value)
		left--
		return more && left > 0, keyspace.FirstError(err, tx.Step(1))
	})
}
