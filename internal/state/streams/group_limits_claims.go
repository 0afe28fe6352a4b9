package streams

// A claim does not block, so a limit that refuses it must remember it. Otherwise blocked readers would take each place as soon as it
// is free, and a partition would never ask for the unit that the claim lacks.

// claimWantedMS is how long a refused claim counts as a waiting entry, so that its repetition succeeds.
const claimWantedMS = 120_000

// barsClaim reports whether a limit forbids the claim of an entry for now. owned says that a consumer has it. JUSTID delivers
// nothing, so heartbeats go on.
func (tx *Tx) barsClaim(h *Head, g *group, a *claimArgs, owned bool) (bool, error) {
	bars := [limitKinds]bool{ofMaxPending: !owned && !a.restores() && tx.lacksPlace(h, g), ofRate: !a.justID && tx.rateLeft(h, g) <= 0}
	if bars[ofMaxPending] || bars[ofRate] {
		return true, tx.noteRefusedClaim(h, g, bars)
	}
	if !a.justID || !owned {
		tx.forgetRefusedClaim(h, g)
	}
	return false, nil
}

// noteRefusedClaim notes which limits have refused a claim. A limit that has refused an earlier one keeps its unit too.
func (tx *Tx) noteRefusedClaim(h *Head, g *group, refused [limitKinds]bool) error {
	if refused[ofRate] && tx.hasAllowances(h, g) {
		g.retry.usage.allowances.claimedMS[ofRate] = tx.NowMS
		tx.changedGroup(h, g)
	}
	if !refused[ofMaxPending] {
		return nil
	}
	g.retry.usage.allowances.claimedMS[ofMaxPending] = tx.NowMS
	tx.changedGroup(h, g)
	return tx.wakeGroups(h, tx.NowMS+claimWantedMS)
}

// forgetRefusedClaim frees the units that g keeps for a claim.
func (tx *Tx) forgetRefusedClaim(h *Head, g *group) {
	if g.retry == nil || g.retry.usage.allowances.claimedMS == [limitKinds]int64{} {
		return
	}
	g.retry.usage.allowances.claimedMS = [limitKinds]int64{}
	tx.changedGroup(h, g)
	tx.TouchKey(&h.Key)
}

// tendRefusedClaim frees the place of a claim that was not repeated in time. Until then it returns that time.
func (tx *Tx) tendRefusedClaim(h *Head, g *group) (nextMS int64) {
	sinceMS := &g.retry.usage.allowances.claimedMS[ofMaxPending]
	switch {
	case *sinceMS == 0:
	case tx.NowMS < *sinceMS+claimWantedMS:
		return *sinceMS + claimWantedMS
	default:
		*sinceMS = 0
		tx.changedGroup(h, g)
		tx.TouchKey(&h.Key)
	}
	return 0
}

// claimWaitsFor reports whether a claim waits for a unit of one limit, and claimWaits whether it waits for any.
func (tx *Tx) claimWaitsFor(g *group, k limitKind) bool {
	sinceMS := g.retry.usage.allowances.claimedMS[k]
	return sinceMS != 0 && g.pending > 0 && tx.NowMS < sinceMS+claimWantedMS
}

func (tx *Tx) claimWaits(g *group) bool {
	return tx.claimWaitsFor(g, ofMaxPending) || tx.claimWaitsFor(g, ofRate)
}

// roomForNew is pendingLeft for the entries that were never delivered. Without a retry policy, only a claim delivers an entry that
// was given back, so one place stays free while a claim waits.
func (tx *Tx) roomForNew(h *Head, g *group) int64 {
	room := tx.pendingLeft(h, g)
	if g.limits().maxPending != 0 && !g.retry.on() && g.retry.usage.ownerless > 0 && tx.claimWaitsFor(g, ofMaxPending) {
		room--
	}
	return room
}
