package store

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// A State keeps the runs of busy groups decoded. Commands change them there, and FlushKeys writes
// each changed run once. A run that is created and emptied within a batch is never written.
//
// The runs in memory are not always all runs of the group. Each of them covers the range of
// IDs from its start to its end, in which no other run starts. A look-up in this range needs
// no stored record. A look-up elsewhere loads the run that holds the ID, if there is one. For
// example, the group has runs that start at 1-0, 5-0 and 9-0, and the second is loaded for
// 6-0:
//
//	   1-0           5-0            9-0
//	    |- not known -|- 5-0 covers -|- not known
//
// A run that has become empty is removed, and the run before it covers its range. If that
// run is not in memory, the empty one stays as a gap. The first range of a group can have no
// run at all: an empty run that starts at 0-0 covers it.
//
// Which entries share a run depends only on the state and the commands, never on the runs in
// memory, because all replicas must store the same bytes.

const (
	// MaxRunMemory bounds the memory of the runs of a State, in IDs of 16 bytes. When more
	// are in memory, all of them are written and dropped.
	MaxRunMemory = 1 << 17
	runMemory    = 8  // of a run, beside its entries
	groupMemory  = 64 // of a group with runs in memory

	// maxSearches bounds the iterators that a call keeps open to load runs.
	maxSearches = 64
)

// runHolder is a group that has runs in memory.
type runHolder struct {
	H *Head
	G *Group
}

// RunAt returns the index in g.Runs of the run that covers id. If id is pending, it is in this
// run.
func (tx *Tx) RunAt(h *Head, g *Group, id streamid.ID) (int, error) {
	i := lastUpTo(g.Runs, id)
	if i >= 0 && !g.Runs[i].end.Less(id) {
		return i, nil
	}
	if len(g.Runs) == 0 {
		tx.State.RunHolders = append(tx.State.RunHolders, runHolder{h, g})
		tx.State.RunMemory += groupMemory
	}
	if g.Pending == 0 && len(g.Leftovers) == 0 {
		tx.State.RunMemory += runMemory
		g.Runs = append(g.Runs[:0], &Run{end: streamid.Max})
		return 0, nil
	}
	return tx.loadRun(h, g, id)
}

// loadRun is RunAt for an id that no run in memory covers.
func (tx *Tx) loadRun(h *Head, g *Group, id streamid.ID) (int, error) {
	start, next, found, err := tx.searchRun(h, g, id)
	if err != nil {
		return 0, fmt.Errorf("find the run of %v in group %q of %q: %w", id, g.Name, h.Name, err)
	}
	i, end := lastUpTo(g.Runs, id), next
	if i+1 < len(g.Runs) && !end.Less(g.Runs[i+1].Start) {
		end, _ = g.Runs[i+1].Start.Pred()
	}
	if i >= 0 && (!found || !g.Runs[i].end.Less(start)) { // it is the run in memory, or an erased one
		g.Runs[i].end = end
		return i, nil
	}
	r := &Run{}
	if found {
		if err := r.Decode(start, tx.ValueBuf); err != nil {
			return 0, err
		}
		r.stored, r.indexed = true, r.PendingEntry
	}
	r.end = end
	g.Runs = slices.Insert(g.Runs, i+1, r)
	tx.State.RunMemory += runMemory + len(r.IDs)
	return i + 1, nil
}

// searchRun finds the last stored run that starts at id or before, and leaves its record in
// tx.ValueBuf. No stored run starts after id and up to next. The iterator of the search stays
// open, because the next ID is mostly near. It does not see later changes, but runs that were
// changed since it was opened are covered in memory.
func (tx *Tx) searchRun(h *Head, g *Group, id streamid.ID) (start, next streamid.ID, found bool, err error) {
	if g.search == nil {
		if err := tx.openSearch(h, g); err != nil {
			return streamid.ID{}, streamid.ID{}, false, err
		}
	}
	it := g.search
	tx.KeyBuf = append(AppendPendingKey(tx.KeyBuf[:0], h.Prefix, g.GID, id), 0)
	take := func() {
		start, found = IDOfKey(it.Key()), true
		tx.ValueBuf = append(tx.ValueBuf[:0], it.Value()...)
	}
	more := it.Valid() && bytes.Compare(it.Key(), tx.KeyBuf) < 0
	if more { // the iterator stands on the run after the last one
		take()
		more = it.Next() && bytes.Compare(it.Key(), tx.KeyBuf) < 0
	}
	if !found || more {
		if found = it.SeekLT(tx.KeyBuf); found {
			take()
			it.Next()
		} else {
			it.First()
		}
	}
	next = streamid.Max
	if it.Valid() {
		next, err = IDOfKey(it.Key()).Pred()
	}
	return start, next, found, keyspace.FirstError(err, it.Error())
}

