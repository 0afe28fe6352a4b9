package store

import (
	"fmt"
	"maps"
	"slices"
	"sort"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Gaps tells which entries of a cold block are deleted, beside those before Head.First. Its key has KindGaps and the block's last ID.
// A block without such a record has no deleted entries. The first and the last live entry are known without the block.
//
// For example, XDEL of 1-0, 3-0 and 4-0 from the block 1-0, 2-0, 3-0, 4-0, 5-0 leaves the live entries from 2-0 to 5-0,
// without those between 2-0 and 5-0.
//
//	+----------------------+-------------------------------------+
//	| live: two short IDs  | each of between: two short IDs      |
//	+----------------------+-------------------------------------+
type Gaps struct {
	Live    Span   // the first and the last live entry; 0-0: there is none
	Between []Span // the entries between these pairs of IDs are deleted, but not the pairs; in rising order
}

func (g *Gaps) append(b []byte) []byte {
	b = g.Live.To.AppendShort(g.Live.From.AppendShort(b))
	for _, s := range g.Between {
		b = s.To.AppendShort(s.From.AppendShort(b))
	}
	return b
}

// DecodeGaps reads the value of a record of KindGaps.
func DecodeGaps(value []byte) (Gaps, error) {
	r := keyspace.NewReader(value)
	g := Gaps{Live: Span{protocol.ReadShortID(&r), protocol.ReadShortID(&r)}}
	for len(r.Rest) > 0 && !r.Bad {
		g.Between = append(g.Between, Span{protocol.ReadShortID(&r), protocol.ReadShortID(&r)})
	}
	return g, r.Err("gaps", nil)
}

// Print shows g in words.
func (g *Gaps) Print() string {
	if g.None() {
		return "all deleted"
	}
	text := fmt.Appendf(nil, "live=%v…%v", g.Live.From, g.Live.To)
	for _, s := range g.Between {
		text = fmt.Appendf(text, " (%v %v)", s.From, s.To)
	}
	return string(text)
}

// None reports whether all entries of the block are deleted.
func (g *Gaps) None() bool { return g.Live.To.IsZero() }

// Has reports whether id, an entry of the block, is deleted.
func (g *Gaps) Has(id streamid.ID) bool {
	if id.Less(g.Live.From) || g.Live.To.Less(id) {
		return true
	}
	i, _ := slices.BinarySearchFunc(g.Between, id, func(s Span, id streamid.ID) int { return s.From.Compare(id) })
	return i > 0 && id.Less(g.Between[i-1].To)
}

// cut deletes all entries between the live entries before and after. 0-0 stands for an end of the block.
func (g *Gaps) cut(before, after streamid.ID) {
	switch {
	case before.IsZero() && after.IsZero():
		*g = Gaps{}
		return
	case before.IsZero():
		g.Live.From = after
	case after.IsZero():
		g.Live.To = before
	}
	from := sort.Search(len(g.Between), func(i int) bool { return before.Less(g.Between[i].To) })
	to := from
	for to < len(g.Between) && (after.IsZero() || g.Between[to].From.Less(after)) {
		to++
	}
	if g.Between = slices.Delete(g.Between, from, to); !before.IsZero() && !after.IsZero() {
		g.Between = slices.Insert(g.Between, from, Span{before, after})
	}
}

func gapsKey(h *Head, last streamid.ID) []byte { return last.AppendBytes(h.NamedKey(KindGaps, nil)) }

// SpanOf returns the IDs of a row.
func SpanOf(row *cold.Row) Span { return Span{row.First, row.Last} }

// GapsOf returns the gaps of a block of h. They may share their memory with tx.changedGaps.
func (tx *Tx) GapsOf(h *Head, row *cold.Row) (Gaps, error) {
	if h.Tier.DeletedMS != 0 {
		key := gapsKey(h, row.Last)
		if g, ok := tx.changedGaps[string(key)]; ok {
			return g, nil
		}
		switch value, ok, err := tx.KV.Get(key); {
		case err != nil:
			return Gaps{}, err
		case ok:
			return DecodeGaps(value)
		}
	}
	return Gaps{Live: SpanOf(row)}, nil
}

// PutGaps changes the gaps of a block of h, and makes sure that its segment will be rewritten.
func (tx *Tx) PutGaps(h *Head, row *cold.Row, g *Gaps) error {
	if tx.changedGaps == nil {
		tx.changedGaps = make(map[string]Gaps)
	}
	if tx.changedGaps[string(gapsKey(h, row.Last))] = *g; h.Tier.DeletedMS != 0 {
		return nil
	}
	h.Tier.DeletedMS = max(tx.NowMS, 1)
	return tx.NoteTier(h)
}

// storeGaps writes the changed gaps into the batch. That waits until the call ends or deletes records of gaps, because a
// record grows with each deletion: an XDEL of every other entry would otherwise write 12 MB or more for each block.
func (tx *Tx) storeGaps() (err error) {
	if tx.changedGaps == nil {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(tx.changedGaps)) {
		g := tx.changedGaps[key]
		err = keyspace.FirstError(err, tx.Batch.Set([]byte(key), g.append(nil)))
	}
	tx.changedGaps = nil
	return err
}

// eraseCold is EntryCursor.Erase for a cold entry.
func (c *EntryCursor) eraseCold(id streamid.ID) error {
	tx, h := c.Tx, c.H
	ok, err := c.find(id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: the cold entry %v of %q is not stored", id, h.Name)
	}
	if err != nil {
		return err
	}
	it := c.it.cold
	if it.Gaps, err = tx.GapsOf(h, &it.Ref().Row); err != nil { // another cursor may have changed them
		return err
	}
	it.Gaps.cut(it.neighbour(-1), it.neighbour(+1))
	h.Tier.Entries--
	tx.Unsettle(h, 0) // so that Tx.EndCommand drops the segments
	return tx.PutGaps(h, &it.Ref().Row, &it.Gaps)
}
