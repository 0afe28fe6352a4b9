package inspect

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// groupCheck collects the keys of one group. They may come before the record of the group.
type groupCheck struct {
	group   *store.Group                       // nil before its record
	members map[uint64]*store.Consumer         // by number
	names   map[string]uint64                  // number by name
	runs    map[streamid.ID]store.PendingEntry // by their starts
	pending map[streamid.ID]store.PendingEntry // all entries of the runs
	last    streamid.ID                        // the last of them
	owned   map[streamid.ID]uint64             // the owner of each run, from the index of owners
	due     map[streamid.ID]uint64             // the place of each run, from the order of claims
	owns    map[uint64]map[streamid.ID]bool    // the entries of each owner
	order   orderCheck
}

// add takes one key of the group: its kind, the rest after the group's number, and the
// value.
func (g *groupCheck) add(kind byte, rest, value []byte) (err error) {
	switch kind {
	case store.KindName:
		if len(value) != 8 {
			return fmt.Errorf("stream: %d bytes as the number of a consumer", len(value))
		}
		g.names[string(rest)] = binary.BigEndian.Uint64(value)
	case store.KindConsumer:
		var m *store.Consumer
		if m, err = store.DecodeConsumer(value); err == nil {
			g.members[binary.BigEndian.Uint64(rest)] = m
		}
	case store.KindPending:
		err = g.addRun(store.IDOfKey(rest), value)
	case store.KindOwned:
		start := store.IDOfKey(rest)
		if _, twice := g.owned[start]; twice {
			return fmt.Errorf("stream: the run has two owners")
		}
		g.owned[start] = binary.BigEndian.Uint64(rest)
	case store.KindDue:
		start := store.IDOfKey(rest)
		if _, twice := g.due[start]; twice {
			return fmt.Errorf("stream: the run has two places in the order of claims")
		}
		g.due[start] = store.DueOfKey(rest)
	}
	return err
}

// addRun takes the run that starts at start. All runs before have been added.
func (g *groupCheck) addRun(start streamid.ID, value []byte) error {
	var r store.Run
	if err := r.Decode(start, value); err != nil {
		return err
	}
	if len(g.pending) > 0 && !g.last.Less(start) {
		return fmt.Errorf("stream: the run before has an entry at %v", g.last)
	}
	g.runs[start] = r.PendingEntry
	for _, id := range r.IDs {
		g.pending[id] = r.PendingEntry
		g.last = id
	}
	if g.owns[r.CID] == nil {
		g.owns[r.CID] = make(map[streamid.ID]bool)
	}
	for _, id := range r.IDs {
		g.owns[r.CID][id] = true
	}
	return nil
}

// finish verifies the group once all records of the value are added.
func (g *groupCheck) finish() error {
	gr := g.group
	err := keyspace.Findings{}
	all := gr.Pending + gr.LeftoverCount()
	err.Count("pending entries", all, uint64(len(g.pending)))
	err.Count("places in the order of claims", uint64(len(g.runs)), uint64(len(g.due)))
	g.checkLeftovers(&err)
	err.Count("consumers", gr.Consumers, uint64(len(g.members)))
	err.Count("names of consumers", gr.Consumers, uint64(len(g.names)))
	err.That(gr.Loose < keyspace.MaxLoose, "%d deletions since the bounds were exact", gr.Loose)
	for id, p := range g.pending {
		err.That(!id.Less(gr.MinPending) && !gr.MaxPending.Less(id), "%v is outside %v…%v", id, gr.MinPending, gr.MaxPending)
		err.That(p.CID != 0 || p.Time < gr.Released, "%v was released as number %d of %d", id, p.Time, gr.Released)
	}
	g.checkRuns(&err)
	g.checkOrder(&err)
	g.checkLimits(&err)
	for cid := range g.owns {
		_, left := gr.FindLeftover(cid)
		err.That(left || cid == 0 || g.members[cid] != nil, "consumer %d owns entries and does not exist", cid)
	}
	for cid, m := range g.members {
		err.That(m.CID == cid && g.names[string(m.Name)] == cid, "consumer %d is %d, or its name's %d", cid, m.CID, g.names[string(m.Name)])
		err.That(cid > 0 && cid < gr.NextCID, "consumer number %d is not below the next, %d", cid, gr.NextCID)
		err.Count("entries of a consumer", m.Pending, uint64(len(g.owns[cid])))
		err.That(m.Loose < keyspace.MaxLoose, "%[2]d deletions since the bound of consumer %[1]d was exact", cid, m.Loose)
		for id := range g.owns[cid] {
			err.That(!id.Less(m.MinOwned), "%v of consumer %d is below %v", id, cid, m.MinOwned)
		}
	}
	if err.First != nil {
		return fmt.Errorf("group %q: %w", gr.Name, err.First)
	}
	return nil
}

