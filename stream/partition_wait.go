package streams

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/txn"
	"millrace/resp"
)

// After a SCALE, the older entries of a key that has moved are in the parent, and the newer ones in the child. So a group of the
// child waits until the same group of the parent has passed the cut: it has delivered all entries up to it, and if it is
// ordered, none of them is pending or parked. Until then the parent owes the child a release.
// The child of an ordered group opens earlier for the keys that have no such entries; see partition_relay.go.
//
//	partition 0   5-0  6-0 | 9-0       the cut is 6-0
//	partition 2            | 7-2  8-2  waits until the group has passed 6-0 in partition 0
//
// A call that changes a group with a debt checks whether it has passed. If so, the duty releaseChildren begins an intent.
// Nothing polls, so a group that nobody reads costs nothing.
//
// XGROUP CREATE and SETID renew all waits, and their parts race with releases. So a release has the number of the change that
// has last added to the debt. A child ignores a release from before its wait, and puts off one from a change that it has not seen.

// maxCuts is the greatest number of SCALEs of a stream, because each at least doubles the partitions.
const maxCuts = 8

// familyHead is the part of a head that links a root or a partition with others.
//
//	+----------------------------+-----------------+-------------------------+------------------------+
//	| n uvarint, and n short IDs | removed uvarint | source, with its length | stray: a short ID      |
//	+----------------------------+-----------------+-------------------------+------------------------+
//
// stray is stored only if it is set, which needs level 4. Then familyHasStray is added to n. The same holds for handed and cleared, which follow it,
// and for the uvarints telling (level 5) and keyless (level 6). freeing and capped are only bits of n.
type familyHead struct {
	cuts []ID // of a partition: one for each SCALE since it exists, the oldest first
	// removed is the number of entries that had left the partition when Tx.watchCuts last looked.
	removed uint64
	// source is the root that has last named this root as DEAD-LETTER, and empty if there is none; see Tx.letterSource.
	source string
	// stray is the last entry that the partition has added although a SCALE had moved its key: the dead letter of an old
	// entry, or such an entry again after XREPLAY with READD. 0-0: there was none.
	stray ID
	// handed is the greatest ticket of the handover that is under way, or 0-0; see partition_handover.go.
	handed  ID
	cleared clearance // see partition_handover_order.go
	telling uint64    // steps for its children that are under way
	freeing bool      // a group may have held keys to free; see freeReleased
	capped  capping   // see partition_cap.go
	keyless uint64    // entries without the field that the partition has added; see entries_keyless.go
}

const familyHasStray, familyHasHanded, familyHasClear, familyIsTelling, familyIsFreeing = 16, 32, 64, 128, 256

// familyCapped is the lower of the two bits of familyHead.capped.
const familyCapped = 512

const familyHasKeyless = 2048

func (f *familyHead) append(b []byte) []byte {
	n := uint64(len(f.cuts)) + uint64(f.capped)*familyCapped
	if !f.stray.IsZero() {
		n += familyHasStray
	}
	if !f.handed.IsZero() {
		n += familyHasHanded
	}
	if f.cleared != (clearance{}) {
		n += familyHasClear
	}
	if f.telling > 0 {
		n += familyIsTelling
	}
	if f.freeing {
		n += familyIsFreeing
	}
	if f.keyless > 0 {
		n += familyHasKeyless
	}
	b = binary.AppendUvarint(b, n)
	for _, cut := range f.cuts {
		b = cut.appendShort(b)
	}
	b = wire.AppendBytes(binary.AppendUvarint(b, f.removed), f.source)
	for _, id := range [...]ID{f.stray, f.handed} {
		if !id.IsZero() {
			b = id.appendShort(b)
		}
	}
	if f.cleared != (clearance{}) {
		b = f.cleared.append(b)
	}
	if f.telling > 0 {
		b = binary.AppendUvarint(b, f.telling)
	}
	if f.keyless > 0 {
		b = binary.AppendUvarint(b, f.keyless)
	}
	return b
}

