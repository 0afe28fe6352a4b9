package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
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
	// maxRunMemory bounds the memory of the runs of a State, in IDs of 16 bytes. When more
	// are in memory, all of them are written and dropped.
	maxRunMemory = 1 << 17
	runMemory    = 8  // of a run, beside its entries
	groupMemory  = 64 // of a group with runs in memory

	// maxSearches bounds the iterators that a call keeps open to load runs.
	maxSearches = 64
)

// runHolder is a group that has runs in memory.
type runHolder struct {
	h *Head
	g *group
}

// runAt returns the index in g.runs of the run that covers id. If id is pending, it is in this
// run.
func (tx *Tx) runAt(h *Head, g *group, id ID) (int, error) {
	i := lastUpTo(g.runs, id)
	if i >= 0 && !g.runs[i].end.Less(id) {
		return i, nil
	}
	if len(g.runs) == 0 {
		tx.state.runHolders = append(tx.state.runHolders, runHolder{h, g})
		tx.state.runMemory += groupMemory
	}
	if g.pending == 0 && len(g.leftovers) == 0 {
		tx.state.runMemory += runMemory
		g.runs = append(g.runs[:0], &run{end: MaxID})
		return 0, nil
	}
	return tx.loadRun(h, g, id)
}

// loadRun is runAt for an id that no run in memory covers.
func (tx *Tx) loadRun(h *Head, g *group, id ID) (int, error) {
	start, next, found, err := tx.searchRun(h, g, id)
	if err != nil {
		return 0, fmt.Errorf("find the run of %v in group %q of %q: %w", id, g.name, h.Name, err)
	}
	i, end := lastUpTo(g.runs, id), next
	if i+1 < len(g.runs) && !end.Less(g.runs[i+1].start) {
		end, _ = g.runs[i+1].start.Pred()
	}
	if i >= 0 && (!found || !g.runs[i].end.Less(start)) { // it is the run in memory, or an erased one
		g.runs[i].end = end
		return i, nil
	}
	r := &run{}
	if found {
		if err := r.decode(start, tx.ValueBuf); err != nil {
			return 0, err
		}
		r.stored, r.indexed = true, r.pendingEntry
	}
	r.end = end
	g.runs = slices.Insert(g.runs, i+1, r)
	tx.state.runMemory += runMemory + len(r.ids)
	return i + 1, nil
}

