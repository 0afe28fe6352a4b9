package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Deleted entries can stay stored: in a block that has live ones, or before Head.First (trim_deferred.go). From
// level 3 on, the first such entry puts its stream on the agenda, and Tx.Reclaim removes all of them. The delay lets a
// queue delete whole blocks, which need not be written again.

const (
	// ReclaimDelayMS is the time from the first such entry until Tx.Reclaim is due.
	ReclaimDelayMS = 30_000
	// RewriteUnits are the units of a duty for a block that it writes again: those of a stream allow 1 MiB.
	RewriteUnits = 16
)

// garbageHead is the part of a head about deleted entries that are still stored.
//
//	+---------------+----------------------+
//	| DueMS uvarint | from, to: short IDs  |
//	+---------------+----------------------+
type garbageHead struct {
	DueMS int64 // when Tx.Reclaim begins; zero: there is nothing to do. Tx.SetDue keeps the agenda in step.
	// From and To bound the keys of holes, both included; 0-0: there are none. The holes of a block that a trim has
	// removed stay until Tx.Reclaim finds them.
	From, To streamid.ID
}

func (g *garbageHead) append(b []byte) []byte {
	return g.To.AppendShort(g.From.AppendShort(binary.AppendUvarint(b, uint64(g.DueMS))))
}

func readGarbage(r *keyspace.Reader) garbageHead {
	return garbageHead{DueMS: int64(r.Uvarint()), From: protocol.ReadShortID(r), To: protocol.ReadShortID(r)}
}

// MayHaveHoles reports whether the block that ends with last is within the bounds.
func (g *garbageHead) MayHaveHoles(last streamid.ID) bool {
	return !last.Less(g.From) && !g.To.Less(last)
}

// noteHoles widens the bounds for the block that ends with last.
func (g *garbageHead) noteHoles(last streamid.ID) {
	if g.To.IsZero() || last.Less(g.From) {
		g.From = last
	}
	g.To = streamid.Greater(g.To, last)
}

// ReclaimLater makes sure that Tx.Reclaim will run for h.
func (tx *Tx) ReclaimLater(h *Head) error {
	if h.Garbage.DueMS != 0 || tx.Level < level.EntryBlocks {
		return nil
	}
	return tx.SetReclaim(h, tx.NowMS+ReclaimDelayMS)
}

// SetReclaim makes Tx.Reclaim due for h at atMS. Zero means never.
func (tx *Tx) SetReclaim(h *Head, atMS int64) error { return tx.SetDue(h, h.AgendaMS, atMS) }

// Reclaim removes the deleted entries of h from the key space. It counts units as a duty does. No
// command sees a change, so it also runs for a mirrored stream.
func (tx *Tx) Reclaim(h *Head, most int) (units int, err error) {
	if err := keyspace.FirstError(tx.EndCommand(), tx.Seal(h)); err != nil {
		return 0, err
	}
	units = int(min(h.Trimmed.Count, tx.RangeMin()))
	if err := tx.DropTrimmed(h, tx.RangeMin()); err != nil || h.Span.None() {
		return units, err
	}
	if tx.NoSpace { // a block that is written again takes room before it frees any
		return units, tx.ReclaimLater(h)
	}
	n, err := tx.rewriteHoled(h, most-units)
	switch units += n; {
	case err != nil:
		return units, err
	case !h.Garbage.To.IsZero():
		return units, tx.SetReclaim(h, tx.NowMS)
	case h.Length == 0:
		return units, nil
	}
	return units + RewriteUnits, tx.RewriteBlockOf(h, h.First)
}

// rewriteHoled writes the first blocks with holes again, for about most units, and narrows the bounds of the holes.
func (tx *Tx) rewriteHoled(h *Head, most int) (units int, err error) {
	g := &h.Garbage
	if g.To.IsZero() {
		return 0, nil
	}
	var lasts []streamid.ID
	lo, hi := h.IDSpan(KindHoles, g.From, g.To)
	next := streamid.ID{}
	err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		last := IDOfKey(key)
		if units >= max(most, 1) {
			next = last
			return false, nil
		}
		lasts = append(lasts, last)
		if units++; h.Length > 0 && !last.Less(h.First) {
			units += RewriteUnits
		}
		return true, nil
	})
	for _, last := range lasts {
		if err == nil && h.Length > 0 && !last.Less(h.First) {
			err = tx.RewriteBlockOf(h, last)
		} else if err == nil {
			err = tx.Batch.Delete(tx.IDKey(h, KindHoles, last))
		}
	}
	if g.From = next; next.IsZero() {
		g.To = streamid.ID{}
	}
	return units, err
}

// RewriteBlockOf replaces the block that spans id by its live entries, if it has others. They get blocks of at most
// half as many entries, so that no entry is written more than eight times, however slowly its neighbours are deleted.
func (tx *Tx) RewriteBlockOf(h *Head, id streamid.ID) (err error) {
	if h.IsCold(id) {
		return nil
	}
	it, err := tx.EntryIter(h, h.HotFrom(), streamid.Max)
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, it.Close()) }()
	it.Place(id)
	if it.In != &it.Decoded || !it.Decoded.Spans(id) {
		return keyspace.FirstError(it.Err, fmt.Errorf("stream: no block of %q spans %v", h.Name, id))
	}
	old := &it.Decoded
	if it.Alone() || it.Holes == (Holes{}) && !old.IDs[0].Less(h.First) {
		return nil
	}
	h.Spared.Front = nil
	var live Block
	for i, id := range old.IDs {
		if !id.Less(h.First) && !it.Holes.Has(i) {
			live.Add(id, old.Values[i])
		}
	}
	err = tx.Batch.Delete(tx.BlockKey(h, old.Last()))
	if it.Holes != (Holes{}) {
		err = keyspace.FirstError(err, tx.Batch.Delete(tx.IDKey(h, KindHoles, old.Last())))
	}
	for at, half := 0, len(old.IDs)/2; at < len(live.IDs) && err == nil; at += half {
		end := min(at+half, len(live.IDs))
		err = tx.State.Open.Write(tx.Batch, h, Block{live.IDs[at:end], live.Values[at:end]})
	}
	return err
}

// ClearAfter removes deleted entries and holes beyond last, which no live entry is beyond, because new entries may get
// their IDs. For example, after XDEL of 3-0 from the block 1-0, 3-0 and XSETID to 1-0, the entry 2-0 would lie inside that block.
func (tx *Tx) ClearAfter(h *Head, last streamid.ID) error {
	g := &h.Garbage
	if !last.Less(g.To) {
		return nil
	}
	if h.Length > 0 && h.Open == nil {
		if err := tx.RewriteBlockOf(h, h.LastEntry); err != nil {
			return err
		}
	}
	_, lo := h.IDSpan(KindHoles, last, last)
	_, hi := h.IDSpan(KindHoles, g.To, g.To)
	if g.To = last; last.Less(g.From) {
		g.From, g.To = streamid.ID{}, streamid.ID{}
	}
	return tx.Batch.DeleteRange(lo, hi)
}
