package inspect

import "millrace/internal/keyspace"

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

// checkSpared verifies the number of spared entries, and the bounds of the pending ones.
func (c *valueCheck) checkSpared(err *keyspace.Findings) {
	h, s := c.head, &c.head.Spared
	if s.None() {
		return
	}
	count := uint64(0)
	for _, n := range c.cold.chunks {
		if s.Has(n.Last) {
			count += n.Live
		}
	}
	for e := range c.stored.live(h) {
		if !s.Has(e.ID) {
			break
		}
		count++
	}
	err.Count("spared entries", s.Count, count)
	for _, g := range c.groups {
		if g.group == nil || h.Length == 0 {
			continue
		}
		bound := s.HeldFrom
		if g.group.Retry.On() {
			bound = s.RetryFrom
		}
		for id, p := range g.pending {
			isOverlooked := !id.Less(h.UnsparedFrom()) && id.Less(bound) && !g.group.Hides(p)
			err.That(!isOverlooked, "%v is pending, and trims look only from %v on", id, bound)
		}
	}
}
