package streams

import (
	"math/bits"

	"millrace/internal/base/mutant"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// _TIERCOMMIT name segment: ends an upload; see cold.CommitCommand. It reads the entries of a block again only if some
// of them may have gone since the upload began.
var tierCommit = keyspace.Command{
	Command: command.Command{
		Name: "_tiercommit", Arity: 3, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Replaces local entries of a stream by a segment in the bucket.",
	},
	Work: keyspace.Work{Fixed: tierBegin.Work.Fixed + rangeDeleteMin + (cold.SegmentBlocks+1)*(cold.BlockEntries+10)},
	Run:  withTx(runTierCommit),
}

var errUploadDiffers = resp.Err("ERR the segment does not hold the entries of its upload")

func runTierCommit(tx *Tx, argv [][]byte) (resp.Value, error) {
	s, malformed := cold.DecodeSegment(argv[2])
	if malformed != nil {
		return command.ErrSyntax, nil //nolint:nilerr // every replica refuses it
	}
	h, err := tx.tieredStream(argv[1])
	if h == nil || h.tier.upload.object != s.Object {
		return resp.Int(0), err
	}
	u, commit := h.tier.upload, (*Tx).commitUpload
	if u.rewrite {
		commit = (*Tx).commitRewrite
	}
	reply := errUploadDiffers
	if len(s.Rows) == 0 || !ID(s.Rows[0].First).Less(u.from) && !u.to.Less(lastOf(&s)) {
		if err := tx.forgetSpared(h); err != nil {
			return resp.Value{}, err
		}
		if reply, err = commit(tx, h, &s); err != nil {
			return reply, err
		}
	}
	tx.dirty(h)
	h.tier.wanted = true
	return reply, keyspace.FirstError(tx.abandonUpload(h), tx.noteTier(h))
}

// liveRow is what is left of an uploaded block at the commit.
type liveRow struct {
	live uint64
	gaps *gaps // nil: it needs none
}

// commitUpload makes the entries of s cold, unless none of them is left. It ends the upload only if it does.
func (tx *Tx) commitUpload(h *Head, s *cold.Segment) (resp.Value, error) {
	t := h.tier
	if len(s.Rows) == 0 || h.Length == t.entries || !h.measured() {
		return resp.Int(0), nil
	}
	rows, live := make([]liveRow, len(s.Rows)), uint64(0)
	for i := range rows {
		var err error
		if rows[i], err = tx.recount(h, &s.Rows[i]); err != nil {
			return resp.Value{}, err
		}
		live += rows[i].live
	}
	if live == 0 {
		return resp.Int(0), nil
	}
	last := lastOf(s)
	old, ok, err := tx.chunksUpTo(h, last, live)
	if err != nil || !ok {
		return errUploadDiffers, err
	}
	t.draining = t.draining || last.Less(t.upload.to) && (len(s.Rows) == cold.SegmentBlocks || s.Size() >= cold.SegmentBytes)
	pending, err := tx.endUpload(h)
	if err == nil {
		err = keyspace.FirstError(tx.dropLocal(h, last), tx.replaceChunks(h, &old, s.Rows, rows))
	}
	if err != nil {
		return resp.Value{}, err
	}
	if t.number == 0 {
		tx.state.Sys.Modified++
		tx.state.Sys.Dirty = true
		t.number, t.from, t.firstEnd = tx.state.Sys.Modified, ID(s.Rows[0].First), last
	}
	t.last, t.entries, t.bytes = last, t.entries+live, t.bytes+old.size
	for i := range rows {
		if rows[i].gaps != nil {
			err = keyspace.FirstError(err, tx.putGaps(h, &s.Rows[i], rows[i].gaps))
		}
	}
	s.BornMS = pending.BornMS
	if mutant.LiveSegmentCollected {
		err = keyspace.FirstError(err, tx.putGarbage(tx.Home(h.Name), s, tx.NowMS))
	}
	return resp.Int(1), keyspace.FirstError(err, tx.putSegment(h, s))
}

// recount returns what is left of a block of the upload of h.
func (tx *Tx) recount(h *Head, row *cold.Row) (r liveRow, err error) {
	ids, deleted := spanOf(row), h.tier.upload.deleted
	touched := !deleted.to.Less(ids.from) && !ids.to.Less(deleted.from)
	if !touched && !ids.from.Less(h.First) {
		return liveRow{live: uint64(row.Count)}, nil
	}
	// Which IDs the block has between two live ones is not known here, so that all of them count as deleted.
	var g gaps
	err = tx.eachEntry(h, ids.from, ids.to, false, func(id ID, _ []byte) (bool, error) {
		if r.live++; r.live == 1 {
			g.live.from = id
		} else if touched && following(g.live.to) != id {
			g.between = append(g.between, span{g.live.to, id})
		}
		g.live.to = id
		return r.live <= cold.BlockEntries, nil
	})
	if touched && r.live != uint64(row.Count) {
		r.gaps = &g
	}
	return r, err
}

// uploadedChunks are the hot chunks that a commit replaces.
type uploadedChunks struct {
	from   ID     // the first one's key
	count  uint64 // of chunks
	last   chunk  // the last one
	size   uint64 // of their entries that become cold
	remain chunk  // the entries of the last one that stay hot; Live is zero if there are none
}

// chunksUpTo returns the hot chunks with entries up to last. ok says that they have exactly so many live ones.
func (tx *Tx) chunksUpTo(h *Head, last ID, live uint64) (u uploadedChunks, ok bool, err error) {
	total := uint64(0)
	err = tx.eachHotChunk(h, func(c *chunk) bool {
		if last.Less(c.First) {
			return false
		}
		if u.count++; u.count == 1 {
			u.from = c.First
		}
		u.last, u.size, total = *c, u.size+c.size(), total+c.Live
		return true
	})
	c, rest := &u.last, total-live
	if err != nil || total < live || rest > c.Live || rest > 0 && !last.Less(c.Last) {
		return u, false, err
	}
	if last.Less(c.Last) {
		n := uint64(0)
		err = tx.eachEntry(h, following(last), c.Last, false, func(ID, []byte) (bool, error) {
			n++
			return n <= cold.BlockEntries, nil
		})
		if err != nil || n != min(rest, cold.BlockEntries+1) {
			return u, false, err
		}
	}
	if rest > 0 {
		u.remain = chunk{First: following(last), Last: c.Last, Total: rest, Live: rest, Bytes: share(c.size(), rest, c.Live), Fields: c.Fields}
		u.size -= u.remain.Bytes
	}
	return u, true, tx.Step(int(u.count))
}

// share returns n * part / whole. part is at most whole, which is not zero.
func share(n, part, whole uint64) uint64 {
	hi, lo := bits.Mul64(n, part)
	q, _ := bits.Div64(hi, lo, whole)
	return q
}

// replaceChunks puts one chunk for each block with live entries in place of old. The sum of the sizes stays the same.
func (tx *Tx) replaceChunks(h *Head, old *uploadedChunks, rows []cold.Row, left []liveRow) error {
	weight := func(i int) uint64 { return uint64(rows[i].Plain)*left[i].live/uint64(rows[i].Count) + left[i].live }
	weights, size := uint64(0), old.size
	for i := range rows {
		weights += weight(i)
	}
	var chunks []chunk
	for i := range rows {
		if live := left[i].live; live > 0 {
			bytes := share(size, weight(i), weights)
			size, weights = size-bytes, weights-weight(i)
			chunks = append(chunks, chunk{First: ID(rows[i].First), Last: ID(rows[i].Last), Total: live, Live: live, Bytes: bytes})
		}
	}
	if old.remain.Live > 0 {
		chunks = append(chunks, old.remain)
	}
	var err error
	if h.frontDirty {
		err = tx.putChunk(h, &h.front)
	}
	h.front, h.frontDirty, h.following = chunk{}, false, nil
	lo, hi := h.idSpan(kindChunk, old.from, old.last.First)
	err = keyspace.FirstError(err, tx.deleteKeys(lo, hi, old.count))
	h.Chunks += uint64(len(chunks)) - old.count
	if n := len(chunks) - 1; old.last.First == h.Tail.First {
		h.Tail, chunks = chunks[n], chunks[:n]
	}
	for i := range chunks {
		err = keyspace.FirstError(err, tx.putChunk(h, &chunks[i]))
	}
	return err
}

// dropLocal deletes the stored entries of h up to last, with their holes and all copies in memory.
func (tx *Tx) dropLocal(h *Head, last ID) error {
	if err := keyspace.FirstError(tx.seal(h), tx.splitBlockAfter(h, last)); err != nil {
		return err
	}
	from := h.hotFrom()
	if h.trimmed.count > 0 {
		from = h.trimmed.from
	}
	h.trimmed, h.held, h.ahead = trimmedHead{}, heldHead{}, nil
	h.recent.reset()
	h.recent.after = h.LastEntry
	h.next.reset()
	err := tx.Batch.DeleteRange(from.appendBytes(h.namedKey(kindEntry, nil)), h.appendEntriesEnd(nil, last))
	if g := &h.garbage; !g.to.IsZero() && !last.Less(g.from) {
		err = keyspace.FirstError(err, tx.Batch.DeleteRange(h.idSpan(kindHoles, g.from, last)))
		if g.from = following(last); !last.Less(g.to) {
			g.from, g.to = ID{}, ID{}
		}
	}
	return err
}

// splitBlockAfter replaces the stored block that has entries both up to last and after it by its live ones after it.
func (tx *Tx) splitBlockAfter(h *Head, last ID) (err error) {
	if h.span.none() || last == MaxID {
		return nil
	}
	it, err := tx.entryIter(h, following(last), MaxID)
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(it.close(), err) }()
	if it.place(following(last)); it.in != &it.decoded || last.Less(it.decoded.ids[0]) {
		return nil
	}
	var rest block
	for i := it.at; i < len(it.decoded.ids); i++ {
		if !it.holes.has(i) {
			rest.add(it.decoded.ids[i], it.decoded.values[i])
		}
	}
	err = tx.Batch.Delete(tx.blockKey(h, it.decoded.last()))
	if it.holes != (holes{}) {
		err = keyspace.FirstError(err, tx.Batch.Delete(tx.idKey(h, kindHoles, it.decoded.last())))
	}
	if err != nil || len(rest.ids) == 0 {
		return err
	}
	return tx.state.open.write(tx.Batch, h, rest)
}
