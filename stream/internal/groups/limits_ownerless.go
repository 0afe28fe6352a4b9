package groups

import (
	"encoding/binary"
	"errors"
	"math"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// MAX-PENDING counts only the pending entries that are with consumers. So a group with that limit keeps the number of the others, which
// it has to count when the limit is set.

const (
	// CountIsExact is the store.LimitUsage.RecountMS of a group that need not count these entries again.
	CountIsExact = math.MaxInt64
	// recountPauseMS is the pause after a count that has met too many consumers with entries.
	recountPauseMS = 5000
)

// countOwnerless returns how many pending entries of g are with no consumer. If it has too many consumers to ask, the answer is
// zero. MAX-PENDING then counts these entries too, until they have left the group, or until recountOwnerless.
func countOwnerless(tx *store.Tx, h *store.Head, g *store.Group) (uint64, error) {
	if g.Pending == 0 || g.Released == 0 || g.Consumers > maxCountedConsumers {
		return 0, nil
	}
	members, err := tx.ListConsumers(h, g, &store.ReplySize{Left: keyspace.MaxReplyMemory})
	if errors.Is(err, keyspace.ErrReplySize) {
		return 0, nil
	}
	n := g.Pending
	for _, c := range members {
		n -= c.Pending
	}
	return n, err
}

// mustRecount reports whether g may lack a place only because countOwnerless has given up. Then no retry could ever free one.
func mustRecount(tx *store.Tx, h *store.Head, g *store.Group) bool {
	return lacksPlace(tx, h, g) && g.Released > 0 && g.Retry.Usage.RecountMS <= tx.NowMS
}

// recountOwnerless is countOwnerless for a group that has collected the names of many workers. It asks only those that have entries.
func recountOwnerless(tx *store.Tx, h *store.Head, g *store.Group) error {
	u := &g.Retry.Usage
	u.RecountMS = tx.NowMS + recountPauseMS
	tx.ChangedGroup(h, g)
	n, next := g.Pending, uint64(1)
	end := store.AppendOwnedKey(nil, h.Prefix, g.GID, g.NextCID, streamid.ID{})
	for range maxCountedConsumers + 1 {
		cid := uint64(0)
		err := tx.ScanRuns(h, g, store.AppendOwnedKey(nil, h.Prefix, g.GID, next, streamid.ID{}), end, nil, func(key, _ []byte) (bool, error) {
			cid = binary.BigEndian.Uint64(key[len(key)-streamid.Size-8:])
			return false, nil
		})
		if err != nil {
			return err
		}
		if cid == 0 {
			u.Ownerless, u.RecountMS = n, CountIsExact
			return nil
		}
		if next = cid + 1; g.Hides(store.PendingEntry{CID: cid}) {
			continue
		}
		c, err := tx.ConsumerByCID(h, g, cid)
		if err != nil {
			return err
		}
		n -= c.Pending
	}
	return tx.WakeGroups(h, u.RecountMS)
}
