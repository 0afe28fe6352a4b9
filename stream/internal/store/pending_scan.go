package store

import (
	"bytes"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// PendingBounds returns the range [lo, hi) of the keys of g's runs.
func PendingBounds(h *Head, g *Group) (lo, hi []byte) {
	lo = AppendPendingKey(make([]byte, 0, len(h.Prefix)+32), h.Prefix, g.GID, g.MinPending)
	hi = AppendPendingKey(make([]byte, 0, len(h.Prefix)+32), h.Prefix, g.GID, g.MaxPending)
	return lo, append(hi, 0)
}

// OwnedBounds returns the range [lo, hi) of the index keys of the runs that c owns.
func OwnedBounds(h *Head, g *Group, c *Consumer) (lo, hi []byte) {
	return OwnedSpan(h, g, c.CID, c.MinOwned, g.MaxPending)
}

// OwnedSpan returns the range [lo, hi) of the index keys of the runs of consumer cid that
// start from from to to, both included.
func OwnedSpan(h *Head, g *Group, cid uint64, from, to streamid.ID) (lo, hi []byte) {
	lo = AppendOwnedKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, cid, from)
	hi = AppendOwnedKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, cid, to)
	return lo, append(hi, 0)
}

// DueBounds returns the range [lo, hi) of the keys below a place in g's order of claims.
func DueBounds(h *Head, g *Group, below uint64) (lo, hi []byte) {
	lo = AppendDueKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, g.MinDue, g.MinDueID)
	hi = AppendDueKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, below, streamid.ID{})
	if below <= g.MinDue {
		hi = lo
	}
	return lo, hi
}

// EachPending calls f on the pending entries of g from from to to, both included, in the
// order of their IDs, until f returns false or an error. It does not see changes that f makes.
func (tx *Tx) EachPending(h *Head, g *Group, from, to streamid.ID, f func(id streamid.ID, p PendingEntry) (bool, error)) error {
	return tx.visitRuns(h, &runVisit{tx: tx, g: g, from: from, to: to, visit: f})
}

// EachStored is EachPending, but f gets leftovers too.
func (tx *Tx) EachStored(h *Head, g *Group, from, to streamid.ID, f func(id streamid.ID, p PendingEntry) (bool, error)) error {
	return tx.visitRuns(h, &runVisit{tx: tx, g: g, from: from, to: to, leftovers: true, visit: f})
}

func (tx *Tx) visitRuns(h *Head, v *runVisit) error {
	g := v.g
	if g.Pending == 0 || v.to.Less(v.from) || v.to.Less(g.MinPending) || g.MaxPending.Less(v.from) {
		return nil
	}
	if err := tx.tightenGroup(h, g); err != nil {
		return err
	}
	lo, hi := PendingBounds(h, g)
	if v.to.Less(g.MaxPending) {
		hi = append(AppendPendingKey(hi[:0], h.Prefix, g.GID, v.to), 0)
	}
	first := AppendPendingKey(nil, h.Prefix, g.GID, v.from)
	return tx.ScanRuns(h, g, lo, hi, first, func(key, value []byte) (bool, error) { return v.take(IDOfKey(key), value) })
}

// EachOwned is EachPending for the entries that c owns.
func (tx *Tx) EachOwned(h *Head, g *Group, c *Consumer, from, to streamid.ID, f func(id streamid.ID, p PendingEntry) (bool, error)) error {
	if c.Pending == 0 || to.Less(from) || to.Less(c.MinOwned) || g.MaxPending.Less(from) {
		return nil
	}
	if err := tx.tightenConsumer(h, g, c); err != nil {
		return err
	}
	if g.MaxPending.Less(to) {
		to = g.MaxPending
	}
	lo, hi := OwnedSpan(h, g, c.CID, c.MinOwned, to)
	first := AppendOwnedKey(nil, h.Prefix, g.GID, c.CID, from)
	v := runVisit{tx: tx, g: g, from: from, to: to, visit: f}
	runs := tx.RunCursor(h, g)
	err := tx.ScanRuns(h, g, lo, hi, first, func(key, _ []byte) (bool, error) {
		start := IDOfKey(key)
		record, err := runs.Indexed(start)
		if err != nil {
			return false, err
		}
		return v.take(start, record)
	})
	return keyspace.FirstError(err, runs.Close())
}

