package partitions

import (
	"encoding/binary"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// After a SCALE, the older entries of a key that has moved are in the parent, and the newer ones in the child. So a group of the
// child waits until the same group of the parent has passed the cut: it has delivered all entries up to it, and if it is
// ordered, none of them is pending or parked. Until then the parent owes the child a release.
// The child of an ordered group opens earlier for the keys that have no such entries; see relay.go.
//
//	partition 0   5-0  6-0 | 9-0       the cut is 6-0
//	partition 2            | 7-2  8-2  waits until the group has passed 6-0 in partition 0
//
// A call that changes a group with a debt checks whether it has passed. If so, the duty ReleaseChildren begins an intent.
// Nothing polls, so a group that nobody reads costs nothing.
//
// XGROUP CREATE and SETID renew all waits, and their parts race with releases. So a release has the number of the change that
// has last added to the debt. A child ignores a release from before its wait, and puts off one from a change that it has not seen.

// setOwed sets the number of cuts whose children wait for g.
func setOwed(tx *store.Tx, h *store.Head, g *store.Group, owed uint64) {
	switch was := g.Wait.Owed; {
	case was == 0 && owed > 0:
		h.Part.Owes++
	case was > 0 && owed == 0:
		h.Part.Owes--
	}
	g.Wait.Relay.DropCuts(g.Wait.Owed - min(g.Wait.Owed, owed))
	if g.Wait.Owed, g.Wait.Listed = owed, 0; owed == 0 {
		g.Wait.OwedSince, g.Wait.Sent = 0, 0
	}
	tx.ChangedGroup(h, g)
}

// renewWait makes a group of h wait for its parent, and its children for it, because c has set its position.
func renewWait(tx *store.Tx, h *store.Head, name []byte, c *change) error {
	g, err := tx.Group(h, name)
	if g == nil {
		return err
	}
	if c.layout().IsChild(h.Part.Index) {
		g.Wait.Since = c.number
		g.Wait.Open = false
		if err := forgetHolds(tx, h, g); err != nil {
			return err
		}
	}
	g.Wait.Relay.DropCuts(protocol.MaxCuts)
	g.Wait.OwedSince, g.Wait.Sent = c.number, 0
	setOwed(tx, h, g, uint64(len(h.Part.Family.Cuts)))
	return nil
}

// removalPauseMS is the time after a removal of entries at which all groups with a debt are checked.
const removalPauseMS = 1000

// WatchCuts runs at the end of a write. It puts the partitions on the agenda that the call may have brought past a cut. It also
// follows up on the ledgers, allowances and origins that the call has touched.
func WatchCuts(tx *store.Tx) (err error) {
	if tx.Debtors == nil {
		return nil
	}
	defer retention.ForgetRuled(tx) // their policies were applied before
	for _, d := range tx.Debtors.List {
		h, f := d.H, &d.H.Part.Family
		switch {
		case h.Gone:
		case h.IsRoot():
			err = wakeLedgers(tx, h)
		case d.G != nil:
			err = keyspace.FirstError(watchGroup(tx, h, d.G), watchAllowances(tx, h, d.G))
		case h.Part.Owes == 0 && h.IsOrigin():
			err = watchOrigin(tx, h)
		case f.Removed != h.Added-h.Length:
			f.Removed = h.Added - h.Length
			err = tx.Wake(h, tx.NowMS+removalPauseMS)
		}
		if err == nil && d.G == nil && h.IsOrigin() && !h.Gone && !tx.Debtors.PutOff[h] {
			err = watchLoans(tx, h)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watchGroup puts h on the agenda if g has news for its children.
func watchGroup(tx *store.Tx, h *store.Head, g *store.Group) error {
	switch passed, reached, err := cutsPassed(tx, h, g); {
	case passed > 0, h.Part.Family.Telling == 0 && !g.Gone && mustRelay(tx, g, reached):
		return tx.Wake(h, tx.NowMS)
	case mustList(tx, g, reached):
		return tx.Wake(h, tx.NowMS+holdPauseMS)
	default:
		return err
	}
}

// cutsBefore returns those of some rising cuts that are less than id.
func cutsBefore(cuts []streamid.ID, id streamid.ID) []streamid.ID {
	n, _ := slices.BinarySearchFunc(cuts, id, streamid.ID.Compare)
	return cuts[:n]
}

// cutsPassed returns how many of the cuts that g owes it has passed, and how many it has at least reached: only unacknowledged entries
// or held keys keep it from passing those. Both are zero after an error.
func cutsPassed(tx *store.Tx, h *store.Head, g *store.Group) (passed, reached int, _ error) {
	cuts := owedCuts(g, h)
	if len(cuts) == 0 || g.Gone || g.Waits() {
		return 0, 0, nil
	}
	above, err := groups.AboveShare(tx, h, g)
	if above || err != nil {
		return 0, 0, err
	}
	if g.Ordered() && len(g.Leftovers) > 0 { // groups.FirstUnacked would walk over them in each call; the last _CLEANUP asks again
		return 0, 0, nil
	}
	if from, err := g.Delivered.Succ(); err == nil {
		// Inside an absent cold block, a cut may count as passed only when the group has read the entry after it.
		id, ok, err := groups.FirstEntryBetween(tx, h, from, cuts[len(cuts)-1])
		if err != nil {
			return 0, 0, err
		}
		if ok {
			cuts = cutsBefore(cuts, id)
		}
	}
	if reached = len(cuts); g.Wait.Open {
		return 0, reached, nil
	}
	if len(cuts) > 0 && g.Ordered() {
		id, ok, err := groups.FirstUnacked(tx, h, g)
		if err != nil {
			return 0, 0, err
		}
		if ok {
			cuts = cutsBefore(cuts, id)
		}
	}
	return len(cuts), reached, nil
}

// ReleaseChildren is the duty of a parent. It begins at most one RELEASE for each cut, and the HOLDs of a few groups.
func ReleaseChildren(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if !h.IsPartition() || h.Part.Owes == 0 || h.IsOrigin() && h.Part.Phase == store.PhaseClosed { // then its children are not open yet
		return 0, 0, nil
	}
	all, err := tx.ListGroups(h)
	if err != nil {
		return 0, 0, err
	}
	f := &h.Part.Family
	f.Removed = h.Added - h.Length
	mayRelay := f.Telling == 0
	releases := make([][][]byte, len(f.Cuts)) // for each cut, the words of its release
	for _, g := range all {
		passed, reached, err := cutsPassed(tx, h, g)
		if err != nil {
			return 0, 0, err
		}
		if passed == int(g.Wait.Owed) && g.Wait.Relay.Stale() > 0 { // the RELEASE replaces these, and they must go while the debt lasts
			if units < most {
				n, err := dropStale(tx, h, g)
				if units += n; err != nil {
					return 0, 0, err
				}
			}
			if g.Wait.Relay.Stale() > 0 {
				nextMS = tx.NowMS
				continue
			}
		}
		endsHolds := passed > 0 && g.Wait.Sent != 0
		if units >= most && (endsHolds || passed < reached && mustList(tx, g, reached)) {
			nextMS = tx.NowMS
			continue
		}
		if endsHolds {
			units += holdUnits
		}
		if passed > 0 {
			first := len(f.Cuts) - len(owedCuts(g, h))
			for i := first; i < first+passed; i++ {
				releases[i] = append(releases[i], releaseArgs(g)...)
			}
			setOwed(tx, h, g, g.Wait.Owed-uint64(passed))
		}
		if mustList(tx, g, reached-passed) {
			retryMS, err := beginHolds(tx, h, g, reached-passed)
			if err != nil {
				return 0, 0, err
			}
			if retryMS == 0 { // a refusal must not use up the duty, which would then come again at once
				units += holdUnits + int(g.Order.SpiltReady+min(g.Order.SpiltPending, maxSpiltOld))
			}
			nextMS = keyspace.Earliest(nextMS, retryMS)
		}
		switch {
		case !mayRelay || !mustRelay(tx, g, reached-passed):
		case units >= most:
			nextMS = tx.NowMS
		default:
			n, err := relayKeys(tx, h, g, reached-passed)
			if units += n; err != nil {
				return 0, 0, err
			}
		}
	}
	for i, words := range releases {
		if words != nil {
			err = keyspace.FirstError(err, tellChildren(tx, h, len(f.Cuts)-i, stepRelease, words))
		}
	}
	return units + groups.TendUnits*len(all), nextMS, err
}

// tellChildren begins a RELEASE, a HOLD or a KEYS for the children that h has got so many SCALEs ago; 1 is the last one. An origin has only the
// first partitions as its children. The words of a RELEASE are the releaseArgs of each group.
func tellChildren(tx *store.Tx, h *store.Head, ago int, step changeStep, words [][]byte) error {
	l, err := tx.LoadLayout(h)
	if err != nil || ago > len(l.Earlier) && !h.IsOrigin() {
		return err
	}
	sizes := append(slices.Clone(l.Earlier), l.Len())
	parts := stepParts(l, step, func(p int) ([]byte, bool) {
		if h.IsOrigin() {
			return nil, p < sizes[0]
		}
		from, to := sizes[len(sizes)-ago-1], sizes[len(sizes)-ago]
		return nil, from <= p && p < to && p%from == h.Part.Index
	})
	if len(parts) == 0 {
		return nil
	}
	c := change{number: h.Part.Change, members: []changeMember{{layout: l}}, words: words, reply: resp.OK}
	in := intent.Intent{Parts: parts, Tail: [][]byte{c.encode()}, Unattended: true}
	if tx.Level >= level.HeldKeysInPages {
		in.Then = [][]byte{[]byte("_XTOLD"), h.Name, strconv.AppendUint(nil, l.Number, 10)}
		h.Part.Family.Telling++
		tx.Dirty(h)
	}
	_, err = txn.Begin(&tx.Tx, h.Name, in)
	return err
}

// applyRelease ends the waits of some groups of partition p, and wakes their readers.
func applyRelease(tx *store.Tx, c *change, p int) (resp.Value, error) {
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	numberAt := func(i int) uint64 {
		n, _ := binary.Uvarint(c.words[i])
		return n
	}
	for i := 1; i < len(c.words); i += 2 {
		if numberAt(i) > h.Part.Change {
			return putOffStep(c), nil
		}
	}
	for i := 1; i < len(c.words); i += 2 {
		g, err := tx.Group(h, c.words[i-1])
		switch {
		case g == nil || !g.Wait.EndsBy(numberAt(i)):
		case g.Wait.Relay.Held > 0:
			g.Wait.Open, g.Wait.Relay.Released, h.Part.Family.Freeing = true, true, true
			err = keyspace.FirstError(setHeld(tx, h, g, ""), tx.Wake(h, tx.NowMS))
		default:
			g.Wait.Relay.Released, g.Wait.Relay.Freed = false, store.KeyHash{}
			g.Wait.Since, g.Wait.Open = 0, false
			err = setHeld(tx, h, g, "")
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.OK, nil
}

// owedCuts returns the cuts of h whose children wait for g.
func owedCuts(g *store.Group, h *store.Head) []streamid.ID {
	cuts := h.Part.Family.Cuts
	return cuts[len(cuts)-int(min(g.Wait.Owed, uint64(len(cuts)))):]
}

// releaseArgs returns the words of g in a release: its name, and the number of its change as a uvarint.
func releaseArgs(g *store.Group) [][]byte {
	return [][]byte{g.Name, binary.AppendUvarint(nil, g.Wait.OwedSince)}
}