func readFamily(r *keyspace.Reader) (f familyHead) {
	n := r.Uvarint()
	hasStray, hasHanded, hasClear := n&familyHasStray != 0, n&familyHasHanded != 0, n&familyHasClear != 0
	isTelling := n&familyIsTelling != 0
	hasKeyless := n&familyHasKeyless != 0
	f.freeing, f.capped = n&familyIsFreeing != 0, capping(n/familyCapped%4)
	n &^= familyHasStray | familyHasHanded | familyHasClear | familyIsTelling | familyIsFreeing | 3*familyCapped | familyHasKeyless
	r.Require(n <= maxCuts)
	for ; n > 0 && !r.Bad; n-- {
		f.cuts = append(f.cuts, readShortID(r))
	}
	f.removed, f.source = r.Uvarint(), string(r.Bytes())
	if hasStray {
		f.stray = readShortID(r)
		r.Require(!f.stray.IsZero())
	}
	if hasHanded {
		f.handed = readShortID(r)
		r.Require(!f.handed.IsZero())
	}
	if hasClear {
		f.cleared = readClearance(r)
		r.Require(f.cleared != clearance{})
	}
	if isTelling {
		f.telling = r.Uvarint()
		r.Require(f.telling > 0)
	}
	if hasKeyless {
		f.keyless = r.Uvarint()
		r.Require(f.keyless > 0)
	}
	return f
}

func (f *familyHead) print() (text string) {
	if len(f.cuts) > 0 {
		text = fmt.Sprintf(" cuts=%v removed=%d", f.cuts, f.removed)
	}
	if f.source != "" {
		text += fmt.Sprintf(" source=%q", f.source)
	}
	if !f.stray.IsZero() {
		text += fmt.Sprintf(" stray=%v", f.stray)
	}
	if !f.handed.IsZero() {
		text += fmt.Sprintf(" handed=@%v", f.handed)
	}
	if f.keyless > 0 {
		text += fmt.Sprintf(" keyless=%d", f.keyless)
	}
	if c := f.cleared; c != (clearance{}) {
		text += fmt.Sprintf(" cleared=[upTo=@%v sinceMS=%d asking=%t]", c.upTo, c.sinceMS, c.asking)
	}
	if f.telling > 0 || f.freeing {
		text += fmt.Sprintf(" telling=%d freeing=%t", f.telling, f.freeing)
	}
	if f.capped != 0 {
		text += fmt.Sprintf(" capped=%d", f.capped)
	}
	return text
}

// checkWaits verifies the waits and debts of the groups against the head.
func (c *valueCheck) checkWaits(err *keyspace.Findings) {
	p, owes := c.head.part, uint64(0)
	for _, found := range c.groups {
		g := found.group
		if g == nil || g.wait == (groupWait{}) {
			continue
		}
		fits := c.head.isPartition() && g.wait.owed <= uint64(len(p.family.cuts)) && max(g.wait.since, g.wait.owedSince) <= p.change
		err.That(fits, "group %q has%s, which does not fit its head", g.name, g.wait.print())
		asParent := g.wait.listed <= g.wait.owed && (g.wait.sent == 0 || g.wait.owed > 0)
		asChild := g.wait.open && g.wait.since != 0 || !g.wait.open && g.wait.held == ""
		err.That(asParent && asChild && (g.ordered() || g.wait.holdState == holdState{}), "group %q has%s, which no HOLD leads to", g.name, g.wait.print())
		relay := &g.wait.relay
		relayFits := max(relay.opened, relay.sweeping) <= g.wait.owed && (relay.stale() == 0 || g.wait.owed > 0) && (relay.held == 0 || g.wait.since != 0)
		err.That(relayFits && (!relay.released || p != nil && p.family.freeing), "group %q has%s, which no KEYS leads to", g.name, g.wait.print())
		owes += min(g.wait.owed, 1)
	}
	if p != nil {
		err.Count("groups for which children wait", p.owes, owes)
	}
}

