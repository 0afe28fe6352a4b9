package groups

import (
	"container/heap"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The two walks of eachIdle alternate after this many runs. In most calls the walk by ID
// finds the answer at once, or the walk in order of claims has few runs to look at.
const (
	idleStrideByID    = 64
	idleStrideByClaim = 16
)

// eachIdle calls f on the pending entries of g, or only on those of c when c is not nil,
// with IDs from a.From to a.To that have been idle for a.MinIdleMS. It calls f in the order
// of the IDs, at most a.Count times.
//
// Neither index alone is fast enough. By ID, a million young entries may come before the
// first idle one. In the order of claims, a million entries may be idle although the call
// wants only the lowest ID. Therefore both indexes are walked in turns, and the walk that
// ends first gives the answer.
func eachIdle(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer, a *protocol.PendingArgs, f func(id streamid.ID, p store.PendingEntry) (bool, error)) error {
	below := store.ClaimableBelow(tx.NowMS, a.MinIdleMS)
	if g.Pending == 0 || a.To.Less(a.From) || a.To.Less(g.MinPending) || g.MaxPending.Less(a.From) || g.Retry == nil && below <= g.MinDue {
		return nil
	}
	if c != nil && (c.Pending == 0 || a.To.Less(c.MinOwned)) {
		return nil
	}
	if err := tx.WriteRuns(h, g); err != nil {
		return err
	}
	w := idleWalk{h: h, g: g, c: c, a: a, nowMS: tx.NowMS, runs: tx.RunCursor(h, g), tx: tx}
	err := keyspace.FirstError(w.walk(tx.KV, below), w.runs.Close())
	for _, e := range w.found {
		if err != nil {
			break
		}
		_, err = f(e.id, e.p)
	}
	if err != nil {
		return fmt.Errorf("idle entries of group %q of %q: %w", g.Name, h.Name, err)
	}
	return nil
}

// idleEntry is a pending entry that eachIdle has found.
type idleEntry struct {
	id streamid.ID
	p  store.PendingEntry
}

// idleWalk is the state of one eachIdle.
type idleWalk struct {
	h     *store.Head
	g     *store.Group
	c     *store.Consumer // nil: entries of any owner
	a     *protocol.PendingArgs
	nowMS int64

	tx    *store.Tx
	runs  *store.RunCursor
	run   store.Run   // the latest
	found []idleEntry // the walk by ID: idle entries so far, in order
	least lowestIdle  // the walk in order of claims: the a.Count lowest IDs so far
}

func (w *idleWalk) walk(kv kv.Reader, below uint64) (err error) {
	lo, hi := store.PendingBounds(w.h, w.g)
	first := store.AppendPendingKey(nil, w.h.Prefix, w.g.GID, w.a.From)
	if w.c != nil {
		lo, hi = store.OwnedBounds(w.h, w.g, w.c)
		first = store.AppendOwnedKey(nil, w.h.Prefix, w.g.GID, w.c.CID, w.a.From)
	}
	byID, err := kv.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, byID.Close()) }()
	byClaim, err := kv.Iter(store.DueBounds(w.h, w.g, below))
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, byClaim.Close()) }()

	idOK := byID.SeekLT(append(first, 0)) || byID.First()
	claimOK := byClaim.First()
	for {
		if err := w.tx.Step(idleStrideByID + idleStrideByClaim); err != nil {
			return err
		}
		for range idleStrideByID {
			if !idOK || int64(len(w.found)) == w.a.Count || w.a.To.Less(store.IDOfKey(byID.Key())) {
				return byID.Error()
			}
			if err := w.visitByID(byID); err != nil {
				return err
			}
			idOK = byID.Next()
		}
		for range idleStrideByClaim {
			if w.g.Retry != nil { // its order of claims is another one
				break
			}
			if !claimOK {
				w.found = w.least
				slices.SortFunc(w.found, func(a, b idleEntry) int { return a.id.Compare(b.id) })
				return byClaim.Error()
			}
			if err := w.visitByClaim(byClaim); err != nil {
				return err
			}
			claimOK = byClaim.Next()
		}
	}
}

// visitByID adds the wanted entries of the run at it to found if they are idle. it walks in the
// order of IDs.
func (w *idleWalk) visitByID(it kv.Iterator) (err error) {
	start, record := store.IDOfKey(it.Key()), it.Value()
	if w.c != nil {
		if record, err = w.runs.Indexed(start); err != nil {
			return err
		}
	}
	if _, err := w.run.Describe(record); err != nil || w.g.Hides(w.run.PendingEntry) || !w.run.Claimable(w.nowMS, w.a.MinIdleMS) {
		return err
	}
	if err := w.run.Decode(start, record); err != nil {
		return err
	}
	for _, id := range w.wanted() {
		if int64(len(w.found)) == w.a.Count {
			break
		}
		w.found = append(w.found, idleEntry{id, w.run.PendingEntry})
	}
	return nil
}

// wanted returns the IDs of the latest run that the call asks for.
func (w *idleWalk) wanted() []streamid.ID {
	from, _ := w.run.Find(w.a.From)
	to, ok := w.run.Find(w.a.To)
	if ok {
		to++
	}
	return w.run.IDs[from:max(from, to)]
}

// visitByClaim adds the wanted entries of the run at it to least, as far as their IDs are among
// the lowest so far. it walks in the order of claims, over idle entries only.
func (w *idleWalk) visitByClaim(it kv.Iterator) error {
	start := store.IDOfKey(it.Key())
	full := int64(len(w.least)) == w.a.Count
	if w.a.To.Less(start) || full && !start.Less(w.least[0].id) {
		return nil
	}
	if w.c != nil && store.DueOfKey(it.Key()) < store.OwnedPlaces {
		return nil // it was released, and has no owner
	}
	record, err := w.runs.Indexed(start)
	if err == nil {
		err = w.run.Decode(start, record)
	}
	if err != nil || w.c != nil && w.run.CID != w.c.CID || w.g.Hides(w.run.PendingEntry) {
		return err
	}
	for _, id := range w.wanted() {
		e := idleEntry{id, w.run.PendingEntry}
		if int64(len(w.least)) < w.a.Count {
			heap.Push(&w.least, e)
			continue
		}
		if !id.Less(w.least[0].id) {
			break
		}
		w.least[0] = e
		heap.Fix(&w.least, 0)
	}
	return nil
}

// lowestIdle is a heap with the greatest ID on top.
type lowestIdle []idleEntry

func (m lowestIdle) Len() int { return len(m) }

func (m lowestIdle) Less(i, j int) bool { return m[j].id.Less(m[i].id) }

func (m lowestIdle) Swap(i, j int) { m[i], m[j] = m[j], m[i] }

// Push implements heap.Interface.
func (m *lowestIdle) Push(x any) { *m = append(*m, x.(idleEntry)) }

// Pop implements heap.Interface.
func (m *lowestIdle) Pop() any {
	last := (*m)[len(*m)-1]
	*m = (*m)[:len(*m)-1]
	return last
}
