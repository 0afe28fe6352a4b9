package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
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

// refusedClaims are the claims that one limit has refused since the last one that succeeded.
//
//	+-------------------------------------------+----------+
//	| firstMS, lastMS, gapMS, untilMS: uvarints | keeps u8 |
//	+-------------------------------------------+----------+
type refusedClaims struct {
	firstMS, lastMS int64
	gapMS           int64 // the longest time between two
	untilMS         int64 // the group wants a unit for the next one until then
	keeps           bool  // it does so although new entries wait for that unit
}

func (c refusedClaims) append(b []byte) []byte {
	return wire.AppendBool(keyspace.AppendUvarints(b, uint64(c.firstMS), uint64(c.lastMS), uint64(c.gapMS), uint64(c.untilMS)), c.keeps)
}

func readRefusedClaims(r *keyspace.Reader) refusedClaims {
	return refusedClaims{int64(r.Uvarint()), int64(r.Uvarint()), int64(r.Uvarint()), int64(r.Uvarint()), r.Bool()}
}

// add notes a refusal. A unit is kept once the refusals have lasted for so many rounds.
func (c *refusedClaims) add(nowMS, rounds int64) {
	if c.lastMS == 0 || nowMS-c.lastMS > claimWantedMS {
		*c = refusedClaims{firstMS: nowMS, lastMS: nowMS}
	}
	c.gapMS, c.lastMS, c.untilMS = max(c.gapMS, nowMS-c.lastMS), nowMS, nowMS+claimWantedMS
	if c.keeps = c.gapMS > 0 && (nowMS-c.firstMS)/c.gapMS+1 >= rounds; c.keeps {
		c.untilMS = nowMS + min(2*c.gapMS+claimSlackMS, claimWantedMS)
	}
}

// roundsBeforeKeeping returns the rounds of refusedClaims.add for a limit in h. They differ among partitions, so that these
// seldom keep their units at the same time.
func roundsBeforeKeeping(h *Head, limit uint64) int64 {
	partitions, index := uint64(1), 0
	if h.isPartition() && !h.isOrigin() {
		partitions, index = uint64(h.part.count), h.part.index
	}
	if limit >= keptShare*partitions {
		return 1
	}
	return int64((keptShare*partitions+limit-1)/limit) + int64(index)
}

// barsClaim reports whether a limit forbids the claim of an entry for now. owned says that a consumer has it. JUSTID delivers
// nothing, so heartbeats go on.
func (tx *Tx) barsClaim(h *Head, g *group, a *claimArgs, owned bool) (bool, error) {
	bars := [limitKinds]bool{ofMaxPending: !owned && !a.restores() && tx.lacksPlace(h, g), ofRate: !a.justID && tx.rateLeft(h, g) <= 0}
	if bars[ofMaxPending] || bars[ofRate] {
		return true, tx.noteRefusedClaim(h, g, bars, false)
	}
	tx.forgetRefusedClaim(h, g, [limitKinds]bool{ofMaxPending: !owned, ofRate: !a.justID})
	return false, nil
}

// noteRefusedClaim notes which limits have refused a claim. ofReader says that it is a read with CLAIM, which takes the unit at once.
func (tx *Tx) noteRefusedClaim(h *Head, g *group, refused [limitKinds]bool, ofReader bool) (err error) {
	refused[ofRate] = refused[ofRate] && tx.Level >= level.PlacesAreJobs
	for k := range limitKinds {
		if !refused[k] {
			continue
		}
		c := &g.retry.usage.allowances.refused[k]
		if c.add(tx.NowMS, roundsBeforeKeeping(h, g.limits().of(k))); ofReader {
			c.keeps, c.untilMS = true, tx.NowMS+ledgerTurnMS+claimSlackMS
		}
		if tx.changedGroup(h, g); c.keeps {
			err = keyspace.FirstError(err, tx.wakeGroups(h, c.untilMS))
		}
	}
	return err
}

// forgetRefusedClaim follows a claim that has got a unit of some limits.
func (tx *Tx) forgetRefusedClaim(h *Head, g *group, got [limitKinds]bool) {
	for k := range limitKinds {
		if got[k] && g.retry != nil && g.retry.usage.allowances.refused[k] != (refusedClaims{}) {
			g.retry.usage.allowances.refused[k] = refusedClaims{}
			tx.changedGroup(h, g)
			tx.TouchKey(&h.Key)
		}
	}
}

// tendRefusedClaim frees the units of a claim that was not repeated in time. Until then it returns that time.
func (tx *Tx) tendRefusedClaim(h *Head, g *group) (nextMS int64) {
	for k := range limitKinds {
		switch c := &g.retry.usage.allowances.refused[k]; {
		case !c.keeps:
		case tx.NowMS < c.untilMS:
			nextMS = keyspace.Earliest(nextMS, c.untilMS)
		default:
			c.keeps = false
			tx.changedGroup(h, g)
			tx.TouchKey(&h.Key)
		}
	}
	return nextMS
}

// claimWaitsFor reports whether a claim waits for a unit of one limit, and claimWaits whether it waits for any.
func (tx *Tx) claimWaitsFor(g *group, k limitKind) bool {
	return g.pending > 0 && tx.NowMS < g.retry.usage.allowances.refused[k].untilMS
}

func (tx *Tx) claimWaits(g *group) bool {
	return tx.claimWaitsFor(g, ofMaxPending) || tx.claimWaitsFor(g, ofRate)
}

// keepsFor reports whether g keeps a unit of a limit for a claim.
func (tx *Tx) keepsFor(g *group, k limitKind) bool {
	return g.retry.usage.allowances.refused[k].keeps && tx.claimWaitsFor(g, k)
}

// roomForNew is pendingLeft for the entries that were never delivered. Without a retry policy, only a claim delivers an entry that
// was given back, or that of a dead worker. So a place or a token may stay free for it.
func (tx *Tx) roomForNew(h *Head, g *group) int64 {
	room := tx.pendingLeft(h, g)
	if g.limits().maxPending != 0 && !g.retry.on() && g.retry.usage.ownerless > 0 && tx.keepsFor(g, ofMaxPending) {
		room--
	}
	if tx.keptTokens(g) > 0 {
		room = min(room, tx.rateLeft(h, g)-1)
	}
	return room
}

// keptTokens returns how many deliveries of its RATE g keeps for a claim.
func (tx *Tx) keptTokens(g *group) int64 {
	if g.limits().rate != 0 && !g.retry.on() && tx.keepsFor(g, ofRate) {
		return 1
	}
	return 0
}
