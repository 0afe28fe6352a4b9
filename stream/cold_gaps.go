package streams

import (
	"fmt"
	"maps"
	"slices"
	"sort"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
)

// gaps tells which entries of a cold block are deleted, beside those before Head.First. Its key has kindGaps and the block's last ID.
// A block without such a record has no deleted entries. The first and the last live entry are known without the block.
//
// For example, XDEL of 1-0, 3-0 and 4-0 from the block 1-0, 2-0, 3-0, 4-0, 5-0 leaves the live entries from 2-0 to 5-0,
// without those between 2-0 and 5-0.
//
//	+----------------------+-------------------------------------+
//	| live: two short IDs  | each of between: two short IDs      |
//	+----------------------+-------------------------------------+
type gaps struct {
	live    span   // the first and the last live entry; 0-0: there is none
	between []span // the entries between these pairs of IDs are deleted, but not the pairs; in rising order
}

func (g *gaps) append(b []byte) []byte {
	b = g.live.to.appendShort(g.live.from.appendShort(b))
	for _, s := range g.between {
		b = s.to.appendShort(s.from.appendShort(b))
	}
	return b
}

func decodeGaps(value []byte) (gaps, error) {
	r := keyspace.NewReader(value)
	g := gaps{live: span{readShortID(&r), readShortID(&r)}}
	for len(r.Rest) > 0 && !r.Bad {
		g.between = append(g.between, span{readShortID(&r), readShortID(&r)})
	}
	return g, r.Err("gaps", nil)
}

// none reports whether all entries of the block are deleted.
func (g *gaps) none() bool { return g.live.to.IsZero() }

// has reports whether id, an entry of the block, is deleted.
func (g *gaps) has(id ID) bool {
	if id.Less(g.live.from) || g.live.to.Less(id) {
		return true
	}
	i, _ := slices.BinarySearchFunc(g.between, id, func(s span, id ID) int { return s.from.Compare(id) })
	return i > 0 && id.Less(g.between[i-1].to)
}

// cut deletes all entries between the live entries before and after. 0-0 stands for an end of the block.
func (g *gaps) cut(before, after ID) {
	switch {
	case before.IsZero() && after.IsZero():
		*g = gaps{}
		return
	case before.IsZero():
		g.live.from = after
	case after.IsZero():
		g.live.to = before
	}
	from := sort.Search(len(g.between), func(i int) bool { return before.Less(g.between[i].to) })
	to := from
	for to < len(g.between) && (after.IsZero() || g.between[to].from.Less(after)) {
		to++
	}
	if g.between = slices.Delete(g.between, from, to); !before.IsZero() && !after.IsZero() {
		g.between = slices.Insert(g.between, from, span{before, after})
	}
}

func gapsKey(h *Head, last ID) []byte { return last.appendBytes(h.namedKey(kindGaps, nil)) }

// gapsOf returns the gaps of a block of h. They may share their memory with tx.changedGaps.
func (tx *Tx) gapsOf(h *Head, row *cold.Row) (gaps, error) {
	if h.tier.deletedMS != 0 {
		key := gapsKey(h, ID(row.Last))
		if g, ok := tx.changedGaps[string(key)]; ok {
			return g, nil
		}
		switch value, ok, err := tx.KV.Get(key); {
		case err != nil:
			return gaps{}, err
		case ok:
			return decodeGaps(value)
		}
	}
	return gaps{live: spanOf(row)}, nil
}

// putGaps changes the gaps of a block of h, and makes sure that its segment will be rewritten.
func (tx *Tx) putGaps(h *Head, row *cold.Row, g *gaps) error {
	if tx.changedGaps == nil {
		tx.changedGaps = make(map[string]gaps)
	}
	if tx.changedGaps[string(gapsKey(h, ID(row.Last)))] = *g; h.tier.deletedMS != 0 {
		return nil
	}
	h.tier.deletedMS = max(tx.NowMS, 1)
	return tx.noteTier(h)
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

// eraseCold is entryCursor.erase for a cold entry.
func (c *entryCursor) eraseCold(id ID) error {
	tx, h := c.tx, c.h
	ok, err := c.find(id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: the cold entry %v of %q is not stored", id, h.Name)
	}
	if err != nil {
		return err
	}
	it := c.it.cold
	if it.gaps, err = tx.gapsOf(h, &it.ref().Row); err != nil { // another cursor may have changed them
		return err
	}
	it.gaps.cut(it.neighbour(-1), it.neighbour(+1))
	h.tier.entries--
	tx.unsettle(h, 0) // so that Tx.EndCommand drops the segments
	return tx.putGaps(h, &it.ref().Row, &it.gaps)
}

// dropColdBlock deletes all entries of the cold chunk c of h, without its block. It is a trim: Head.MaxDeleted stays.
// First and LastEntry may be bounds afterwards.
func (tx *Tx) dropColdBlock(h *Head, c chunk) error {
	it := tx.coldIter(h, c.First, c.Last)
	if !it.blockFrom(c.First) {
		return keyspace.FirstError(it.err, fmt.Errorf("stream: the cold chunk %v of %q has no block", c.First, h.Name))
	}
	if err := tx.putGaps(h, &it.ref().Row, &gaps{}); err != nil {
		return err
	}
	h.tier.entries -= c.Live
	h.Length -= c.Live
	h.spared.forget(&c, c.Last, c.Live)
	ends := streamEnds(0)
	if !h.First.Less(c.First) || h.Length == 0 {
		ends |= firstEnd
	}
	if !c.Last.Less(h.LastEntry) {
		ends |= lastEnd
	}
	tx.unsettle(h, ends)
	tx.Modify(&h.Key)
	c.drop(c.Live)
	return tx.updateChunk(h, &c)
}
