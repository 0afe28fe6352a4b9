package streams

import (
	"bytes"
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
)

// The origin is the value that a stream had before XPART CONVERT. It is a partition without keys, and the parent of all first partitions:
//
//	origin        5-0  5-1  6-0 |           9-256    the cut is 6-0
//	partition 0                 |  7-0
//	partition 1                 |       8-1
//
// No XADD reaches it. But a dead letter must stay in the slot of its entry, so the letters of an origin go to the origin of the
// dead-letter stream, and XREPLAY with READD adds to an origin too. These entries get IDs of the partition 256, such as 9-256.
// Therefore a stream of letters has an origin whenever its source has one.
//
// An origin that is no longer needed retires, in a change that it begins itself:
//
//  1. It closes, so that commands which need its counters wait. XADD and the delivery of new entries go on.
//  2. INHERIT: partition 0 adds the counters of the origin to its own, so that no sum falls.
//  3. It is removed, and the layout of the root says so. A router learns that from its next command for the origin.

const (
	// retirePauseMS is the time from the end of an origin's last entry until it tries to retire.
	retirePauseMS = 1000
	// retireRetryMS is the time after which it tries again, if it is still needed by another stream or for idempotent IDs.
	retireRetryMS = 60_000
)

// isOrigin reports whether h, which may be nil, is the origin of a converted stream.
func (h *Head) isOrigin() bool { return h.isPartition() && h.part.index == partition.OriginNumber }

// cutIn returns the cut of the converted stream l.
func cutIn(l *partition.Layout) ID { return ID{l.Origin.CutMS, l.Origin.CutSeq} }

// originOf returns the origin of a root, or nil if it has none.
func (tx *Tx) originOf(root *Head) (*Head, error) {
	l, err := tx.layout(root)
	if err != nil {
		return nil, err
	}
	return tx.partitionAt(l, l.Len())
}

// removeWithOrigin removes a value, and its origin if it is a root.
func (tx *Tx) removeWithOrigin(k *keyspace.Key) error {
	if h := headOf(k); h.isRoot() {
		origin, err := tx.originOf(h)
		if origin != nil {
			err = tx.Remove(&origin.Key)
		}
		if err != nil {
			return err
		}
	}
	return tx.Remove(k)
}

// addEmptyOrigin gives a new root an origin for the letters of the origin of source, if that has one. l is the layout of the root.
func (tx *Tx) addEmptyOrigin(root *Head, l *partition.Layout, source *Head) error {
	theirs, err := tx.layout(source)
	if err != nil || !theirs.HasOrigin() {
		return err
	}
	name := partition.Name(l.Name, partition.OriginNumber, theirs.Origin.Salt)
	if taken, err := tx.head(name); taken != nil || err != nil { // the letters then stay pending, as for any name that cannot take them
		return err
	}
	l.Origin = &partition.Origin{Salt: theirs.Origin.Salt}
	h, err := tx.createPartition(l, partition.OriginNumber, phaseReady)
	if err != nil {
		return err
	}
	h.part.change, h.part.family.cuts = root.part.change, []ID{{}}
	return keyspace.FirstError(tx.setLayout(root, l), tx.wake(h, tx.NowMS+retireRetryMS))
}

// knowsIIDs reports whether h may have an idempotent ID that has not expired.
func (h *Head) knowsIIDs(nowMS int64) bool {
	return h.IDMP.IIDs > 0 && !h.IDMP.expired(int64(h.IDMP.NewestMS), nowMS)
}

// drained reports whether h is an open origin without entries of any kind, for which no partition waits.
func (h *Head) drained() bool { return h.emptyOrigin() && h.part.phase == phaseReady }

// emptyOrigin is drained for an origin in any phase.
func (h *Head) emptyOrigin() bool {
	return h.isOrigin() && h.Length+h.Pending+h.sched.count+h.part.owes == 0 && h.part.family.handed.IsZero()
}

// closedFor reports whether a command in an envelope must wait for the root or partition h. A retiring origin still tells readers and
// writers that it has nothing for them. Otherwise all partitions would stall while the shard of partition 0 cannot take INHERIT.
func (h *Head) closedFor(c *keyspace.Command) bool {
	if h.part.phase != phaseClosed {
		return false
	}
	switch c.Name {
	case "xreadgroup", "_xready", "_xknown", "xack", "xackdel", "xnack", "xclaim", "xdel", "xdelex":
		return !h.emptyOrigin()
	}
	return true
}

