package keyed

import (
	"fmt"
	"slices"

	"millrace/test/chaos/check"
)

// Transaction is an EXEC over several shards.
type Transaction struct {
	Writes []*Write
	// Acks are the entries that the transaction acknowledges; its first write is their receipt. Their stream has only
	// one group, whose workers acknowledge in no other way until it is drained.
	Acks []*Write
}

// Begin records that t is about to be sent. Its outcome is that of its writes.
func (m *Model) Begin(t *Transaction) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.transactions = append(m.transactions, t)
}

// View is all data of a cluster without clients: the one of the run, or one that was restored from a backup.
//
// A transaction with an unknown outcome can still arrive in the cluster of the run. So a view is taken in these steps:
//
//  1. [View.Read] gets all entries.
//  2. The caller waits until no intent is open. Now each transaction of which the view has a part is complete.
//  3. [View.Outstanding] gets all that the groups still deliver.
//  4. Read gets the entries that have come since, for as long as [View.Torn] reports a transaction.
type View struct {
	m        *Model
	name     string
	streams  map[*Stream]*contents
	receipts map[*Write][]*Write // by acknowledged entry
	drained  map[*Write]bool     // entries that were outstanding
}

// contents are the entries of a stream in a view.
type contents struct {
	last   check.ID
	writes []*Write // by rising ID
	has    set
}

// NewView returns an empty view. All clients of the model have stopped.
func (m *Model) NewView(name string) *View {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := &View{m: m, name: name, streams: map[*Stream]*contents{}, receipts: map[*Write][]*Write{}, drained: map[*Write]bool{}}
	for _, s := range m.streams {
		v.streams[s] = &contents{}
	}
	for _, t := range m.transactions {
		for _, w := range t.Acks {
			v.receipts[w] = append(v.receipts[w], t.Writes[0])
		}
	}
	return v
}

func (v *View) has(w *Write) bool { return v.streams[w.Stream].has.has(w) }

// Last returns the ID of the last entry of s in the view.
func (v *View) Last(s *Stream) check.ID {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	return v.streams[s].last
}

// Read adds the entries of s that follow Last. It does not compare their IDs with those of the model, because a restored
// cluster gives new IDs to the parts that it finishes.
func (v *View) Read(s *Stream, entries []Entry) {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	c := v.streams[s]
	for _, e := range entries {
		if !c.last.Less(e.ID) {
			s.violated("K3", "%s: a read returned %v after %v", v.name, e.ID, c.last)
		}
		c.last = e.ID
		switch w := s.writeOf(e); {
		case w == nil:
		case c.has.has(w):
			s.violated("K1", "%s: write %d of key %s exists twice, the second time as %v", v.name, w.number, w.Key, e.ID)
		case w.refused:
			s.violated("K1", "%s: write %d was refused, but exists as %v", v.name, w.number, e.ID)
		default:
			c.has.add(w)
			c.writes = append(c.writes, w)
		}
	}
}

// Outstanding records entries that a group has delivered while it was drained.
func (v *View) Outstanding(g *Group, entries []Entry) {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	for _, e := range entries {
		w := g.Stream.writeOf(e)
		if w == nil {
			continue
		}
		v.drained[w] = true
		if slices.ContainsFunc(v.receipts[w], v.has) {
			g.Stream.violated("T1", "%s: %v is not acknowledged, but the XADD of the same transaction is done", v.name, e.ID)
		}
	}
}

// Torn describes the transactions of which the view has only a part.
func (v *View) Torn() (torn []string) {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	for _, t := range v.m.transactions {
		done, missing := slices.IndexFunc(t.Writes, v.has), slices.IndexFunc(t.Writes, func(w *Write) bool { return !v.has(w) })
		if done >= 0 && missing >= 0 {
			a, b := t.Writes[done], t.Writes[missing]
			torn = append(torn, fmt.Sprintf("%s has write %d, but %s lacks write %d of the same transaction", a.Stream.Name, a.number, b.Stream.Name, b.number))
		}
	}
	for w, receipts := range v.receipts {
		if v.has(w) && !v.drained[w] && !slices.ContainsFunc(receipts, v.has) {
			torn = append(torn, fmt.Sprintf("%v of %s is acknowledged, but the XADD of the same transaction is not done", w.id, w.Stream.Name))
		}
	}
	return torn
}

// checkWhole adds a violation for each torn transaction, and counts those that are present as the sight whole.
func (v *View) checkWhole(whole Sight) {
	for _, text := range v.Torn() {
		v.m.problems.Add("T1", "%s: %s", v.name, text)
	}
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	for _, t := range v.m.transactions {
		if v.has(t.Writes[0]) {
			v.m.tally.Add(whole, 1)
		}
	}
}

// CheckRestored checks the complete view of a backup.
func (v *View) CheckRestored() { v.checkWhole(SawRestored) }

// CheckFinal checks the complete view of the run's cluster. A cursor has read each of its entries, so that their IDs are known.
func (v *View) CheckFinal() {
	v.checkWhole(SawWhole)
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	for w := range v.receipts {
		if !v.drained[w] {
			v.m.tally.Add(SawReceipt, 1)
		}
	}
	for s, c := range v.streams {
		for _, w := range s.acked {
			if !c.has.has(w) {
				s.violated("K1", "%v of key %s was acknowledged, and is lost", w.id, w.Key)
			}
		}
		v.m.tally.Add(SawWrite, len(c.writes))
		for _, cursor := range s.cursors {
			cursor.checkPassed(c.writes)
		}
		for _, g := range s.groups {
			g.checkDrained(c.writes)
		}
		if s.sizes != nil {
			v.m.tally.Add(SawMove, moves(c.writes))
		}
	}
}

// moves counts the writes that are in another partition than the one before them with the same key.
func moves(writes []*Write) (n int) {
	at := map[string]uint64{}
	for _, w := range writes {
		if p, ok := at[w.Key]; ok && p != w.id.Seq%stride {
			n++
		}
		at[w.Key] = w.id.Seq % stride
	}
	return n
}
