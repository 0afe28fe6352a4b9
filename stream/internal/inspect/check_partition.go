package inspect

import (
	"bytes"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// checkPartitioned verifies a root or a partition against its layout, and that no other stream has one.
func (c *valueCheck) checkPartitioned(err *keyspace.Findings) {
	h, p, l := c.head, c.head.Part, c.layout
	err.That((p == nil) == (l == nil), "only one of its head and its records says that it is partitioned")
	c.checkWaits(err)
	if p == nil || l == nil {
		return
	}
	same := p.Stamp == l.Stamp() && p.Count == l.Len() && bytes.Equal(p.Field, l.Field)
	err.That(same, "its head has%s, and its layout %+v", p.Print(), *l)
	err.That(h.ExpireAtMS == 0, "it is partitioned and has a deadline")
	if p.Root {
		err.That(bytes.Equal(h.Name, l.Name) && h.Number == l.Number, "it is the root of %q with the number %d", l.Name, l.Number)
		err.That(h.Length+h.Sched.Count+h.Pending == 0, "it is a root and has entries")
		return
	}
	if h.IsOrigin() {
		c.checkOrigin(err)
		return
	}
	err.That(!same || bytes.Equal(h.Name, l.NameOf(p.Index)), "its name is not that of partition %d of %q", p.Index, l.Name)
	foreign := func(id streamid.ID) bool { return partition.OfSeq(id.Seq) != p.Index }
	for e := range c.stored.live(h) {
		if foreign(e.ID) || e.ID.Seq >= partition.MaxSeq {
			err.That(false, "an ID is not of partition %d", p.Index)
			break
		}
	}
	err.That(!slices.ContainsFunc(c.sched.Tickets, foreign), "a ticket is not of partition %d", p.Index)
}

// checkOrigin verifies an origin against its layout.
func (c *valueCheck) checkOrigin(err *keyspace.Findings) {
	h, l := c.head, c.layout
	if err.That(l.HasOrigin(), "it is an origin, and its layout has none"); !l.HasOrigin() {
		return
	}
	cuts := h.Part.Family.Cuts
	err.That(bytes.Equal(h.Name, l.OriginName()), "its name is not that of the origin of %q", l.Name)
	err.That(len(cuts) == 1 && cuts[0] == protocol.CutIn(l), "it has the cuts %v, and its layout %v", cuts, protocol.CutIn(l))
	for e := range c.stored.live(h) {
		if id := e.ID; l.OfID(id.MS, id.Seq) != l.Len() {
			err.That(false, "the ID %v is not of the origin", id)
			break
		}
	}
	err.That(h.Sched.Last <= l.Origin.Tickets, "it has tickets above the number %d", l.Origin.Tickets)
}

// checkWaits verifies the waits and debts of the groups against the head.
func (c *valueCheck) checkWaits(err *keyspace.Findings) {
	p, owes := c.head.Part, uint64(0)
	for _, found := range c.groups {
		g := found.group
		if g == nil || g.Wait == (store.GroupWait{}) {
			continue
		}
		fits := c.head.IsPartition() && g.Wait.Owed <= uint64(len(p.Family.Cuts)) && max(g.Wait.Since, g.Wait.OwedSince) <= p.Change
		err.That(fits, "group %q has%s, which does not fit its head", g.Name, g.Wait.Print())
		asParent := g.Wait.Listed <= g.Wait.Owed && (g.Wait.Sent == 0 || g.Wait.Owed > 0)
		asChild := g.Wait.Open && g.Wait.Since != 0 || !g.Wait.Open && g.Wait.Held == ""
		err.That(asParent && asChild && (g.Ordered() || g.Wait.HoldState == store.HoldState{}), "group %q has%s, which no HOLD leads to", g.Name, g.Wait.Print())
		relay := &g.Wait.Relay
		relayFits := max(relay.Opened, relay.Sweeping) <= g.Wait.Owed && (relay.Stale() == 0 || g.Wait.Owed > 0) && (relay.Held == 0 || g.Wait.Since != 0)
		err.That(relayFits && (!relay.Released || p != nil && p.Family.Freeing), "group %q has%s, which no KEYS leads to", g.Name, g.Wait.Print())
		owes += min(g.Wait.Owed, 1)
	}
	if p != nil {
		err.Count("groups for which children wait", p.Owes, owes)
	}
}