// openSearch opens the iterator of searchRun for g. It shows the keys of all changed runs that
// are not in memory. Gaps need no cover any more, because their keys are deleted.
func (tx *Tx) openSearch(h *Head, g *Group) error {
	g.dropGaps(tx.State)
	if len(tx.searches) == maxSearches {
		if err := tx.closeSearches(); err != nil {
			return err
		}
	}
	it, err := tx.KV.Iter(PendingBounds(h, g))
	if err != nil {
		return err
	}
	g.search = it
	tx.searches = append(tx.searches, g)
	return nil
}

// closeSearches closes the iterators of all searches.
func (tx *Tx) closeSearches() (err error) {
	for _, g := range tx.searches {
		err = keyspace.FirstError(err, g.search.Close())
		g.search = nil
	}
	clear(tx.searches)
	tx.searches = tx.searches[:0]
	return err
}

// isGap reports whether the run is empty and does not tell which run is before it.
func (r *Run) isGap() bool { return len(r.IDs) == 0 && !r.Start.IsZero() }

func (g *Group) dropGaps(s *State) {
	n := len(g.Runs)
	g.Runs = slices.DeleteFunc(g.Runs, (*Run).isGap)
	s.RunMemory -= (n - len(g.Runs)) * runMemory
}

// runBefore is RunAt, but it never returns a gap.
func (tx *Tx) runBefore(h *Head, g *Group, id streamid.ID) (int, error) {
	i, err := tx.RunAt(h, g, id)
	if err != nil || !g.Runs[i].isGap() {
		return i, err
	}
	if err := tx.closeSearches(); err != nil { // so that the next search sees that the keys are gone
		return 0, err
	}
	g.dropGaps(tx.State)
	return tx.RunAt(h, g, id)
}

// putRun adds the pending entry p at id, where there is none. It joins the run that covers id
// if that has the same owner, time and count. Otherwise it begins a run.
func (tx *Tx) putRun(h *Head, g *Group, id streamid.ID, p PendingEntry) error {
	i, err := tx.runBefore(h, g, id)
	if err != nil {
		return err
	}
	r := g.Runs[i]
	if len(r.IDs) > 0 && id.Less(r.IDs[0]) && !r.takes(p) {
		if i, err = tx.shortenRun(h, g, i); err != nil {
			return err
		}
		r = g.Runs[i]
	}
	tx.State.RunMemory++
	if r.takes(p) {
		r.insert(id)
		g.NewPlace(p.Due(), r.Start, id)
		tx.ChangedRun(h, g, r)
		return nil
	}
	n, _ := r.Find(id)
	made := []*Run{{PendingEntry: p, Start: id, IDs: append(make([]streamid.ID, 0, 8), id), end: r.end}}
	if rest := r.split(n); rest != nil {
		if made[0].end, err = rest.Start.Pred(); err != nil {
			return err
		}
		made = append(made, rest)
		tx.ChangedRun(h, g, r)
	}
	tx.State.RunMemory += runMemory * len(made)
	g.NewPlace(p.Due(), id, id)
	for _, r := range made {
		tx.ChangedRun(h, g, r)
	}
	if r.Start == id { // 0-0, and r is the empty run there
		g.Runs[i] = made[0]
		return nil
	}
	r.end, err = id.Pred()
	g.Runs = slices.Insert(g.Runs, i+1, made...)
	return err
}

// shortenRun makes the run with index i start at its first ID, so that the range before
// belongs to the run before. It returns the index of that run.
func (tx *Tx) shortenRun(h *Head, g *Group, i int) (int, error) {
	r := g.Runs[i]
	if r.Start.IsZero() {
		g.Runs = slices.Insert(g.Runs, 0, &Run{})
		tx.State.RunMemory += runMemory
		i = 0
	} else {
		before, err := r.Start.Pred()
		if err != nil {
			return 0, err
		}
		if i, err = tx.runBefore(h, g, before); err != nil {
			return 0, err
		}
	}
	if err := tx.eraseRun(h, g, r); err != nil {
		return 0, err
	}
	r.Start = r.IDs[0]
	tx.ChangedRun(h, g, r)
	var err error
	g.Runs[i].end, err = r.Start.Pred()
	return i, err
}

