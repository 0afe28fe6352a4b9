package tier

import (
	"fmt"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A deleted cold entry stays in the bucket until its segment is rewritten. Once a stream has had gaps for tier-grace, the leader
// makes one pass over the segments with gaps. Each block with live entries becomes one block of the new segment, so that the chunks stay.

// firstGaps returns the key's ID of the first gaps of h from id on, or 0-0.
func firstGaps(tx *store.Tx, h *store.Head, id streamid.ID) (last streamid.ID, err error) {
	if h.Tier.Last.Less(id) {
		return streamid.ID{}, nil
	}
	lo, hi := h.IDSpan(store.KindGaps, streamid.Greater(id, h.Tier.From), h.Tier.Last)
	err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		last = store.IDOfKey(key)
		return false, nil
	})
	return last, err
}

// nextRewrite returns the next upload of the pass, or ends the pass. A rewrite that fails waits for the next pass, so that a
// lost segment does not hold up the others.
func nextRewrite(tx *store.Tx, h *store.Head) (store.Upload, error) {
	t := h.Tier
	at, err := firstGaps(tx, h, t.RewriteFrom)
	if err != nil {
		return store.Upload{}, err
	}
	if at.IsZero() {
		at, err = firstGaps(tx, h, streamid.ID{})
		if t.RewriteFrom, t.DeletedMS = (streamid.ID{}), 0; !at.IsZero() {
			t.DeletedMS = max(tx.NowMS, 1)
		}
		return store.Upload{}, err
	}
	s, err := tx.SegmentFrom(h, at)
	if err != nil || len(s.Rows) == 0 {
		return store.Upload{}, keyspace.FirstError(err, fmt.Errorf("stream: the gaps %v of %q have no segment", at, h.Name))
	}
	t.RewriteFrom = streamid.Following(store.LastOf(&s))
	return store.Upload{From: s.Rows[0].First, To: store.LastOf(&s), Rewrite: true}, nil
}

// rewritePage returns the live entries of the first cold blocks from from to to. from is the beginning of a block.
func rewritePage(tx *store.Tx, h *store.Head, from, to streamid.ID) (page cold.Page, err error) {
	var b cold.Builder
	c, bytes := tx.ColdIter(h, from, to), 0
	for ok := c.BlockFrom(from); ok; ok = c.NextBlock(+1) {
		if bytes >= uploadPageBlocks*cold.BlockBytes || len(page.Blocks) == store.MaxAheadBlocks {
			page.Next = c.Ref().First
			break
		}
		if !c.Load(+1) {
			break
		}
		for c.At = -1; c.MoveWithin(+1); {
			b.Add(c.ID(), c.Value())
		}
		page.Blocks, bytes = append(page.Blocks, b.Finish()), bytes+int(c.Ref().Plain)
	}
	return page, c.Err
}

// commitRewrite puts s in place of the segment that the upload of h rewrites, unless that has gone. It ends the upload only
// if the manifest gets s.
func commitRewrite(tx *store.Tx, h *store.Head, s *cold.Segment) (resp.Value, error) {
	u := h.Tier.Upload
	old, err := tx.SegmentFrom(h, u.To)
	if err != nil || len(old.Rows) == 0 || store.LastOf(&old) != u.To {
		return resp.Int(0), err
	}
	left, ok, err := rewrittenGaps(tx, h, &u, s.Rows)
	if err != nil || !ok {
		return errUploadDiffers, err
	}
	if err := tx.DropSegment(h, &old); err != nil {
		return resp.Value{}, err
	}
	h.Tier.FirstEnd = streamid.ID{} // so that DropPassedSegments looks it up
	tx.Unsettle(h, 0)
	if len(s.Rows) == 0 {
		return resp.Int(0), nil
	}
	pending, err := tx.EndUpload(h)
	for i, g := range left {
		if g != nil {
			err = keyspace.FirstError(err, tx.PutGaps(h, &s.Rows[i], g))
		}
	}
	s.BornMS = pending.BornMS
	return resp.Int(1), keyspace.FirstError(err, tx.PutSegment(h, s))
}

// rewrittenGaps returns the gaps of the new rows, or nil for those that need none. ok says that each old block
// with live entries has a new one that can hold them.
func rewrittenGaps(tx *store.Tx, h *store.Head, u *store.Upload, rows []cold.Row) (left []*store.Gaps, ok bool, err error) {
	left = make([]*store.Gaps, len(rows))
	for i := range left {
		left[i] = &store.Gaps{} // unless a live block says otherwise, all was deleted since the leader read it
	}
	c, i := tx.ColdIter(h, u.From, u.To), 0
	for more := c.BlockFrom(u.From); more; more = c.NextBlock(+1) {
		live := store.Span{From: streamid.Greater(c.Gaps.Live.From, h.First), To: c.Gaps.Live.To}
		for i < len(rows) && rows[i].Last.Less(live.To) {
			i++
		}
		ch, err := tx.ChunkOf(h, live.To)
		if err != nil || i == len(rows) || live.From.Less(rows[i].First) || uint64(rows[i].Count) < ch.Live {
			return nil, false, err
		}
		if left[i] = nil; uint64(rows[i].Count) > ch.Live {
			left[i] = &store.Gaps{Live: live, Between: c.Gaps.Between}
		}
		i++
	}
	return left, c.Err == nil, c.Err
}
