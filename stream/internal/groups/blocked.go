package groups

import (
	"math"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The shard keeps the reads that wait with BLOCK. When a stream was touched, it asks whether a read is worth another run, and how many
// entries there are for the waiting reads. Both answers must follow the rules of deliver, or a reader would spin or oversleep.

// Blocks reports whether c is a command that can wait for entries.
func Blocks(c *keyspace.Command) bool { return c == &entries.XRead || c == &XReadGroup }

// ReadyXReadGroup reports whether a blocked XREADGROUP would answer entries or an error.
func ReadyXReadGroup(tx *store.Tx, a *command.Read) (bool, error) {
	reads, refusal, err := PrepareReads(tx, a)
	if refusal != nil || err != nil {
		return true, err
	}
	iso, err := isolationOf(tx, a, reads)
	if err != nil || iso.Refuses || iso.BeginsWatch(a) {
		return true, err
	}
	for i := range reads {
		r := &reads[i]
		if asks, err := readAsks(tx, r, a); asks || err != nil {
			return asks, err
		}
		switch r.Owned = lacksPlace(tx, r.H, r.G); {
		case !r.Fresh:
			return true, nil
		case iso.Withholds, withholdsAll(tx, r.H, r.G), rateLeft(tx, r.H, r.G) <= 0:
			continue
		case hasFresh(tx, r) && (!r.G.Waits() || tx.Level < level.GroupLedger):
			return true, nil
		case r.G.Retry.On():
			if a.NoAck || r.Owned {
				continue
			}
			if fits, err := retryFits(tx, r, a, iso); fits || err != nil {
				return fits, err
			}
			continue
		case !a.Claims:
			continue
		}
		ok, err := canClaim(tx, r, store.ClaimableBelow(tx.NowMS, a.MinIdleMS))
		if ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}

// readAsks reports whether a read would make its partition ask for another allowance, or its group count its places again.
func readAsks(tx *store.Tx, r *StreamRead, a *command.Read) (bool, error) {
	if mustRecount(tx, r.H, r.G) {
		return true, nil
	}
	if _, must, err := MustAskLedger(tx, r.H, r.G); must || err != nil {
		return must, err
	}
	return claimLacksAllowance(tx, r, a)
}

// canClaim reports whether a pending entry that still exists in the stream lies below a place in the order of
// claims. The answer is also true after many entries that do not exist: then the call itself has to run,
// because it notes that they can be skipped. In an ordered group one is enough, because the call frees its key. It is true at an absent
// cold block too, because the call has the block loaded.
func canClaim(tx *store.Tx, r *StreamRead, below uint64) (ok bool, err error) {
	skips := protocol.MaxClaimSkips
	_, err = eachClaimable(tx, r, below, &skips, func(streamid.ID, []byte, store.PendingEntry) (bool, error) {
		ok = true
		return false, nil
	})
	if tx.Forgive(err) {
		return true, nil
	}
	return ok || skips == 0, err
}

// The first byte of a group's name in [Stock] says which entries count.
const (
	StockAll = "*"
	StockNew = ">" // only those that were never delivered, because the calls have the option NOACK
	// StockStamp and the two uvarints of a stamp come before that byte if the calls are in an envelope.
	StockStamp = "@"
)

// Stock returns how many entries of the stream at key wait for a group, as far as its limits allow. If the number is not known, it
// returns the length of the stream. Without the stream or the group, or with a stale stamp, each waiting call is to be
// answered with an error, so Stock returns the greatest number.
func Stock(tx *store.Tx, key []byte, group string) (int, error) {
	h, err := tx.LoadHead(key)
	group, ok := checkStock(h, group)
	if err != nil || h == nil || !ok {
		return math.MaxInt32, err
	}
	h, g, refusal, err := tx.StreamGroup(key, []byte(group[1:]))
	switch {
	case err != nil:
		return 0, err
	case refusal != nil || g == nil:
		return math.MaxInt32, nil
	}
	if _, must, err := MustAskLedger(tx, h, g); must || err != nil || mustRecount(tx, h, g) { // one read is enough for that
		return 1, err
	}
	if withholdsAll(tx, h, g) {
		return 0, nil
	}
	retries := 0
	if group[:1] == StockAll {
		if retries, err = CountDueRetries(tx, h, g); err != nil {
			return 0, err
		}
	}
	fresh := CountFresh(g, h)
	if g.Waits() && tx.Level >= level.GroupLedger {
		fresh = 0
	}
	return allowedDeliveries(tx, h, g, retries, fresh), nil
}

// checkStock takes the stamp off a group's name in Stock. ok is false if the calls that wait would be refused for the stream h.
func checkStock(h *store.Head, group string) (rest string, ok bool) {
	if group[:1] != StockStamp {
		return group, h == nil || h.Part == nil || h.IsPartition() && h.Part.Phase != store.PhaseClosed
	}
	r := keyspace.NewReader([]byte(group[1:]))
	stamp := partition.Stamp{Number: r.Uvarint(), Version: r.Uvarint()}
	return group[len(group)-len(r.Rest):], h.IsPartition() && h.Part.Fits(stamp) && (h.Part.Phase != store.PhaseClosed || h.EmptyOrigin())
}
