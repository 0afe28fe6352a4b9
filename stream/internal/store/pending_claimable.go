package store

import (
	"fmt"

	"millrace/stream/streamid"
)

// ClaimPlace is a place in the order of claims.
type ClaimPlace struct {
	Due uint64      // PendingEntry.Due
	ID  streamid.ID // because entries that were delivered together have the same due
}

func (a ClaimPlace) Less(b ClaimPlace) bool {
	return a.Due < b.Due || a.Due == b.Due && a.ID.Less(b.ID)
}

// PrintClaimFrom shows g.claimFrom in words; nothing if no call has skipped an entry.
func (g *Group) PrintClaimFrom() string {
	if g.ClaimFrom.Due == 0 {
		return ""
	}
	return fmt.Sprintf(" claimFrom=%#x,%v", g.ClaimFrom.Due, g.ClaimFrom.ID)
}
