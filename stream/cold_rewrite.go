package streams

import (
	"fmt"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// A deleted cold entry stays in the bucket until its segment is rewritten. Once a stream has had gaps for tier-grace, the leader
// makes one pass over the segments with gaps. Each block with live entries becomes one block of the new segment, so that the chunks stay.

// firstGaps returns the key's ID of the first gaps of h from id on, or 0-0.
func (tx *Tx) firstGaps(h *Head, id ID) (last ID, err error) {
	if h.tier.last.Less(id) {
		return ID{}, nil
	}
	lo, hi := h.idSpan(kindGaps, maxID(id, h.tier.from), h.tier.last)
	err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		last = idOfKey(key)
		return false, nil
	})
	return last, err
}

// nextRewrite returns the next upload of the pass, or ends the pass. A rewrite that fails waits for the next pass, so that a
// lost segment does not hold up the others.
func (tx *Tx) nextRewrite(h *Head) (upload, error) {
	t := h.tier
	at, err := tx.firstGaps(h, t.rewriteFrom)
	if err != nil {
		return upload{}, err
	}
	if at.IsZero() {
		at, err = tx.firstGaps(h, ID{})
		if t.rewriteFrom, t.deletedMS = (ID{}), 0; !at.IsZero() {
			t.deletedMS = max(tx.NowMS, 1)
		}
		return upload{}, err
	}
	s, err := tx.segmentFrom(h, at)
	if err != nil || len(s.Rows) == 0 {
		return upload{}, keyspace.FirstError(err, fmt.Errorf("stream: the gaps %v of %q have no segment", at, h.Name))
	}
	t.rewriteFrom = following(lastOf(&s))
	return upload{from: ID(s.Rows[0].First), to: lastOf(&s), rewrite: true}, nil
}

// rewritePage returns the live entries of the first cold blocks from from to to. from is the beginning of a block.
func (tx *Tx) rewritePage(h *Head, from, to ID) (page cold.Page, err error) {
	var b cold.Builder
	c, bytes := tx.coldIter(h, from, to), 0
	for ok := c.blockFrom(from); ok; ok = c.nextBlock(+1) {
		if bytes >= uploadPageBlocks*cold.BlockBytes || len(page.Blocks) == maxAheadBlocks {
			page.Next = c.ref().First
			break
		}
		if !c.load(+1) {
			break
		}
		for c.at = -1; c.moveWithin(+1); {
			b.Add(cold.ID(c.id()), c.value())
		}
		page.Blocks, bytes = append(page.Blocks, b.Finish()), bytes+int(c.ref().Plain)
	}
	return page, c.err
}

// commitRewrite puts s in place of the segment that the upload of h rewrites, unless that has gone. It ends the upload only
// if the manifest gets s.
func (tx *Tx) commitRewrite(h *Head, s *cold.Segment) (resp.Value, error) {
	u := h.tier.upload
	old, err := tx.segmentFrom(h, u.to)
	if err != nil || len(old.Rows) == 0 || lastOf(&old) != u.to {
		return resp.Int(0), err
	}
	left, ok, err := tx.rewrittenGaps(h, &u, s.Rows)
	if err != nil || !ok {
		return errUploadDiffers, err
	}
	if err := tx.dropSegment(h, &old); err != nil {
		return resp.Value{}, err
	}
	h.tier.firstEnd = ID{} // so that dropPassedSegments looks it up
	tx.unsettle(h, 0)
	if len(s.Rows) == 0 {
		return resp.Int(0), nil
	}
	pending, err := tx.endUpload(h)
	for i, g := range left {
		if g != nil {
			err = keyspace.FirstError(err, tx.putGaps(h, &s.Rows[i], g))
		}
	}
	s.BornMS = pending.BornMS
	return resp.Int(1), keyspace.FirstError(err, tx.putSegment(h, s))
}

// rewrittenGaps returns the gaps of the new rows, or nil for those that need none. ok says that each old block
// with live entries has a new one that can hold them.
func (tx *Tx) rewrittenGaps(h *Head, u *upload, rows []cold.Row) (left []*gaps, ok bool, err error) {
	left = make([]*gaps, len(rows))
	for i := range left {
		left[i] = &gaps{} // unless a live block says otherwise, all was deleted since the leader read it
	}
	c, i := tx.coldIter(h, u.from, u.to), 0
	for more := c.blockFrom(u.from); more; more = c.nextBlock(+1) {
		live := span{maxID(c.gaps.live.from, h.First), c.gaps.live.to}
		for i < len(rows) && ID(rows[i].Last).Less(live.to) {
			i++
		}
		ch, err := tx.chunkOf(h, live.to)
		if err != nil || i == len(rows) || live.from.Less(ID(rows[i].First)) || uint64(rows[i].Count) < ch.Live {
			return nil, false, err
		}
		if left[i] = nil; uint64(rows[i].Count) > ch.Live {
			left[i] = &gaps{live: live, between: c.gaps.between}
		}
		i++
	}
	return left, c.err == nil, c.err
}
