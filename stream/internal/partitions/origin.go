package partitions

import (
	"cmp"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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

// originOf returns the origin of a root, or nil if it has none.
func originOf(tx *store.Tx, root *store.Head) (*store.Head, error) {
	l, err := tx.LoadLayout(root)
	if err != nil {
		return nil, err
	}
	return partitionAt(tx, l, l.Len())
}

// removeWithOrigin removes a value, and its origin if it is a root.
func removeWithOrigin(tx *store.Tx, k *keyspace.Key) error {
	if h := store.HeadOf(k); h.IsRoot() {
		origin, err := originOf(tx, h)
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
func addEmptyOrigin(tx *store.Tx, root *store.Head, l *partition.Layout, source *store.Head) error {
	theirs, err := tx.LoadLayout(source)
	if err != nil || !theirs.HasOrigin() {
		return err
	}
	name := partition.Name(l.Name, partition.OriginNumber, theirs.Origin.Salt)
	if taken, err := tx.Head(name); taken != nil || err != nil { // the letters then stay pending, as for any name that cannot take them
		return err
	}
	l.Origin = &partition.Origin{Salt: theirs.Origin.Salt}
	h, err := CreatePartition(tx, l, partition.OriginNumber, store.PhaseReady)
	if err != nil {
		return err
	}
	h.Part.Change, h.Part.Family.Cuts = root.Part.Change, []streamid.ID{{}}
	return keyspace.FirstError(SetLayout(tx, root, l), tx.Wake(h, tx.NowMS+retireRetryMS))
}

// watchOrigin puts an origin on the agenda if the call has drained it.
func watchOrigin(tx *store.Tx, h *store.Head) error {
	soon := h.AgendaMS != 0 && h.AgendaMS <= tx.NowMS+retireRetryMS
	if h.Gone || soon || !isDrainedOrigin(h) {
		return nil
	}
	return tx.Wake(h, tx.NowMS+retirePauseMS)
}

// RetireOrigin is the duty of a drained origin. It begins the step INHERIT once nothing needs the origin any more.
func RetireOrigin(tx *store.Tx, h *store.Head, _ int) (units int, nextMS int64, err error) {
	if !isDrainedOrigin(h) {
		return 0, 0, nil
	}
	units = groups.TendUnits * int(1+h.GroupCount)
	root, err := tx.LoadHead(h.RootName())
	if err != nil || !root.IsRoot() {
		return units, 0, err
	}
	needed, err := originNeeded(tx, h, root)
	if needed || err != nil {
		return units, tx.NowMS + retireRetryMS, err
	}
	full, err := txn.RefuseIfFull(&tx.Tx)
	if full != nil || root.Part.Phase != store.PhaseReady || err != nil {
		return units, tx.NowMS + retirePauseMS, err
	}
	word, err := legacyOf(tx, h)
	if err != nil {
		return units, 0, err
	}
	setPhase(tx, h, store.PhaseClosed)
	return units, 0, beginUnattended(tx, root, stepInherit, nil, func(p int) ([]byte, bool) { return word, p == 0 })
}

// originNeeded reports whether the drained origin h of a root must stay: it knows idempotent IDs, it has a loan, the origin of its
// source may send it letters, or letters of its own may be replayed.
func originNeeded(tx *store.Tx, h, root *store.Head) (bool, error) {
	if knowsIIDs(h, tx.NowMS) || tx.NowMS < h.Part.KeptUntilMS {
		return true, nil
	}
	if borrowed, err := hasLoans(tx, h); borrowed || err != nil {
		return true, err
	}
	if name := root.Part.Family.Source; name != "" {
		if source, err := tx.LoadHead(h.Beside(name)); source.IsOrigin() || err != nil {
			return true, err
		}
	}
	names, err := DeadLetterNames(tx, h)
	for _, name := range names {
		if dead, err := tx.LoadHead(h.Beside(name)); dead.IsOrigin() && dead.Length > 0 || err != nil {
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
func legacyOf(tx *store.Tx, h *store.Head) ([]byte, error) {
	var trimmed, trimmedPending uint64
	if p := h.Policy; p != nil {
		trimmed, trimmedPending = p.Trimmed, p.TrimmedPending
	}
	b := keyspace.AppendUvarints(h.MaxDeleted.AppendShort(h.Last.AppendShort(nil)), h.Added, h.IDMP.Added, h.IDMP.Duplicates, trimmed, trimmedPending)
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		p, missed := cmp.Or(g.Retry, &store.RetryPolicy{}), g.MissesNow(h).Missed
		if g.Retry != nil || missed > 0 {
			b = keyspace.AppendUvarints(wire.AppendBytes(b, g.Name), p.Redeliveries, p.DeadLetters)
		}
		if missed > 0 {
			b = keyspace.AppendUvarints(wire.AppendBytes(b, g.Name), missed, 0)
		}
	}
	return b, err
}

// applyInherit adds the counters of an origin to those of partition p. All groups count its entries as read, so no lag changes.
func applyInherit(tx *store.Tx, c *change, p int, word []byte) (resp.Value, error) {
	r := keyspace.NewReader(word)
	last, maxDeleted := protocol.ReadShortID(&r), protocol.ReadShortID(&r)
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
	if !r.Done() || last.MS > math.MaxInt64 || last.Less(maxDeleted) {
		return command.ErrSyntax, nil
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	added = min(added, math.MaxInt64-min(h.Added, math.MaxInt64)) // XSETID can set any number
	h.Last, h.MaxDeleted, h.Added = streamid.Greater(h.Last, last), streamid.Greater(h.MaxDeleted, maxDeleted), h.Added+added
	h.IDMP.Added, h.IDMP.Duplicates = h.IDMP.Added+iids, h.IDMP.Duplicates+duplicates
	if p := h.Policy; p != nil {
		p.Trimmed, p.TrimmedPending = p.Trimmed+trimmed, p.TrimmedPending+trimmedPending
	}
	tx.Dirty(h)
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		if g.EntriesRead != protocol.UnknownRead {
			g.EntriesRead += int64(added)
		}
		if n := ofGroup[string(g.Name)]; g.Retry != nil {
			g.Retry.Redeliveries, g.Retry.DeadLetters = g.Retry.Redeliveries+n.redeliveries, g.Retry.DeadLetters+n.deadLetters
		}
		tx.AddMissed(h, g, ofGroup[string(g.Name)].missed)
		tx.ChangedGroup(h, g)
	}
	return resp.OK, err
}

// dropOrigin removes the origin of a root, if it has one.
func dropOrigin(tx *store.Tx, root *store.Head) error {
	origin, err := originOf(tx, root)
	if origin == nil {
		return err
	}
	l, err := tx.LoadLayout(root)
	if err != nil {
		return err
	}
	l.Origin.Gone = true
	return keyspace.FirstError(tx.Remove(&origin.Key), SetLayout(tx, root, l))
}

// changeRetire removes the origin of a mirror's copy, because that of the source has retired. All groups had passed the cut there, so
// it releases them. The mirror copies the counters with partition 0. An origin with delayed entries stays, because the partitions may lack them.
func changeRetire(tx *store.Tx, root *store.Head) (resp.Value, error) {
	origin, err := originOf(tx, root)
	if origin == nil || tx.Level < level.Conversions || origin.Sched.Count > 0 {
		return resp.OK, err
	}
	groups, err := tx.ListGroups(origin)
	var words [][]byte
	for _, g := range groups {
		if g.Wait.Owed > 0 {
			words = append(words, releaseArgs(g)...)
		}
	}
	if words != nil && err == nil {
		err = tellChildren(tx, origin, 1, stepRelease, words)
	}
	repayment, errLoans := repayment(tx, origin) // it may have been a source before a failback
	return resp.OK, keyspace.FirstError(err, errLoans, dropOrigin(tx, root), beginLend(tx, root, repayment))
}

// isDrainedOrigin reports whether h is an open origin without entries of any kind, for which no partition waits.
func isDrainedOrigin(h *store.Head) bool { return h.EmptyOrigin() && h.Part.Phase == store.PhaseReady }

// knowsIIDs reports whether h may have an idempotent ID that has not expired.
func knowsIIDs(h *store.Head, nowMS int64) bool {
	return h.IDMP.IIDs > 0 && !h.IDMP.Expired(int64(h.IDMP.NewestMS), nowMS)
}
