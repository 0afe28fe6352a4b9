package store

import (
	"fmt"

	"millrace/internal/base/mutant"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// groupWaits is added to the version of a group whose record ends with a GroupWait.
const groupWaits = 32

// GroupWait is the part of a partition's group that orders it after its parent and before its children.
//
//	+----------------------------------+------------------------+---------+-----------------------+
//	| since, owed, OwedSince: uvarints | listed, sent: uvarints | open u8 | held, with its length |
//	+----------------------------------+------------------------+---------+-----------------------+
//
// The HoldState is stored only if it is set, which needs level 4. Then waitHasHold is added to owed. The same holds from
// level 5 on for the relayState, which follows it, and waitHasRelay.
type GroupWait struct {
	Since     uint64 // the number of the change that has begun its own wait; zero: it does not wait
	Owed      uint64 // it has yet to release the children of so many of the newest cuts
	OwedSince uint64 // the number of the change that has last added to these; zero if it owes nothing
	HoldState
	Relay relayState // see partitions/relay.go
}

// HoldState is the part of a GroupWait for the time between the first HOLD and the release; see partitions/hold.go.
type HoldState struct {
	Listed uint64 // it has made the lists for so many of the cuts that it owes, and they are up to date
	Sent   uint64 // the digest of the lists that it has last sent to its children; zero: they have none

	Open bool     // its own wait is only for the held keys
	Held HeldKeys // empty unless Open
}

const waitHasHold, waitHasRelay = 16, 32

func (w GroupWait) append(b []byte) []byte {
	hasHold, hasRelay, owed := w.HoldState != HoldState{}, w.Relay != relayState{}, w.Owed
	if hasHold {
		owed += waitHasHold
	}
	if hasRelay {
		owed += waitHasRelay
	}
	b = keyspace.AppendUvarints(b, w.Since, owed, w.OwedSince)
	if hasHold {
		b = wire.AppendBytes(wire.AppendBool(keyspace.AppendUvarints(b, w.Listed, w.Sent), w.Open), string(w.Held))
	}
	if hasRelay {
		b = w.Relay.append(b)
	}
	return b
}

func readWait(r *keyspace.Reader) GroupWait {
	w := GroupWait{Since: r.Uvarint(), Owed: r.Uvarint(), OwedSince: r.Uvarint()}
	if w.Owed&waitHasHold != 0 {
		w.Owed -= waitHasHold
		w.HoldState = HoldState{r.Uvarint(), r.Uvarint(), r.Bool(), HeldKeys(r.Bytes())}
		r.Require(w.HoldState != HoldState{} && w.Held.Valid())
	}
	if w.Owed&waitHasRelay != 0 {
		w.Owed -= waitHasRelay
		w.Relay = readRelay(r)
	}
	return w
}

// Print shows w in words; nothing if it is zero.
func (w GroupWait) Print() string {
	if w == (GroupWait{}) {
		return ""
	}
	text := fmt.Sprintf(" waitsSince=%d owed=%d owedSince=%d", w.Since, w.Owed, w.OwedSince)
	if w.HoldState != (HoldState{}) {
		text += fmt.Sprintf(" listed=%d sent=%#x open=%t held=[%x]", w.Listed, w.Sent, w.Open, string(w.Held))
	}
	if s := w.Relay; s != (relayState{}) {
		text += fmt.Sprintf(" relay=[opened=%d sweeping=%d cursor=%x stale=%d..%d held=%d released=%t freed=%x]",
			s.Opened, s.Sweeping, s.Cursor, s.StaleFrom, s.StaleTo, s.Held, s.Released, s.Freed)
	}
	return text
}

// EndsBy reports whether there is a wait, and a step with the number of this change is meant for it.
func (w GroupWait) EndsBy(number uint64) bool { return w.Since != 0 && w.Since <= number }

// Waits reports whether g is a group of a child that its parent has neither released nor opened yet.
func (g *Group) Waits() bool { return g.Wait.Since != 0 && !g.Wait.Open && !mutant.ChildEarly }

// Withholds reports whether XREADGROUP is to find no new entries for now.
func (g *Group) Withholds() bool { return g.Paused() || g.Waits() }

// debtor is a partition or a root that may have news for others after a call. g is the changed group, or nil.
type debtor struct {
	H *Head
	G *Group
}

// debtors are those of a call, each once, in the order of their first changes.
type debtors struct {
	List []debtor
	seen map[debtor]bool
	// PutOff has the origins whose duty has met a busy root, and has set the time of its next try.
	PutOff map[*Head]bool
}

// NoteDebtor adds h, with the changed group g or nil, to tx.Debtors unless it is there.
func (tx *Tx) NoteDebtor(h *Head, g *Group) {
	if tx.Debtors == nil {
		tx.Debtors = &debtors{seen: make(map[debtor]bool), PutOff: make(map[*Head]bool)}
	}
	if all, d := tx.Debtors, (debtor{h, g}); !all.seen[d] {
		all.List, all.seen[d] = append(all.List, d), true
	}
}
