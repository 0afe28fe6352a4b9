package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// OwnedPlaces is the highest bit of an owned entry's place in the order of claims, whose ranges pending.go explains. It
// puts all released entries first.
const OwnedPlaces = 1 << 63

// The order of claims has the entries with a turn behind all others, and those to be delivered again first. The place
// is the sum of TurnPlaces, the group of the state, and Turn.At.
const (
	TurnPlaces  = 3 << 62
	FinalPlaces = TurnPlaces | protocol.TurnGroup
	KeptPlaces  = TurnPlaces | 3*protocol.TurnGroup
)

// Due returns the place of p in the order of claims: first the released entries in the
// order of their release, then the owned ones by the time of their last delivery. For
// example, the third released entry is before an entry delivered at 1000 ms.
func (p PendingEntry) Due() uint64 {
	if p.State != protocol.TurnNone {
		return turnDue(p.Turn)
	}
	if p.CID == 0 {
		return p.Time
	}
	return OwnedPlaces | p.Time
}

// turnDue returns the place of an entry with a turn in the order of claims.
func turnDue(t protocol.Turn) uint64 {
	at := min(t.At, protocol.TurnGroup-1)
	switch {
	case t.State == protocol.TurnKept:
		return KeptPlaces | at
	case t.Final():
		return FinalPlaces | at
	}
	return TurnPlaces | at
}

// ClaimableBelow returns the place in the order of claims below which all entries are
// claimable: released, or idle for minIdleMS at nowMS.
func ClaimableBelow(nowMS, minIdleMS int64) uint64 {
	if minIdleMS > nowMS {
		return OwnedPlaces
	}
	return OwnedPlaces | uint64(nowMS-max(minIdleMS, 0)+1)
}

// ClaimPlace is a place in the order of claims.
type ClaimPlace struct {
	Due uint64      // PendingEntry.Due
	ID  streamid.ID // because entries that were delivered together have the same due
}

// Less reports whether a is before b.
func (a ClaimPlace) Less(b ClaimPlace) bool {
	return a.Due < b.Due || a.Due == b.Due && a.ID.Less(b.ID)
}

// MaxPlace returns the later of two places.
func MaxPlace(a, b ClaimPlace) ClaimPlace {
	if a.Less(b) {
		return b
	}
	return a
}

func (p ClaimPlace) print() string {
	return fmt.Sprintf("{due:%d,id:%s}", p.Due, printHalves(p.ID, ","))
}

// FirstTurn returns the time of the first turn from a place on and below another, or zero if there is none.
func (tx *Tx) FirstTurn(h *Head, g *Group, from ClaimPlace, below uint64) (atMS int64, err error) {
	if from.Due >= below || g.Pending == 0 {
		return 0, nil
	}
	lo := AppendDueKey(nil, h.Prefix, g.GID, from.Due, from.ID)
	hi := AppendDueKey(nil, h.Prefix, g.GID, below, streamid.ID{})
	err = tx.ScanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		atMS = int64(DueOfKey(key) % protocol.TurnGroup)
		return false, nil
	})
	return atMS, err
}

// groupLocal is the bit in the version of a group's record that says that localBounds follow. It needs level 4.
const groupLocal = 64

// localBounds says where the searches for a group's local entries go on. A zero bound means the head of the line.
//
//	+------------------------------------------+--------------+
//	| retry, spent: each due uvarint, short ID | rank uvarint |
//	+------------------------------------------+--------------+
type localBounds struct {
	Retry ClaimPlace // all retries before it are cold
	Spent ClaimPlace // all spent entries before it are cold
	Rank  uint64     // all ready entries of a lower rank are cold
}

func (l localBounds) append(b []byte) []byte {
	for _, at := range [...]ClaimPlace{l.Retry, l.Spent} {
		b = at.ID.AppendShort(binary.AppendUvarint(b, at.Due))
	}
	return binary.AppendUvarint(b, l.Rank)
}

func readLocalBounds(r *keyspace.Reader) localBounds {
	return localBounds{ClaimPlace{r.Uvarint(), protocol.ReadShortID(r)}, ClaimPlace{r.Uvarint(), protocol.ReadShortID(r)}, r.Uvarint()}
}

// Print shows l in words; nothing if it is zero.
func (l localBounds) Print() string {
	if l == (localBounds{}) {
		return ""
	}
	return fmt.Sprintf(" local=[retry=%d,%v spent=%d,%v rank=%d]", l.Retry.Due, l.Retry.ID, l.Spent.Due, l.Spent.ID, l.Rank)
}

// PrintClaimFrom shows g.ClaimFrom in words; nothing if no call has skipped an entry.
func (g *Group) PrintClaimFrom() string {
	if g.ClaimFrom.Due == 0 {
		return ""
	}
	return fmt.Sprintf(" claimFrom=%#x,%v", g.ClaimFrom.Due, g.ClaimFrom.ID)
}
