package stream

import "fmt"

// entriesCheck collects the entries of one stream as they are stored.
type entriesCheck struct {
	blocks [][]entryEnd // in the order of their keys; atMS is zero for an entry without a deadline
	holes  map[ID]holes
}

// addBlock takes an entry or a block. rest is its key after the kind.
func (c *entriesCheck) addBlock(rest, value []byte) error {
	last, several, ok := parseEntryKey(rest)
	b := block{[]ID{last}, [][]byte{value}}
	if !ok {
		return fmt.Errorf("stream: %d bytes after the kind", len(rest))
	}
	if several {
		if err := b.decode(last, value); err != nil {
			return err
		}
	}
	entries := make([]entryEnd, len(b.ids))
	for i, id := range b.ids {
		if _, err := entryWords(b.values[i]); err != nil {
			return err
		}
		entries[i] = entryEnd{endOf(b.values[i]), id}
	}
	c.blocks = append(c.blocks, entries)
	return nil
}

func (c *entriesCheck) addHoles(rest, value []byte) (err error) {
	if len(rest) != idBytes {
		return fmt.Errorf("stream: %d bytes after the kind", len(rest))
	}
	if c.holes == nil {
		c.holes = make(map[ID]holes)
	}
	c.holes[idOfKey(rest)], err = decodeHoles(value)
	return err
}

// finish verifies the blocks and their holes against h, and returns the live entries.
func (c *entriesCheck) finish(err *disagreement, h *Head) (live []entryEnd) {
	g, before, trimmed := h.garbage, ID{}, uint64(0)
	for last := range c.holes {
		err.that(g.dueMS != 0 && g.mayHaveHoles(last), "the holes of %v are outside %+v", last, g)
		err.that(!h.Last.Less(last), "the holes of %v are beyond the greatest ID", last)
	}
	for _, b := range c.blocks {
		first, last := b[0].id, b[len(b)-1].id
		err.that(before.IsZero() || before.Less(first), "the block %v overlaps the one before", last)
		err.that(!h.Last.Less(last), "the block %v is beyond the greatest ID", last)
		before = last
		dead, n := c.holes[last], len(live)
		delete(c.holes, last)
		if last.Less(h.First) {
			err.that(h.trimmed.count > 0 && !last.Less(h.trimmed.from), "the trimmed entry %v is outside %+v", last, h.trimmed)
			trimmed++
			continue
		}
		err.that(!h.span.end(first).Less(last), "the block from %v to %v is wider than %+v", first, last, h.span)
		for i, e := range b {
			if !e.id.Less(h.First) && !dead.has(i) {
				live = append(live, e)
			}
		}
		err.that(len(live) > n, "the block %v has no live entry", last)
		err.that(len(live)-n == len(b) || g.dueMS != 0, "the block %v has deleted entries, and nothing is due", last)
	}
	for last := range c.holes {
		err.that(h.Length == 0 || last.Less(h.First), "the holes of %v have no block", last)
	}
	if h.span.none() {
		err.count("trimmed entries", h.trimmed.count, trimmed)
	}
	return live
}