// groupWaits is added to the version of a group whose record ends with a groupWait.
const groupWaits = 32

// groupWait is the part of a partition's group that orders it after its parent and before its children.
//
//	+----------------------------------+------------------------+---------+-----------------------+
//	| since, owed, owedSince: uvarints | listed, sent: uvarints | open u8 | held, with its length |
//	+----------------------------------+------------------------+---------+-----------------------+
//
// The holdState is stored only if it is set, which needs level 4. Then waitHasHold is added to owed. The same holds from
// level 5 on for the relayState, which follows it, and waitHasRelay.
type groupWait struct {
	since     uint64 // the number of the change that has begun its own wait; zero: it does not wait
	owed      uint64 // it has yet to release the children of so many of the newest cuts
	owedSince uint64 // the number of the change that has last added to these; zero if it owes nothing
	holdState
	relay relayState // see partition_relay.go
}

// holdState is the part of a groupWait for the time between the first HOLD and the release; see partition_hold.go.
type holdState struct {
	listed uint64 // it has made the lists for so many of the cuts that it owes, and they are up to date
	sent   uint64 // the digest of the lists that it has last sent to its children; zero: they have none

	open bool     // its own wait is only for the held keys
	held heldKeys // empty unless open
}

const waitHasHold, waitHasRelay = 16, 32

func (w groupWait) append(b []byte) []byte {
	hasHold, hasRelay, owed := w.holdState != holdState{}, w.relay != relayState{}, w.owed
	if hasHold {
		owed += waitHasHold
	}
	if hasRelay {
		owed += waitHasRelay
	}
	b = keyspace.AppendUvarints(b, w.since, owed, w.owedSince)
	if hasHold {
		b = wire.AppendBytes(wire.AppendBool(keyspace.AppendUvarints(b, w.listed, w.sent), w.open), string(w.held))
	}
	if hasRelay {
		b = w.relay.append(b)
	}
	return b
}

func readWait(r *keyspace.Reader) groupWait {
	w := groupWait{since: r.Uvarint(), owed: r.Uvarint(), owedSince: r.Uvarint()}
	if w.owed&waitHasHold != 0 {
		w.owed -= waitHasHold
		w.holdState = holdState{r.Uvarint(), r.Uvarint(), r.Bool(), heldKeys(r.Bytes())}
		r.Require(w.holdState != holdState{} && w.held.valid())
	}
	if w.owed&waitHasRelay != 0 {
		w.owed -= waitHasRelay
		w.relay = readRelay(r)
	}
	return w
}

func (w groupWait) print() string {
	if w == (groupWait{}) {
		return ""
	}
	text := fmt.Sprintf(" waitsSince=%d owed=%d owedSince=%d", w.since, w.owed, w.owedSince)
	if w.holdState != (holdState{}) {
		text += fmt.Sprintf(" listed=%d sent=%#x open=%t held=[%x]", w.listed, w.sent, w.open, string(w.held))
	}
	if s := w.relay; s != (relayState{}) {
		text += fmt.Sprintf(" relay=[opened=%d sweeping=%d cursor=%x stale=%d..%d held=%d released=%t freed=%x]",
			s.opened, s.sweeping, s.cursor, s.staleFrom, s.staleTo, s.held, s.released, s.freed)
	}
	return text
}

// endsBy reports whether there is a wait, and a step with the number of this change is meant for it.
func (w groupWait) endsBy(number uint64) bool { return w.since != 0 && w.since <= number }

// waits reports whether g is a group of a child that its parent has neither released nor opened yet.
func (g *group) waits() bool { return g.wait.since != 0 && !g.wait.open && !mutant.ChildEarly }