// runVisit is a walk over pending entries with IDs from from to to, both included. visit
// returns false to end it.
type runVisit struct {
	tx       *Tx
	g        *Group
	from, to streamid.ID
	visit    func(id streamid.ID, p PendingEntry) (bool, error)

	leftovers bool // whether to visit leftovers too
	run       Run  // the latest
}

// take visits the entries of the run with this start and record, unless it hides them.
func (v *runVisit) take(start streamid.ID, record []byte) (bool, error) {
	r := &v.run
	if err := r.Decode(start, record); err != nil {
		return false, err
	}
	at, _ := r.Find(v.from)
	if !v.leftovers && v.g.Hides(r.PendingEntry) || at == len(r.IDs) {
		return true, v.tx.Step(1)
	}
	for _, id := range r.IDs[at:] {
		if v.to.Less(id) {
			break
		}
		if err := v.tx.Step(1); err != nil {
			return false, err
		}
		if more, err := v.visit(id, r.PendingEntry); err != nil || !more {
			return false, err
		}
	}
	return true, nil
}

// ScanRuns is Tx.Scan for the keys of g's runs in [lo, hi). It starts at the last key up to
// first, if there is one, because that run may have entries after its start.
func (tx *Tx) ScanRuns(h *Head, g *Group, lo, hi, first []byte, f func(key, value []byte) (bool, error)) error {
	if err := tx.WriteRuns(h, g); err != nil {
		return err
	}
	return tx.ScanFrom(lo, hi, first, f)
}

// RunCursor looks up records of one kind by their IDs. Along an index the IDs mostly rise,
// so that most look-ups cost one step of an iterator instead of a search. A cursor sees
// the records as they were at its first look-up.
type RunCursor struct {
	tx     *Tx
	bounds func() (lo, hi []byte)
	prefix []byte // of every key, up to the ID

	it  kv.Iterator // nil until the first look-up
	ok  bool        // whether it stands on a record
	key []byte      // of the latest look-up; reused
}

// RunCursor returns a cursor over the runs of g, by their starts. The caller closes it.
func (tx *Tx) RunCursor(h *Head, g *Group) *RunCursor {
	prefix := AppendGIDKey(nil, h.Prefix, KindPending, g.GID)
	return &RunCursor{tx: tx, prefix: prefix, bounds: func() (lo, hi []byte) { return PendingBounds(h, g) }}
}

// Indexed returns the record at id. An index has a key for it, so it is an error when there is
// none.
func (c *RunCursor) Indexed(id streamid.ID) ([]byte, error) {
	v, ok, err := c.get(id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: an index names %s, which does not exist", PrintKey(c.key))
	}
	return v, err
}

// get returns the value at id, and whether there is one. The value is valid until the
// next look-up.
func (c *RunCursor) get(id streamid.ID) ([]byte, bool, error) {
	c.key = id.AppendBytes(append(c.key[:0], c.prefix...))
	if c.it == nil {
		lo, hi := c.bounds()
		it, err := c.tx.KV.Iter(lo, hi)
		if err != nil {
			return nil, false, fmt.Errorf("look up %s: %w", PrintKey(c.key), err)
		}
		c.it = it
	}
	at := -1 // the iterator's key compared with the wanted one
	for range cursorSteps {
		if !c.ok {
			break
		}
		if at = bytes.Compare(c.it.Key(), c.key); at >= 0 {
			break
		}
		c.ok = c.it.Next()
	}
	if !c.ok || at != 0 {
		c.ok = c.it.SeekGE(c.key)
	}
	if c.ok && bytes.Equal(c.it.Key(), c.key) {
		return c.it.Value(), true, nil
	}
	if err := c.it.Error(); err != nil {
		return nil, false, fmt.Errorf("look up %s: %w", PrintKey(c.key), err)
	}
	return nil, false, nil
}

// Close closes the iterator, if a look-up has opened one.
func (c *RunCursor) Close() error {
	if c.it == nil {
		return nil
	}
	return c.it.Close()
}