// checkLeftovers verifies the entries that deleted consumers have left.
func (g *groupCheck) checkLeftovers(err *keyspace.Findings) {
	for _, l := range g.group.Leftovers {
		err.That(g.members[l.CID] == nil, "consumer %d has leftovers and exists", l.CID)
		err.That(l.Count > 0, "consumer %d has no leftovers", l.CID)
		err.Count("leftovers of a consumer", l.Count, uint64(len(g.owns[l.CID])))
		for id := range g.owns[l.CID] {
			err.That(!id.Less(l.From), "leftover %v of consumer %d is below %v", id, l.CID, l.From)
		}
	}
}

// checkRuns verifies the bounds of the runs and their keys in both indexes.
func (g *groupCheck) checkRuns(err *keyspace.Findings) {
	for start, p := range g.runs {
		due, ok := g.due[start]
		err.That(!start.Less(g.group.MinPending), "run %v starts before %v", start, g.group.MinPending)
		err.That(ok && due == p.Due(), "run %v has place %#x in the order of claims, not %#x", start, due, p.Due())
		err.That(!g.group.ClaimedBefore(due, start), "run %v has place %#x, below %#x of %v", start, due, g.group.MinDue, g.group.MinDueID)
		g.checkTurn(err, start, p)
		err.That(g.owned[start] == p.CID, "run %v belongs to consumer %d, not %d", start, p.CID, g.owned[start])
		if m := g.members[p.CID]; m != nil {
			err.That(!start.Less(m.MinOwned), "run %v of consumer %d starts before %v", start, p.CID, m.MinOwned)
		}
	}
	for start := range g.owned {
		_, ok := g.runs[start]
		err.That(ok, "run %v has an owner and does not exist", start)
	}
}

// checkTurn verifies the turn of the run at start.
func (g *groupCheck) checkTurn(err *keyspace.Findings, start streamid.ID, p store.PendingEntry) {
	retry := g.group.Retry
	if retry == nil {
		err.That(p.Turn == protocol.Turn{} || g.group.Hides(p), "run %v has a turn, and the group no policy", start)
		return
	}
	at := store.ClaimPlace{Due: p.Due(), ID: start}
	err.That(p.State != protocol.TurnRetry || !at.Less(retry.From), "run %v has the turn %d, before the first", start, p.At)
	err.That(!p.Final() || !at.Less(retry.FinalFrom), "run %v has the final turn %d, before the first", start, p.At)
	if !retry.Walking && !g.group.Hides(p) {
		err.That(retry.Renew(p) == p.Turn, "run %v has the turn %+v, not %+v", start, p.Turn, retry.Renew(p))
	}
}

// checkLimits verifies the limits of a group and their usage.
func (g *groupCheck) checkLimits(err *keyspace.Findings) {
	p := g.group.Retry
	if p == nil {
		return
	}
	var ownerless uint64
	for _, e := range g.pending {
		if e.CID == 0 && p.Limits.MaxPending != 0 {
			ownerless++
		}
	}
	err.That(p.Limits.Valid() && (!g.group.Fair() || g.group.Ordered()), "the limits %+v do not fit the group", p.Limits)
	err.That(p.Usage.Ownerless <= ownerless, "it counts %d entries without an owner, and has %d", p.Usage.Ownerless, ownerless)
	err.That(p.Limits.Rate != 0 || len(p.Usage.Window) == 0, "it counts deliveries without RATE")
}