// withholds reports whether XREADGROUP is to find no new entries for now.
func (g *group) withholds() bool { return g.paused() || g.waits() }

// withholdsAll reports whether it is to find no retries in h either. A group that waits still retries, because after XGROUP SETID its
// parent may need these places of MAX-PENDING to reach its cut. With fixed shares, it does so only while it is above its share.
func (tx *Tx) withholdsAll(h *Head, g *group) bool {
	return g.paused() || g.waits() && tx.Level < level.GroupLedger && tx.pendingLeft(h, g) >= 0
}

// setOwed sets the number of cuts whose children wait for g.
func (tx *Tx) setOwed(h *Head, g *group, owed uint64) {
	switch was := g.wait.owed; {
	case was == 0 && owed > 0:
		h.part.owes++
	case was > 0 && owed == 0:
		h.part.owes--
	}
	g.wait.relay.dropCuts(g.wait.owed - min(g.wait.owed, owed))
	if g.wait.owed, g.wait.listed = owed, 0; owed == 0 {
		g.wait.owedSince, g.wait.sent = 0, 0
	}
	tx.changedGroup(h, g)
}

// renewWait makes a group of h wait for its parent, and its children for it, because c has set its position.
func (tx *Tx) renewWait(h *Head, name []byte, c *change) error {
	g, err := tx.group(h, name)
	if g == nil {
		return err
	}
	if c.layout().IsChild(h.part.index) {
		g.wait.since = c.number
		g.wait.open = false
		if err := tx.forgetHolds(h, g); err != nil {
			return err
		}
	}
	g.wait.relay.dropCuts(maxCuts)
	g.wait.owedSince, g.wait.sent = c.number, 0
	tx.setOwed(h, g, uint64(len(h.part.family.cuts)))
	return nil
}

// debtor is a partition or a root that may have news for others after a call. g is the changed group, or nil.
type debtor struct {
	h *Head
	g *group
}

// debtors are those of a call, each once, in the order of their first changes.
type debtors struct {
	list []debtor
	seen map[debtor]bool
	// putOff has the origins whose duty has met a busy root, and has set the time of its next try.
	putOff map[*Head]bool
}

func (tx *Tx) noteDebtor(h *Head, g *group) {
	if tx.debtors == nil {
		tx.debtors = &debtors{seen: make(map[debtor]bool), putOff: make(map[*Head]bool)}
	}
	if all, d := tx.debtors, (debtor{h, g}); !all.seen[d] {
		all.list, all.seen[d] = append(all.list, d), true
	}
}

// removalPauseMS is the time after a removal of entries at which all groups with a debt are checked.
const removalPauseMS = 1000