// watchOrigin puts an origin on the agenda if the call has drained it.
func (tx *Tx) watchOrigin(h *Head) error {
	soon := h.AgendaMS != 0 && h.AgendaMS <= tx.NowMS+retireRetryMS
	if h.Gone || soon || !h.drained() {
		return nil
	}
	return tx.wake(h, tx.NowMS+retirePauseMS)
}

// retireOrigin is the duty of an origin.
func retireOrigin(tx *Tx, h *Head, _ int) (units int, nextMS int64, err error) {
	if !h.drained() {
		return 0, 0, nil
	}
	units = tendUnits * int(1+h.GroupCount)
	root, err := tx.loadHead(h.rootName())
	if err != nil || !root.isRoot() {
		return units, 0, err
	}
	needed, err := tx.originNeeded(h, root)
	if needed || err != nil {
		return units, tx.NowMS + retireRetryMS, err
	}
	full, err := txn.RefuseIfFull(&tx.Tx)
	if full != nil || root.part.phase != phaseReady || err != nil {
		return units, tx.NowMS + retirePauseMS, err
	}
	word, err := tx.legacyOf(h)
	if err != nil {
		return units, 0, err
	}
	tx.setPhase(h, phaseClosed)
	return units, 0, tx.beginUnattended(root, stepInherit, nil, func(p int) ([]byte, bool) { return word, p == 0 })
}

// beginUnattended begins a change of one step for which no client waits. For own, see Tx.beginStep.
func (tx *Tx) beginUnattended(root *Head, step changeStep, words [][]byte, own func(p int) ([]byte, bool)) error {
	l, err := tx.layout(root)
	if err != nil {
		return err
	}
	c := &change{words: words, reply: resp.OK}
	c.enlist(tx, root, l, phaseChanging)
	plan := c.encode()
	_, err = txn.Begin(&tx.Tx, l.Name, intent.Intent{
		Parts: stepParts(l, step, own), Tail: [][]byte{plan},
		Then: [][]byte{[]byte("_XSTEP"), l.Name, []byte(step), plan}, Unattended: true,
	})
	return err
}

// originNeeded reports whether the drained origin h of a root must stay: it knows idempotent IDs, it has a loan, the origin of its
// source may send it letters, or letters of its own may be replayed.
func (tx *Tx) originNeeded(h, root *Head) (bool, error) {
	if h.knowsIIDs(tx.NowMS) || tx.NowMS < h.part.keptUntilMS {
		return true, nil
	}
	if borrowed, err := tx.hasLoans(h); borrowed || err != nil {
		return true, err
	}
	if name := root.part.family.source; name != "" {
		if source, err := tx.loadHead(h.beside(name)); source.isOrigin() || err != nil {
			return true, err
		}
	}
	names, err := tx.deadNames(h)
	for _, name := range names {
		if dead, err := tx.loadHead(h.beside(name)); dead.isOrigin() && dead.Length > 0 || err != nil {
			return true, err
		}
	}
	return false, err
}

// legacyOf returns the counters of an origin, as the word of the step INHERIT.
//
//	+-------------------+--------------------------------------+--------------------------------------------+
//	| last, maxDeleted: | added, iids added, iids duplicates,  | for each group with a retry policy: name,  |
//	| short IDs         | trimmed, trimmed pending: uvarints   | and redeliveries, dead letters: uvarints   |
//	+-------------------+--------------------------------------+--------------------------------------------+
//
// From level.TrimsAreCounted on, a group that has missed entries has two rows, also without a policy. The second has their number, and 0.
func (tx *Tx) legacyOf(h *Head) ([]byte, error) {
	var trimmed, trimmedPending uint64
	if p := h.policy; p != nil {
		trimmed, trimmedPending = p.trimmed, p.trimmedPending
	}
	b := keyspace.AppendUvarints(h.MaxDeleted.appendShort(h.Last.appendShort(nil)), h.Added, h.IDMP.Added, h.IDMP.Duplicates, trimmed, trimmedPending)
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		p, missed := cmp.Or(g.retry, &retryPolicy{}), g.missesNow(h).missed
		if g.retry != nil || missed > 0 {
			b = keyspace.AppendUvarints(wire.AppendBytes(b, g.name), p.redeliveries, p.deadLetters)
		}
		if missed > 0 {
			b = keyspace.AppendUvarints(wire.AppendBytes(b, g.name), missed, 0)
		}
	}
	return b, err
}

