package retention

import (
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A command can name thousands of IDs, for example XACK s g 1-0 2-0 … 10000-0. If each ID
// were looked up by itself, it would cost a search through all levels of the database. A
// finder looks the IDs up in rising order instead, so that most look-ups are a step of an
// iterator that is already open. It also holds on to the chunk of the last deleted entry,
// and writes each chunk once.
//
// The iterators do not see what the command itself writes. So a command must not look up
// the same ID twice: an ID that it names twice is handled by the caller, who knows what
// became of it the first time.

// Finder looks up entries of one stream in rising order of their IDs, and deletes them. The
// caller closes it.
type Finder struct {
	Tx      *store.Tx
	H       *store.Head
	entries store.EntryCursor
	chunks  kv.Iterator   // over the chunk records before the last chunk; nil until needed
	Cause   deletionCause // decides whether groups miss the deleted entries; zero: a client has named them

	chunk   store.Chunk // in hand: of the latest entries
	held    bool        // whether there is one
	changed bool        // whether UpdateChunk has to store it

	Holders holders // empty until ListHolders
	Looks   int     // look-ups of pending entries so far
	visits  int     // units for looks at all groups so far
}

// minFinderIDs is the number of IDs from which on a finder opens iterators. An iterator costs
// more than a few searches.
const minFinderIDs = 4

// NewFinder returns a finder for about n IDs of h.
func NewFinder(tx *store.Tx, h *store.Head, n int) *Finder {
	return &Finder{Tx: tx, H: h, entries: store.EntryCursor{Tx: tx, H: h, Narrow: n < minFinderIDs}}
}

// Close stores the chunk in hand and closes all iterators. It returns err if that is not
// nil, and otherwise the first failure. A later look-up opens new iterators.
func (f *Finder) Close(err error) error {
	if err == nil {
		err = f.storeChunk()
	}
	err = keyspace.FirstError(err, f.entries.Close())
	if f.chunks != nil {
		err = keyspace.FirstError(err, f.chunks.Close())
		f.chunks = nil
	}
	return err
}

// Entry returns the value of the entry id, and whether there is one. The value is valid
// until the next look-up.
func (f *Finder) Entry(id streamid.ID) (raw []byte, ok bool, err error) {
	if f.entries.Narrow && f.H.Span.None() { // otherwise a deletion needs the cursor
		return f.Tx.GetEntry(f.H, id)
	}
	if f.H.Length == 0 || id.Less(f.H.First) || f.H.LastEntry.Less(id) {
		return nil, false, nil
	}
	return f.entries.Get(id)
}

// PendingIn returns the pending entry id of g, and whether there is one.
func (f *Finder) PendingIn(g *store.Group, id streamid.ID) (store.PendingEntry, bool, error) {
	if g.MayHold(id) {
		f.Looks++
	}
	return f.Tx.GetPending(f.H, g, id)
}

// DeleteEntry deletes the entry id, and reports whether there was one. tombstone says
// whether the deletion counts for max-deleted-entry-id: it does for XDEL, not for trims.
// Afterwards First and LastEntry may be bounds only. A command that reads them again calls
// Tx.Settle before; otherwise Tx.EndCommand settles.
func (f *Finder) DeleteEntry(id streamid.ID, tombstone bool) (bool, error) {
	_, ok, err := f.Entry(id)
	if err != nil || !ok {
		return false, err
	}
	if err := f.dropUnfiltered(id); err != nil {
		return false, err
	}
	return true, f.DropEntry(id, tombstone)
}

// DropEntry is DeleteEntry for an entry that is known to exist.
func (f *Finder) DropEntry(id streamid.ID, tombstone bool) error {
	if err := f.entries.Erase(id); err != nil {
		return fmt.Errorf("delete entry %v of %q: %w", id, f.H.Name, err)
	}
	return f.countErased(id, tombstone)
}

// countErased takes the entry id, which is no longer stored, from the head and from its chunk.
func (f *Finder) countErased(id streamid.ID, tombstone bool) error {
	h := f.H
	if tombstone && h.MaxDeleted.Less(id) {
		h.MaxDeleted = id
	}
	if tombstone && countsRemovals(f.Tx, h) && !h.Spared.Has(id) {
		h.Removed.Deleted++
	}
	h.Length--
	h.Rests.Forget(id)
	h.Ahead = h.Ahead[:0]
	h.Next.Forget(id)
	if id == h.First || h.Length == 0 {
		f.Tx.Unsettle(h, store.FirstEnd)
	}
	if id == h.LastEntry {
		f.Tx.Unsettle(h, store.LastEnd)
	}
	f.Tx.Modify(&h.Key)
	f.entries.Erased()
	if err := f.hold(id); err != nil {
		return err
	}
	h.Spared.Forget(&f.chunk, id, 1)
	f.chunk.Drop(1)
	f.changed = true
	return nil
}

// hold takes the chunk of the entry id in hand.
func (f *Finder) hold(id streamid.ID) error {
	if f.held && !f.chunk.Last.Less(id) {
		return nil
	}
	if err := f.storeChunk(); err != nil {
		return err
	}
	c, err := f.chunkOf(id)
	f.chunk, f.held = c, err == nil
	return err
}

// storeChunk stores the chunk in hand.
func (f *Finder) storeChunk() error {
	changed := f.changed
	f.held, f.changed = false, false
	if !changed {
		return nil
	}
	return f.Tx.UpdateChunk(f.H, &f.chunk)
}

// chunkOf is Tx.ChunkOf with an iterator that stays open. The chunk of id was not changed
// by this command, because the IDs rise.
func (f *Finder) chunkOf(id streamid.ID) (store.Chunk, error) {
	h := f.H
	if !id.Less(h.Tail.First) {
		return h.Tail, nil
	}
	if h.Front.Live > 0 && !h.Front.Last.Less(id) {
		return h.Front, nil
	}
	if f.chunks == nil {
		it, err := f.Tx.KV.Iter(f.Tx.Bounds(h, store.KindChunk, streamid.ID{}, h.Tail.First))
		if err != nil {
			return store.Chunk{}, fmt.Errorf("find the chunk of %v in %q: %w", id, h.Name, err)
		}
		f.chunks = it
	}
	next, err := id.Succ()
	if err != nil {
		return store.Chunk{}, err // impossible: the last chunk has a greater ID
	}
	c, ok, err := store.ChunkAt(f.chunks, f.chunks.SeekLT(f.Tx.IDKey(h, store.KindChunk, next)))
	if err == nil && !ok {
		err = fmt.Errorf("stream: no chunk of %q holds %v", h.Name, id)
	}
	return c, err
}

// EachRising calls f on each index of ids in rising order of the IDs. again means that the
// call before was for the same ID.
func EachRising(ids []streamid.ID, f func(i int, again bool) error) error {
	order := rising(ids)
	for k, i := range order {
		if err := f(i, k > 0 && ids[order[k-1]] == ids[i]); err != nil {
			return err
		}
	}
	return nil
}

// rising returns the indexes of ids in rising order of the IDs. The indexes of equal IDs
// rise too.
func rising(ids []streamid.ID) []int {
	order := make([]int, len(ids))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int {
		return cmp.Or(ids[i].Compare(ids[j]), cmp.Compare(i, j))
	})
	return order
}
