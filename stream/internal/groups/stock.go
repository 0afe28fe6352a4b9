package groups

import (
	"math"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
)

// Blocks reports whether c is a command that can wait for entries.
func Blocks(c *keyspace.Command) bool { return c == &entries.XRead || c == &XReadGroup }

// The first byte of a group's name in Stock says which entries count.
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
	fresh := g.CountFresh(h)
	if g.Waits() && tx.Level >= level.GroupLedger {
		fresh = 0
	}
	return allowed(tx, h, g, retries, fresh), nil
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