// applyInherit adds the counters of an origin to those of partition p. All groups count its entries as read, so no lag changes.
func (tx *Tx) applyInherit(c *change, p int, word []byte) (resp.Value, error) {
	r := keyspace.NewReader(word)
	last, maxDeleted := readShortID(&r), readShortID(&r)
	added, iids, duplicates, trimmed, trimmedPending := r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	type counts struct{ redeliveries, deadLetters, missed uint64 }
	ofGroup := make(map[string]counts)
	for len(r.Rest) > 0 && !r.Bad {
		name := string(r.Bytes())
		row := counts{redeliveries: r.Uvarint(), deadLetters: r.Uvarint()}
		if first, ok := ofGroup[name]; ok {
			row = counts{first.redeliveries, first.deadLetters, row.redeliveries}
		}
		ofGroup[name] = row
	}
	if !r.Done() || last.MS > maxInt64 || last.Less(maxDeleted) {
		return command.ErrSyntax, nil
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	added = min(added, maxInt64-min(h.Added, maxInt64)) // XSETID can set any number
	h.Last, h.MaxDeleted, h.Added = maxID(h.Last, last), maxID(h.MaxDeleted, maxDeleted), h.Added+added
	h.IDMP.Added, h.IDMP.Duplicates = h.IDMP.Added+iids, h.IDMP.Duplicates+duplicates
	if p := h.policy; p != nil {
		p.trimmed, p.trimmedPending = p.trimmed+trimmed, p.trimmedPending+trimmedPending
	}
	tx.dirty(h)
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		if g.entriesRead != unknownRead {
			g.entriesRead += int64(added)
		}
		if n := ofGroup[string(g.name)]; g.retry != nil {
			g.retry.redeliveries, g.retry.deadLetters = g.retry.redeliveries+n.redeliveries, g.retry.deadLetters+n.deadLetters
		}
		tx.addMissed(h, g, ofGroup[string(g.name)].missed)
		tx.changedGroup(h, g)
	}
	return resp.OK, err
}

// dropOrigin removes the origin of a root, if it has one.
func (tx *Tx) dropOrigin(root *Head) error {
	origin, err := tx.originOf(root)
	if origin == nil {
		return err
	}
	l, err := tx.layout(root)
	if err != nil {
		return err
	}
	l.Origin.Gone = true
	return keyspace.FirstError(tx.Remove(&origin.Key), tx.setLayout(root, l))
}

// changeRetire removes the origin of a mirror's copy, because that of the source has retired. All groups had passed the cut there, so
// it releases them. The mirror copies the counters with partition 0. An origin with its own delayed entries stays, because no other cluster has them.
func (tx *Tx) changeRetire(root *Head) (resp.Value, error) {
	origin, err := tx.originOf(root)
	if origin == nil || tx.Level < level.Four || origin.sched.count > 0 && !origin.carried {
		return resp.OK, err
	}
	groups, err := tx.listGroups(origin)
	var words [][]byte
	for _, g := range groups {
		if g.wait.owed > 0 {
			words = append(words, g.releaseWords()...)
		}
	}
	if words != nil && err == nil {
		err = tx.tellChildren(origin, 1, stepRelease, words)
	}
	repayment, errLoans := tx.repayment(origin) // it may have been a source before a failback
	return resp.OK, keyspace.FirstError(err, errLoans, tx.dropOrigin(root), tx.beginLend(root, repayment))
}

// checkOrigin verifies an origin against its layout.
func (c *valueCheck) checkOrigin(err *keyspace.Findings) {
	h, l := c.head, c.layout
	if err.That(l.HasOrigin(), "it is an origin, and its layout has none"); !l.HasOrigin() {
		return
	}
	cuts := h.part.family.cuts
	err.That(bytes.Equal(h.Name, l.OriginName()), "its name is not that of the origin of %q", l.Name)
	err.That(len(cuts) == 1 && cuts[0] == cutIn(l), "it has the cuts %v, and its layout %v", cuts, cutIn(l))
	for e := range c.stored.live(h) {
		if id := e.id; l.OfID(id.MS, id.Seq) != l.Len() {
			err.That(false, "the ID %v is not of the origin", id)
			break
		}
	}
	err.That(h.sched.last <= l.Origin.Tickets, "it has tickets above the number %d", l.Origin.Tickets)
}