// watchCuts puts the partitions on the agenda that the call may have brought past a cut.
func (tx *Tx) watchCuts() (err error) {
	if tx.debtors == nil {
		return nil
	}
	defer tx.forgetRuled() // their policies were applied before
	for _, d := range tx.debtors.list {
		h, f := d.h, &d.h.part.family
		switch {
		case h.Gone:
		case h.isRoot():
			err = tx.wakeLedgers(h)
		case d.g != nil:
			err = keyspace.FirstError(tx.watchGroup(h, d.g), tx.watchAllowances(h, d.g))
		case h.part.owes == 0 && h.isOrigin():
			err = tx.watchOrigin(h)
		case f.removed != h.Added-h.Length:
			f.removed = h.Added - h.Length
			err = tx.wake(h, tx.NowMS+removalPauseMS)
		}
		if err == nil && d.g == nil && h.isOrigin() && !h.Gone && !tx.debtors.putOff[h] {
			err = tx.watchLoans(h)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watchGroup puts h on the agenda if g has news for its children.
func (tx *Tx) watchGroup(h *Head, g *group) error {
	switch passed, reached, err := tx.cutsPassed(h, g); {
	case passed > 0, h.part.family.telling == 0 && !g.gone && tx.mustRelay(g, reached):
		return tx.wake(h, tx.NowMS)
	case tx.mustList(g, reached):
		return tx.wake(h, tx.NowMS+holdPauseMS)
	default:
		return err
	}
}

// owedCuts returns the cuts of h whose children wait for g.
func (g *group) owedCuts(h *Head) []ID {
	cuts := h.part.family.cuts
	return cuts[len(cuts)-int(min(g.wait.owed, uint64(len(cuts)))):]
}

// cutsBefore returns those of some rising cuts that are less than id.
func cutsBefore(cuts []ID, id ID) []ID {
	n, _ := slices.BinarySearchFunc(cuts, id, ID.Compare)
	return cuts[:n]
}

// cutsPassed returns how many of the cuts that g owes it has passed, and how many it has at least reached: only unacknowledged entries
// or held keys keep it from passing those. Both are zero after an error.
func (tx *Tx) cutsPassed(h *Head, g *group) (passed, reached int, _ error) {
	cuts := g.owedCuts(h)
	if len(cuts) == 0 || g.gone || g.waits() {
		return 0, 0, nil
	}
	above, err := tx.aboveShare(h, g)
	if above || err != nil {
		return 0, 0, err
	}
	if g.ordered() && len(g.leftovers) > 0 { // firstUnacked would walk over them in each call; the last _CLEANUP asks again
		return 0, 0, nil
	}
	if from, err := g.delivered.Succ(); err == nil {
		// Inside an absent cold block, a cut may count as passed only when the group has read the entry after it.
		id, ok, err := tx.firstBetween(h, from, cuts[len(cuts)-1])
		if err != nil {
			return 0, 0, err
		}
		if ok {
			cuts = cutsBefore(cuts, id)
		}
	}
	if reached = len(cuts); g.wait.open {
		return 0, reached, nil
	}
	if len(cuts) > 0 && g.ordered() {
		id, ok, err := tx.firstUnacked(h, g)
		if err != nil {
			return 0, 0, err
		}
		if ok {
			cuts = cutsBefore(cuts, id)
		}
	}
	return len(cuts), reached, nil
}

// releaseChildren is the duty of a parent. It begins at most one RELEASE for each cut, and the HOLDs of a few groups.
func releaseChildren(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if !h.isPartition() || h.part.owes == 0 || h.isOrigin() && h.part.phase == phaseClosed { // then its children are not open yet
		return 0, 0, nil
	}
	groups, err := tx.listGroups(h)
	if err != nil {
		return 0, 0, err
	}
	f := &h.part.family
	f.removed = h.Added - h.Length
	mayRelay := f.telling == 0
	releases := make([][][]byte, len(f.cuts)) // for each cut, the words of its release
	for _, g := range groups {
		passed, reached, err := tx.cutsPassed(h, g)
		if err != nil {
			return 0, 0, err
		}
		if passed == int(g.wait.owed) && g.wait.relay.stale() > 0 { // the RELEASE replaces these, and they must go while the debt lasts
			if units < most {
				n, err := tx.dropStale(h, g)
				if units += n; err != nil {
					return 0, 0, err
				}
			}
			if g.wait.relay.stale() > 0 {
				nextMS = tx.NowMS
				continue
			}
		}
		endsHolds := passed > 0 && g.wait.sent != 0
		if units >= most && (endsHolds || passed < reached && tx.mustList(g, reached)) {
			nextMS = tx.NowMS
			continue
		}
		if endsHolds {
			units += holdUnits
		}
		if passed > 0 {
			first := len(f.cuts) - len(g.owedCuts(h))
			for i := first; i < first+passed; i++ {
				releases[i] = append(releases[i], g.releaseWords()...)
			}
			tx.setOwed(h, g, g.wait.owed-uint64(passed))
		}
		if tx.mustList(g, reached-passed) {
			retryMS, err := tx.beginHolds(h, g, reached-passed)
			if err != nil {
				return 0, 0, err
			}
			if retryMS == 0 { // a refusal must not use up the duty, which would then come again at once
				units += holdUnits + int(g.order.spiltReady+min(g.order.spiltPending, maxSpiltOld))
			}
			nextMS = keyspace.Earliest(nextMS, retryMS)
		}
		switch {
		case !mayRelay || !tx.mustRelay(g, reached-passed):
		case units >= most:
			nextMS = tx.NowMS
		default:
			n, err := tx.relay(h, g, reached-passed)
			if units += n; err != nil {
				return 0, 0, err
			}
		}
	}
	for i, words := range releases {
		if words != nil {
			err = keyspace.FirstError(err, tx.tellChildren(h, len(f.cuts)-i, stepRelease, words))
		}
	}
	return units + tendUnits*len(groups), nextMS, err
}

// releaseWords returns the words of g in a release: its name, and the number of its change as a uvarint.
func (g *group) releaseWords() [][]byte {
	return [][]byte{g.name, binary.AppendUvarint(nil, g.wait.owedSince)}
}

// tellChildren begins a RELEASE, a HOLD or a KEYS for the children that h has got so many SCALEs ago; 1 is the last one. An origin has only the
// first partitions as its children. The words of a RELEASE are the releaseWords of each group.
func (tx *Tx) tellChildren(h *Head, ago int, step changeStep, words [][]byte) error {
	l, err := tx.layout(h)
	if err != nil || ago > len(l.Earlier) && !h.isOrigin() {
		return err
	}
	sizes := append(slices.Clone(l.Earlier), l.Len())
	parts := stepParts(l, step, func(p int) ([]byte, bool) {
		if h.isOrigin() {
			return nil, p < sizes[0]
		}
		from, to := sizes[len(sizes)-ago-1], sizes[len(sizes)-ago]
		return nil, from <= p && p < to && p%from == h.part.index
	})
	if len(parts) == 0 {
		return nil
	}
	c := change{number: h.part.change, members: []changeMember{{layout: l}}, words: words, reply: resp.OK}
	in := intent.Intent{Parts: parts, Tail: [][]byte{c.encode()}, Unattended: true}
	if tx.Level >= level.HeldKeysInPages {
		in.Then = [][]byte{[]byte("_XTOLD"), h.Name, strconv.AppendUint(nil, l.Number, 10)}
		h.part.family.telling++
		tx.dirty(h)
	}
	_, err = txn.Begin(&tx.Tx, h.Name, in)
	return err
}

// putOffStep returns the reply that makes a step of c wait and come again.
func putOffStep(c *change) resp.Value { return putOff(c.layout().Name) }

// putOff returns the reply that makes the only command of a part wait and come again. name is that of its stream.
func putOff(name []byte) resp.Value { return changeRedirect(&partition.Layout{Name: name}, true) }

// applyRelease ends the waits of some groups of partition p, and wakes their readers.
func (tx *Tx) applyRelease(c *change, p int) (resp.Value, error) {
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	numberAt := func(i int) uint64 {
		n, _ := binary.Uvarint(c.words[i])
		return n
	}
	for i := 1; i < len(c.words); i += 2 {
		if numberAt(i) > h.part.change {
			return putOffStep(c), nil
		}
	}
	for i := 1; i < len(c.words); i += 2 {
		g, err := tx.group(h, c.words[i-1])
		switch {
		case g == nil || !g.wait.endsBy(numberAt(i)):
		case g.wait.relay.held > 0:
			g.wait.open, g.wait.relay.released, h.part.family.freeing = true, true, true
			err = keyspace.FirstError(tx.setHeld(h, g, ""), tx.wake(h, tx.NowMS))
		default:
			g.wait.relay.released, g.wait.relay.freed = false, keyHash{}
			g.wait.since, g.wait.open = 0, false
			err = tx.setHeld(h, g, "")
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.OK, nil
}
