package tier

import (
	"millrace/internal/base/mutant"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A commit replaces local entries by a segment in one step: it deletes their records, puts one chunk for each block in place of their
// chunks, and adds the segment to the manifest. Commands may have deleted some of the entries since the leader read them. The commit
// notes these as gaps of their blocks, so that they do not come back.

// _TIERCOMMIT name segment: ends an upload; see cold.CommitCommand. It reads the entries of a block again only if some
// of them may have gone since the upload began.
var tierCommit = keyspace.Command{
	Name: "_tiercommit", Arity: 3, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Replaces local entries of a stream by a segment in the bucket.",
	Work:    keyspace.Work{Fixed: tierBegin.Work.Fixed + store.RangeDeleteMin + (cold.SegmentBlocks+1)*(cold.BlockEntries+10)},
	Run:     store.WithTx(runTierCommit),
}

var errUploadDiffers = resp.Err("ERR the segment does not hold the entries of its upload")

func runTierCommit(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	s, malformed := cold.DecodeSegment(argv[2])
	if malformed != nil {
		return command.ErrSyntax, nil //nolint:nilerr // every replica refuses it
	}
	h, err := tieredStream(tx, argv[1])
	if h == nil || h.Tier.Upload.Object != s.Object {
		return resp.Int(0), err
	}
	u, commit := h.Tier.Upload, commitUpload
	if u.Rewrite {
		commit = commitRewrite
	}
	reply := errUploadDiffers
	if len(s.Rows) == 0 || !s.Rows[0].First.Less(u.From) && !u.To.Less(store.LastOf(&s)) {
		if err := retention.ForgetSpared(tx, h); err != nil {
			return resp.Value{}, err
		}
		if reply, err = commit(tx, h, &s); err != nil {
			return reply, err
		}
	}
	tx.Dirty(h)
	h.Tier.Wanted = true
	return reply, keyspace.FirstError(tx.AbandonUpload(h), tx.NoteTier(h))
}

// liveRow is what is left of an uploaded block at the commit.
type liveRow struct {
	live uint64
	gaps *store.Gaps // nil: it needs none
}

// commitUpload makes the entries of s cold, unless none of them is left. It ends the upload only if it does.
func commitUpload(tx *store.Tx, h *store.Head, s *cold.Segment) (resp.Value, error) {
	t := h.Tier
	if len(s.Rows) == 0 || h.Length == t.Entries || !h.Measured() {
		return resp.Int(0), nil
	}
	rows, live := make([]liveRow, len(s.Rows)), uint64(0)
	for i := range rows {
		var err error
		if rows[i], err = recount(tx, h, &s.Rows[i]); err != nil {
			return resp.Value{}, err
		}
		live += rows[i].live
	}
	if live == 0 {
		return resp.Int(0), nil
	}
	last := store.LastOf(s)
	old, ok, err := chunksUpTo(tx, h, last, live)
	if err != nil || !ok {
		return errUploadDiffers, err
	}
	t.Draining = t.Draining || last.Less(t.Upload.To) && (len(s.Rows) == cold.SegmentBlocks || s.Size() >= cold.SegmentBytes)
	pending, err := tx.EndUpload(h)
	if err == nil {
		err = keyspace.FirstError(dropLocal(tx, h, last), replaceChunks(tx, h, &old, s.Rows, rows))
	}
	if err != nil {
		return resp.Value{}, err
	}
	if t.Number == 0 {
		tx.State.Sys.Modified++
		tx.State.Sys.Dirty = true
		t.Number, t.From, t.FirstEnd = tx.State.Sys.Modified, s.Rows[0].First, last
	}
	t.Last, t.Entries, t.Bytes = last, t.Entries+live, t.Bytes+old.size
	for i := range rows {
		if rows[i].gaps != nil {
			err = keyspace.FirstError(err, tx.PutGaps(h, &s.Rows[i], rows[i].gaps))
		}
	}
	s.BornMS = pending.BornMS
	if mutant.LiveSegmentCollected {
		err = keyspace.FirstError(err, tx.PutGarbage(tx.Home(h.Name), s, tx.NowMS))
	}
	return resp.Int(1), keyspace.FirstError(err, tx.PutSegment(h, s))
}

// recount returns what is left of a block of the upload of h.
func recount(tx *store.Tx, h *store.Head, row *cold.Row) (r liveRow, err error) {
	ids, deleted := store.SpanOf(row), h.Tier.Upload.Deleted
	touched := !deleted.To.Less(ids.From) && !ids.To.Less(deleted.From)
	if !touched && !ids.From.Less(h.First) {
		return liveRow{live: uint64(row.Count)}, nil
	}
	// Which IDs the block has between two live ones is not known here, so that all of them count as deleted.
	var g store.Gaps
	err = tx.EachEntry(h, ids.From, ids.To, false, func(id streamid.ID, _ []byte) (bool, error) {
		if r.live++; r.live == 1 {
			g.Live.From = id
		} else if touched && streamid.Following(g.Live.To) != id {
			g.Between = append(g.Between, store.Span{From: g.Live.To, To: id})
		}
		g.Live.To = id
		return r.live <= cold.BlockEntries, nil
	})
	if touched && r.live != uint64(row.Count) {
		r.gaps = &g
	}
	return r, err
}

// uploadedChunks are the hot chunks that a commit replaces.
type uploadedChunks struct {
	from   streamid.ID // the first one's key
	count  uint64      // of chunks
	last   store.Chunk // the last one
	size   uint64      // of their entries that become cold
	remain store.Chunk // the entries of the last one that stay hot; Live is zero if there are none
}

// chunksUpTo returns the hot chunks with entries up to last. ok says that they have exactly so many live ones.
func chunksUpTo(tx *store.Tx, h *store.Head, last streamid.ID, live uint64) (u uploadedChunks, ok bool, err error) {
	total := uint64(0)
	err = eachHotChunk(tx, h, func(c *store.Chunk) bool {
		if last.Less(c.First) {
			return false
		}
		if u.count++; u.count == 1 {
			u.from = c.First
		}
		u.last, u.size, total = *c, u.size+c.Size(), total+c.Live
		return true
	})
	c, rest := &u.last, total-live
	if err != nil || total < live || rest > c.Live || rest > 0 && !last.Less(c.Last) {
		return u, false, err
	}
	if last.Less(c.Last) {
		n := uint64(0)
		err = tx.EachEntry(h, streamid.Following(last), c.Last, false, func(streamid.ID, []byte) (bool, error) {
			n++
			return n <= cold.BlockEntries, nil
		})
		if err != nil || n != min(rest, cold.BlockEntries+1) {
			return u, false, err
		}
	}
	if rest > 0 {
		u.remain = store.Chunk{First: streamid.Following(last), Last: c.Last, Total: rest, Live: rest, Bytes: store.ShareOf(c.Size(), rest, c.Live), Fields: c.Fields}
		u.size -= u.remain.Bytes
	}
	return u, true, tx.Step(int(u.count))
}

// replaceChunks puts one chunk for each block with live entries in place of old. The sum of the sizes stays the same.
func replaceChunks(tx *store.Tx, h *store.Head, old *uploadedChunks, rows []cold.Row, left []liveRow) error {
	weight := func(i int) uint64 { return uint64(rows[i].Plain)*left[i].live/uint64(rows[i].Count) + left[i].live }
	weights, size := uint64(0), old.size
	for i := range rows {
		weights += weight(i)
	}
	var chunks []store.Chunk
	for i := range rows {
		if live := left[i].live; live > 0 {
			bytes := store.ShareOf(size, weight(i), weights)
			size, weights = size-bytes, weights-weight(i)
			chunks = append(chunks, store.Chunk{First: rows[i].First, Last: rows[i].Last, Total: live, Live: live, Bytes: bytes})
		}
	}
	if old.remain.Live > 0 {
		chunks = append(chunks, old.remain)
	}
	var err error
	if h.FrontDirty {
		err = tx.PutChunk(h, &h.Front)
	}
	h.Front, h.FrontDirty, h.Following = store.Chunk{}, false, nil
	lo, hi := h.IDSpan(store.KindChunk, old.from, old.last.First)
	err = keyspace.FirstError(err, retention.DeleteKeys(tx, lo, hi, old.count))
	h.Chunks += uint64(len(chunks)) - old.count
	if n := len(chunks) - 1; old.last.First == h.Tail.First {
		h.Tail, chunks = chunks[n], chunks[:n]
	}
	for i := range chunks {
		err = keyspace.FirstError(err, tx.PutChunk(h, &chunks[i]))
	}
	return err
}

// dropLocal deletes the stored entries of h up to last, with their holes and all copies in memory.
func dropLocal(tx *store.Tx, h *store.Head, last streamid.ID) error {
	if err := keyspace.FirstError(tx.Seal(h), splitBlockAfter(tx, h, last)); err != nil {
		return err
	}
	from := h.HotFrom()
	if h.Trimmed.Count > 0 {
		from = h.Trimmed.From
	}
	h.Trimmed, h.Held, h.Ahead = store.TrimmedHead{}, store.HeldHead{}, nil
	h.Recent.Reset()
	h.Recent.After = h.LastEntry
	h.Next.Reset()
	err := tx.Batch.DeleteRange(from.AppendBytes(h.NamedKey(store.KindEntry, nil)), h.AppendEntriesEnd(nil, last))
	if g := &h.Garbage; !g.To.IsZero() && !last.Less(g.From) {
		err = keyspace.FirstError(err, tx.Batch.DeleteRange(h.IDSpan(store.KindHoles, g.From, last)))
		if g.From = streamid.Following(last); !last.Less(g.To) {
			g.From, g.To = streamid.ID{}, streamid.ID{}
		}
	}
	return err
}

// splitBlockAfter replaces the stored block that has entries both up to last and after it by its live ones after it.
func splitBlockAfter(tx *store.Tx, h *store.Head, last streamid.ID) (err error) {
	if h.Span.None() || last == streamid.Max {
		return nil
	}
	it, err := tx.EntryIter(h, streamid.Following(last), streamid.Max)
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(it.Close(), err) }()
	if it.Place(streamid.Following(last)); it.In != &it.Decoded || last.Less(it.Decoded.IDs[0]) {
		return nil
	}
	var rest store.Block
	for i := it.At; i < len(it.Decoded.IDs); i++ {
		if !it.Holes.Has(i) {
			rest.Add(it.Decoded.IDs[i], it.Decoded.Values[i])
		}
	}
	err = tx.Batch.Delete(tx.BlockKey(h, it.Decoded.Last()))
	if it.Holes != (store.Holes{}) {
		err = keyspace.FirstError(err, tx.Batch.Delete(tx.IDKey(h, store.KindHoles, it.Decoded.Last())))
	}
	if err != nil || len(rest.IDs) == 0 {
		return err
	}
	return tx.State.Open.Write(tx.Batch, h, rest)
}