// cutRun removes the entry with index at from the run with index i.
func (tx *Tx) cutRun(h *Head, g *Group, i, at int) error {
	r := g.Runs[i]
	r.removeAt(at)
	tx.State.RunMemory--
	if len(r.IDs) > 0 {
		tx.ChangedRun(h, g, r)
		return nil
	}
	return tx.DropRun(h, g, i)
}

// DropRun removes the run with index i, of which no entry is left.
func (tx *Tx) DropRun(h *Head, g *Group, i int) error {
	r := g.Runs[i]
	if err := tx.eraseRun(h, g, r); err != nil {
		return err
	}
	if r.Start.IsZero() || i == 0 {
		return nil
	}
	if before, err := r.Start.Pred(); err != nil || g.Runs[i-1].end != before {
		return err
	}
	g.Runs[i-1].end = r.end
	g.Runs = slices.Delete(g.Runs, i, i+1)
	tx.State.RunMemory -= runMemory
	return nil
}

// moveRun replaces the pending entry of id, which has index at in the run with index i, by p.
// A run of one entry stays where it is, unless the entry can join the run before.
func (tx *Tx) moveRun(h *Head, g *Group, i, at int, p PendingEntry) error {
	r := g.Runs[i]
	id := r.IDs[at]
	if len(r.IDs) > 1 {
		r.removeAt(at)
		tx.State.RunMemory--
		tx.ChangedRun(h, g, r)
		return tx.putRun(h, g, id, p)
	}
	if before, err := r.Start.Pred(); err == nil {
		if i, err = tx.runBefore(h, g, before); err != nil {
			return err
		}
		if to := g.Runs[i]; to.takes(p) {
			r.IDs = nil
			to.IDs = append(to.IDs, id)
			g.NewPlace(p.Due(), to.Start, id)
			tx.ChangedRun(h, g, to)
			return tx.DropRun(h, g, i+1)
		}
	}
	if err := tx.LoosenRun(h, g, r); err != nil {
		return err
	}
	r.PendingEntry = p
	g.NewPlace(p.Due(), r.Start, id)
	tx.ChangedRun(h, g, r)
	return nil
}

// ChangedRun marks r as changed, so that it is written before the batch is committed.
func (tx *Tx) ChangedRun(h *Head, g *Group, r *Run) {
	tx.ChangedGroup(h, g)
	if !r.dirty {
		r.dirty = true
		g.changedRuns = append(g.changedRuns, r)
	}
}

// eraseRun deletes the keys of r.
func (tx *Tx) eraseRun(h *Head, g *Group, r *Run) (err error) {
	if tx.KeyBuf, err = r.erase(tx.Batch, h.Prefix, g.GID, tx.KeyBuf); err != nil {
		return fmt.Errorf("delete run %v of group %q of %q: %w", r.Start, g.Name, h.Name, err)
	}
	return tx.LoosenRun(h, g, r)
}

// flushRuns writes the changed runs of g into b.
func (g *Group) flushRuns(b kv.Batch, prefix []byte) (err error) {
	var buf []byte
	for _, r := range g.changedRuns {
		r.dirty = false
		if len(r.IDs) == 0 || err != nil {
			continue
		}
		buf, err = r.write(b, prefix, g.GID, buf)
	}
	clear(g.changedRuns)
	g.changedRuns = g.changedRuns[:0]
	return err
}

// WriteRuns writes the changed runs of g, so that an iterator that is opened next shows them.
func (tx *Tx) WriteRuns(h *Head, g *Group) error {
	if len(g.changedRuns) == 0 {
		return nil
	}
	if err := g.flushRuns(tx.Batch, h.Prefix); err != nil {
		return fmt.Errorf("write the pending entries of group %q of %q: %w", g.Name, h.Name, err)
	}
	return nil
}

// BoundRuns writes and drops the runs of all groups when they take too much memory. No index
// into g.Runs is valid afterwards.
func (tx *Tx) BoundRuns() error {
	s := tx.State
	if s.RunMemory < MaxRunMemory {
		return nil
	}
	err := tx.closeSearches()
	for _, x := range s.RunHolders {
		if !x.H.Gone && !x.G.Gone {
			err = keyspace.FirstError(err, tx.WriteRuns(x.H, x.G))
		}
		x.G.Runs, x.G.changedRuns = nil, nil
	}
	s.resetRuns()
	return err
}

// resetRuns forgets which groups have runs in memory.
func (s *State) resetRuns() {
	clear(s.RunHolders)
	s.RunHolders, s.RunMemory = s.RunHolders[:0], 0
}