// searchRun finds the last stored run that starts at id or before, and leaves its record in
// tx.ValueBuf. No stored run starts after id and up to next. The iterator of the search stays
// open, because the next ID is mostly near. It does not see later changes, but runs that were
// changed since it was opened are covered in memory.
func (tx *Tx) searchRun(h *Head, g *group, id ID) (start, next ID, found bool, err error) {
	if g.search == nil {
		if err := tx.openSearch(h, g); err != nil {
			return ID{}, ID{}, false, err
		}
	}
	it := g.search
	tx.KeyBuf = append(appendPendingKey(tx.KeyBuf[:0], h.Prefix, g.gid, id), 0)
	take := func() {
		start, found = idOfKey(it.Key()), true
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
	next = MaxID
	if it.Valid() {
		next, err = idOfKey(it.Key()).Pred()
	}
	return start, next, found, keyspace.FirstError(err, it.Error())
}

// openSearch opens the iterator of searchRun for g. It shows the keys of all changed runs that
// are not in memory. Gaps need no cover any more, because their keys are deleted.
func (tx *Tx) openSearch(h *Head, g *group) error {
	g.dropGaps(tx.state)
	if len(tx.searches) == maxSearches {
		if err := tx.closeSearches(); err != nil {
			return err
		}
	}
	it, err := tx.KV.Iter(pendingBounds(h, g))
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
func (r *run) isGap() bool { return len(r.ids) == 0 && !r.start.IsZero() }

func (g *group) dropGaps(s *State) {
	n := len(g.runs)
	g.runs = slices.DeleteFunc(g.runs, (*run).isGap)
	s.runMemory -= (n - len(g.runs)) * runMemory
}

// runBefore is runAt, but it never returns a gap.
func (tx *Tx) runBefore(h *Head, g *group, id ID) (int, error) {
	i, err := tx.runAt(h, g, id)
	if err != nil || !g.runs[i].isGap() {
		return i, err
	}
	if err := tx.closeSearches(); err != nil { // so that the next search sees that the keys are gone
		return 0, err
	}
	g.dropGaps(tx.state)
	return tx.runAt(h, g, id)
}

// putRun adds the pending entry p at id, where there is none. It joins the run that covers id
// if that has the same owner, time and count. Otherwise it begins a run.
func (tx *Tx) putRun(h *Head, g *group, id ID, p pendingEntry) error {
	i, err := tx.runBefore(h, g, id)
	if err != nil {
		return err
	}
	r := g.runs[i]
	if len(r.ids) > 0 && id.Less(r.ids[0]) && !r.takes(p) {
		if i, err = tx.shortenRun(h, g, i); err != nil {
			return err
		}
		r = g.runs[i]
	}
	tx.state.runMemory++
	if r.takes(p) {
		r.insert(id)
		g.newPlace(p.due(), r.start, id)
		tx.changedRun(h, g, r)
		return nil
	}
	n, _ := r.find(id)
	made := []*run{{pendingEntry: p, start: id, ids: append(make([]ID, 0, 8), id), end: r.end}}
	if rest := r.split(n); rest != nil {
		if made[0].end, err = rest.start.Pred(); err != nil {
			return err
		}
		made = append(made, rest)
		tx.changedRun(h, g, r)
	}
	tx.state.runMemory += runMemory * len(made)
	g.newPlace(p.due(), id, id)
	for _, r := range made {
		tx.changedRun(h, g, r)
	}
	if r.start == id { // 0-0, and r is the empty run there
		g.runs[i] = made[0]
		return nil
	}
	r.end, err = id.Pred()
	g.runs = slices.Insert(g.runs, i+1, made...)
	return err
}

// shortenRun makes the run with index i start at its first ID, so that the range before
// belongs to the run before. It returns the index of that run.
func (tx *Tx) shortenRun(h *Head, g *group, i int) (int, error) {
	r := g.runs[i]
	if r.start.IsZero() {
		g.runs = slices.Insert(g.runs, 0, &run{})
		tx.state.runMemory += runMemory
		i = 0
	} else {
		before, err := r.start.Pred()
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
	r.start = r.ids[0]
	tx.changedRun(h, g, r)
	var err error
	g.runs[i].end, err = r.start.Pred()
	return i, err
}

// cutRun removes the entry with index at from the run with index i.
func (tx *Tx) cutRun(h *Head, g *group, i, at int) error {
	r := g.runs[i]
	r.removeAt(at)
	tx.state.runMemory--
	if len(r.ids) > 0 {
		tx.changedRun(h, g, r)
		return nil
	}
	return tx.dropRun(h, g, i)
}

// dropRun removes the run with index i, of which no entry is left.
func (tx *Tx) dropRun(h *Head, g *group, i int) error {
	r := g.runs[i]
	if err := tx.eraseRun(h, g, r); err != nil {
		return err
	}
	if r.start.IsZero() || i == 0 {
		return nil
	}
	if before, err := r.start.Pred(); err != nil || g.runs[i-1].end != before {
		return err
	}
	g.runs[i-1].end = r.end
	g.runs = slices.Delete(g.runs, i, i+1)
	tx.state.runMemory -= runMemory
	return nil
}

// moveRun replaces the pending entry of id, which has index at in the run with index i, by p.
// A run of one entry stays where it is, unless the entry can join the run before.
func (tx *Tx) moveRun(h *Head, g *group, i, at int, p pendingEntry) error {
	r := g.runs[i]
	id := r.ids[at]
	if len(r.ids) > 1 {
		r.removeAt(at)
		tx.state.runMemory--
		tx.changedRun(h, g, r)
		return tx.putRun(h, g, id, p)
	}
	if before, err := r.start.Pred(); err == nil {
		if i, err = tx.runBefore(h, g, before); err != nil {
			return err
		}
		if to := g.runs[i]; to.takes(p) {
			r.ids = nil
			to.ids = append(to.ids, id)
			g.newPlace(p.due(), to.start, id)
			tx.changedRun(h, g, to)
			return tx.dropRun(h, g, i+1)
		}
	}
	if err := tx.loosenRun(h, g, r); err != nil {
		return err
	}
	r.pendingEntry = p
	g.newPlace(p.due(), r.start, id)
	tx.changedRun(h, g, r)
	return nil
}

// changedRun marks r as changed, so that it is written before the batch is committed.
func (tx *Tx) changedRun(h *Head, g *group, r *run) {
	tx.changedGroup(h, g)
	if !r.dirty {
		r.dirty = true
		g.changedRuns = append(g.changedRuns, r)
	}
}

// eraseRun deletes the keys of r.
func (tx *Tx) eraseRun(h *Head, g *group, r *run) (err error) {
	if tx.KeyBuf, err = r.erase(tx.Batch, h.Prefix, g.gid, tx.KeyBuf); err != nil {
		return fmt.Errorf("delete run %v of group %q of %q: %w", r.start, g.name, h.Name, err)
	}
	return tx.loosenRun(h, g, r)
}

// flushRuns writes the changed runs of g into b.
func (g *group) flushRuns(b kv.Batch, prefix []byte) (err error) {
	var buf []byte
	for _, r := range g.changedRuns {
		r.dirty = false
		if len(r.ids) == 0 || err != nil {
			continue
		}
		buf, err = r.write(b, prefix, g.gid, buf)
	}
	clear(g.changedRuns)
	g.changedRuns = g.changedRuns[:0]
	return err
}

// writeRuns writes the changed runs of g, so that an iterator that is opened next shows them.
func (tx *Tx) writeRuns(h *Head, g *group) error {
	if len(g.changedRuns) == 0 {
		return nil
	}
	if err := g.flushRuns(tx.Batch, h.Prefix); err != nil {
		return fmt.Errorf("write the pending entries of group %q of %q: %w", g.name, h.Name, err)
	}
	return nil
}

// boundRuns writes and drops the runs of all groups when they take too much memory. No index
// into g.runs is valid afterwards.
func (tx *Tx) boundRuns() error {
	s := tx.state
	if s.runMemory < maxRunMemory {
		return nil
	}
	err := tx.closeSearches()
	for _, x := range s.runHolders {
		if !x.h.Gone && !x.g.gone {
			err = keyspace.FirstError(err, tx.writeRuns(x.h, x.g))
		}
		x.g.runs, x.g.changedRuns = nil, nil
	}
	s.resetRuns()
	return err
}

// resetRuns forgets which groups have runs in memory.
func (s *State) resetRuns() {
	clear(s.runHolders)
	s.runHolders, s.runMemory = s.runHolders[:0], 0
}
