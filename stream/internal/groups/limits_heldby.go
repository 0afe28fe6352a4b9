package groups

import (
	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// ShowsHeldBy reports whether XINFO and the census name what keeps entries from the consumers of g.
func ShowsHeldBy(tx *store.Tx, g *store.Group) bool {
	return !g.Limits().None() || g.Ordered() && tx.Level >= level.HeldByNamesAll
}

// ShownHeldBy returns the limit that keeps waiting entries from the consumers of g, as a reply names it, or "". A partition that has
// an unused allowance for its waiting entries answers [protocol.HeldByNothing]. The other partitions then lack their units only
// because nobody reads.
func ShownHeldBy(tx *store.Tx, h *store.Head, g *store.Group) (string, error) {
	held, err := heldBy(tx, h, g)
	if held == "" && tx.HasAllowances(h, g) && !g.Withholds() && allowedDeliveries(tx, h, g, 0, CountFresh(g, h)) > 0 {
		held = protocol.HeldByNothing
	}
	return held, err
}

// heldBy returns the limit that keeps waiting entries from the consumers of g, as XINFO names it, or "".
func heldBy(tx *store.Tx, h *store.Head, g *store.Group) (string, error) {
	unread := h.Length > 0 && g.Delivered.Less(h.LastEntry)
	waiting := unread || g.Parked() > 0
	rateSpent, placesSpent := rateLeft(tx, h, g) <= keptTokens(tx, g), roomForNew(tx, h, g) <= 0
	if tx.HasAllowances(h, g) { // otherwise the partition only has to ask
		rateSpent, placesSpent = rateSpent && wantsInVain(tx, g, protocol.OfRate), placesSpent && wantsInVain(tx, g, protocol.OfMaxPending)
	}
	namesAll := tx.Level >= level.HeldByNamesAll
	hasKeys := g.Fair() || g.Ordered() && namesAll
	keysBusy := waiting && hasKeys && !unread && g.Order.Ready == 0
	if keysBusy && tx.HasAllowances(h, g) && tx.Level >= level.BusyKeysNeedNoAllowance {
		// The partition has used up its allowances, but it has no use for more, and the group may have plenty.
		retries, err := CountDueRetries(tx, h, g)
		if err != nil {
			return "", err
		}
		rateSpent = rateSpent && retries > 0
		placesSpent = placesSpent && retries > 0
	}
	switch {
	case g.Paused() && waiting && namesAll:
		return "paused", nil
	case g.Withholds():
	case unread && g.Order.Stopped():
		return "parked", nil
	case waiting && rateSpent:
		return "rate", nil
	case waiting && placesSpent:
		return "max-pending", nil
	case keysBusy:
		return "key-pending", nil
	case rateSpent || placesSpent && tx.Level >= level.PlacesAreJobs:
		switch retries, err := CountDueRetries(tx, h, g); {
		case retries == 0:
			return "", err
		case rateSpent:
			return "rate", err
		default:
			return "max-pending", err
		}
	}
	return "", nil
}

// withLimits adds the limits of g to its policy in a reply, if it has any or is ordered.
func withLimits(tx *store.Tx, h *store.Head, g *store.Group, policy resp.Value) (resp.Value, error) {
	l := g.Limits()
	if !ShowsHeldBy(tx, g) {
		return policy, nil
	}
	held, err := ShownHeldBy(tx, h, g)
	policy.Elems = append(policy.Elems,
		resp.BulkString("max-pending"), protocol.NumberOrNull(l.MaxPending),
		resp.BulkString("rate"), protocol.TextOrNull(l.RateText()),
		resp.BulkString("key-pending"), protocol.NumberOrNull(l.ShownKeyPending()),
		resp.BulkString("held-by"), protocol.TextOrNull(held))
	return policy, err
}
