package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A claim does not block, so a limit that refuses it must remember it. Otherwise blocked readers would take each place as soon as it
// is free, and a partition would never ask for the unit that the claim lacks.
//
// But a unit that is kept for the next claim is idle until then, and that claim may never come. So a partition first asks only for a
// unit that nobody else wants. It keeps one from new entries only after so many refusals that this costs a tenth of the limit. For
// example, under MAX-PENDING 2, a sweep every 3 s is refused five times, and then a place stays free for the sixth.

const (
	// claimWantedMS is the longest time between two refused claims that belong together.
	claimWantedMS = 120_000
	// claimSlackMS is how much later than expected the next claim may come.
	claimSlackMS = 1000
	// keptShare is the inverse of the part of a limit that may be idle for claims.
	keptShare = 10
)

// addRefusal notes a refusal. A unit is kept once the refusals have lasted for so many rounds.
func addRefusal(c *store.RefusedClaims, nowMS, rounds int64) {
	if c.LastMS == 0 || nowMS-c.LastMS > claimWantedMS {
		*c = store.RefusedClaims{FirstMS: nowMS, LastMS: nowMS}
	}
	c.GapMS, c.LastMS, c.UntilMS = max(c.GapMS, nowMS-c.LastMS), nowMS, nowMS+claimWantedMS
	if c.Keeps = c.GapMS > 0 && (nowMS-c.FirstMS)/c.GapMS+1 >= rounds; c.Keeps {
		c.UntilMS = nowMS + min(2*c.GapMS+claimSlackMS, claimWantedMS)
	}
}

// roundsBeforeKeeping returns the rounds of addRefusal for a limit in h. They differ among partitions, so that these
// seldom keep their units at the same time.
func roundsBeforeKeeping(h *store.Head, limit uint64) int64 {
	partitions, index := uint64(1), 0
	if h.IsPartition() && !h.IsOrigin() {
		partitions, index = uint64(h.Part.Count), h.Part.Index
	}
	if limit >= keptShare*partitions {
		return 1
	}
	return int64((keptShare*partitions+limit-1)/limit) + int64(index)
}

// barsClaim reports whether a limit forbids the claim of an entry for now. owned says that a consumer has it. JUSTID delivers
// nothing, so heartbeats go on.
func barsClaim(tx *store.Tx, h *store.Head, g *store.Group, a *ClaimArgs, owned bool) (bool, error) {
	bars := [protocol.LimitKinds]bool{protocol.OfMaxPending: !owned && !a.restores() && lacksPlace(tx, h, g), protocol.OfRate: !a.JustID && rateLeft(tx, h, g) <= 0}
	if bars[protocol.OfMaxPending] || bars[protocol.OfRate] {
		return true, noteRefusedClaim(tx, h, g, bars, false)
	}
	forgetRefusedClaim(tx, h, g, [protocol.LimitKinds]bool{protocol.OfMaxPending: !owned, protocol.OfRate: !a.JustID})
	return false, nil
}

// noteRefusedClaim notes which limits have refused a claim. ofReader says that it is a read with CLAIM, which takes the unit at once.
func noteRefusedClaim(tx *store.Tx, h *store.Head, g *store.Group, refused [protocol.LimitKinds]bool, ofReader bool) (err error) {
	refused[protocol.OfRate] = refused[protocol.OfRate] && tx.Level >= level.PlacesAreJobs
	for k := range protocol.LimitKinds {
		if !refused[k] {
			continue
		}
		c := &g.Retry.Usage.Allowances.Refused[k]
		if addRefusal(c, tx.NowMS, roundsBeforeKeeping(h, g.Limits().Of(k))); ofReader {
			c.Keeps, c.UntilMS = true, tx.NowMS+LedgerTurnMS+claimSlackMS
		}
		if tx.ChangedGroup(h, g); c.Keeps {
			err = keyspace.FirstError(err, tx.WakeGroups(h, c.UntilMS))
		}
	}
	return err
}

// forgetRefusedClaim follows a claim that has got a unit of some limits.
func forgetRefusedClaim(tx *store.Tx, h *store.Head, g *store.Group, got [protocol.LimitKinds]bool) {
	for k := range protocol.LimitKinds {
		if got[k] && g.Retry != nil && g.Retry.Usage.Allowances.Refused[k] != (store.RefusedClaims{}) {
			g.Retry.Usage.Allowances.Refused[k] = store.RefusedClaims{}
			tx.ChangedGroup(h, g)
			tx.TouchKey(&h.Key)
		}
	}
}

// tendRefusedClaim frees the units of a claim that was not repeated in time. Until then it returns that time.
func tendRefusedClaim(tx *store.Tx, h *store.Head, g *store.Group) (nextMS int64) {
	for k := range protocol.LimitKinds {
		switch c := &g.Retry.Usage.Allowances.Refused[k]; {
		case !c.Keeps:
		case tx.NowMS < c.UntilMS:
			nextMS = keyspace.Earliest(nextMS, c.UntilMS)
		default:
			c.Keeps = false
			tx.ChangedGroup(h, g)
			tx.TouchKey(&h.Key)
		}
	}
	return nextMS
}

// ClaimWaits reports whether a refused claim of g waits for a unit of any limit.
func ClaimWaits(tx *store.Tx, g *store.Group) bool {
	return tx.ClaimWaitsFor(g, protocol.OfMaxPending) || tx.ClaimWaitsFor(g, protocol.OfRate)
}

// roomForNew is pendingLeft for the entries that were never delivered. Without a retry policy, only a claim delivers an entry that
// was given back, or that of a dead worker. So a place or a token may stay free for it.
func roomForNew(tx *store.Tx, h *store.Head, g *store.Group) int64 {
	room := pendingLeft(tx, h, g)
	if g.Limits().MaxPending != 0 && !g.Retry.On() && g.Retry.Usage.Ownerless > 0 && tx.KeepsFor(g, protocol.OfMaxPending) {
		room--
	}
	if keptTokens(tx, g) > 0 {
		room = min(room, rateLeft(tx, h, g)-1)
	}
	return room
}

// keptTokens returns how many deliveries of its RATE g keeps for a claim.
func keptTokens(tx *store.Tx, g *store.Group) int64 {
	if g.Limits().Rate != 0 && !g.Retry.On() && tx.KeepsFor(g, protocol.OfRate) {
		return 1
	}
	return 0
}

// claimLacksAllowance reports whether a read with CLAIM could take an entry but for the allowances of its partition, and has yet to say so.
func claimLacksAllowance(tx *store.Tx, r *StreamRead, a *command.Read) (bool, error) {
	claims := a.Claims && tx.HasAllowances(r.H, r.G) && !r.G.Retry.On() && !r.G.Paused()
	if !claims || tx.KeepsFor(r.G, protocol.OfMaxPending) || tx.KeepsFor(r.G, protocol.OfRate) || rateLeft(tx, r.H, r.G) > 0 && !lacksPlace(tx, r.H, r.G) {
		return false, nil
	}
	return canClaim(tx, &StreamRead{H: r.H, G: r.G}, store.ClaimableBelow(tx.NowMS, a.MinIdleMS))
}
