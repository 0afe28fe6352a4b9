package retention

import (
	"millrace/internal/base/mutant"
	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A retention policy, which XCFGSET sets, asks for trims whenever the stream is too long, too large or too old. It turns each of its
// limits into a MAXLEN or a MINID, and hands that to TrimStart. It drops whole chunks as far as it can, because that is cheap:
//
//  1. After each call that has changed the stream, ApplyPolicies drops up to retainChunks whole chunks, if it need
//     not look at any group. If the stream is still above a limit, it goes on the due queue.
//  2. Within a second, _DUE runs the duty Retain. That drops whole chunks up to the first entry that a group holds, and
//     then single entries down to the exact limit. It also runs when nobody writes, because entries grow old.
//
// For example, a stream with TRIM-MAXLEN 1000 has 1,000 entries in chunks of 100, and one call adds 250. The table shows
// its length. In the last two rows, a group has read all entries and acknowledged all but the first:
//
//	groups        TRIM-REFS   after the call   after _DUE
//	none          DELREF      1,050            1,000
//	one pending   DELREF      1,250            1,000; the first entry is gone, no longer pending, and missed
//	one pending   ACKED       1,250            1,000; the first entry stays, and the next 250 are gone
//
// The code relies on these invariants:
//
//   - A limit is a target, and a stream may exceed it for a while. Only FULL-BYTES refuses writes (full.go).
//   - Every change of a stream's entries or groups passes through Tx.NoteChange, so no command applies the policy itself.
//   - A policy finds its target without reading entries. Bytes come from the chunks (store/policy_sizes.go), and ages from
//     the IDs (store/policy_ages.go).
//   - The trims of a policy and of XADD never need a cold block (trim_cold.go).
//   - A policy deletes nothing from a stream that a mirror writes, because the copy must follow its source.

const (
	// RetainPauseMS is the shortest time between two exact trims of a stream.
	RetainPauseMS = 1000
	// retainChunks is the number of chunks that may go after a call.
	retainChunks = 16
	// retainWork is how many operations of a trim count as a unit of a duty.
	retainWork = 8
)

// ApplyPolicies deletes chunks of streams that the call has changed, and puts the streams on the agenda.
func ApplyPolicies(tx *store.Tx) error {
	if len(tx.Ruled) == 0 {
		return nil
	}
	for i := 0; i < len(tx.Ruled); i++ { // it may grow
		h := tx.Ruled[i]
		if h.Gone {
			continue
		}
		if err := tx.CatchUp(h); err != nil {
			return err
		}
		if h.Policy == nil {
			continue
		}
		r := policyRun{tx: tx, h: h, left: retainChunks}
		if tx.MirrorOf(h.Name) != nil {
			r.nextMS = tx.NowMS + store.MirroredPauseMS
		} else if err := r.afterCall(); err != nil {
			return err
		}
		if err := keyspace.FirstError(tx.Resume(h, r.nextMS), noteTiered(tx, h)); err != nil {
			return err
		}
	}
	ForgetRuled(tx)
	return tx.EndCommand()
}

// ForgetRuled empties the list of streams with a policy that the call has changed.
func ForgetRuled(tx *store.Tx) {
	for _, h := range tx.Ruled {
		if h.Policy != nil {
			h.Policy.Noted = false
		}
	}
	clear(tx.Ruled)
	tx.Ruled = tx.Ruled[:0]
}

// Retain is the duty that trims h down to the exact limits of its policy.
func Retain(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if h.Policy == nil {
		return 0, 0, nil
	}
	r := policyRun{tx: tx, h: h, exact: true, left: most * retainWork}
	if p := h.Policy; p.Sized(h) && !p.Sizes.Complete() {
		n, err := MeasureSizes(tx, h, most)
		if err != nil || !p.Sizes.Complete() {
			return n, tx.NowMS, err
		}
		r.left -= n * retainWork
	}
	err = r.run()
	return most - max(r.left, 0)/retainWork, r.nextMS, err
}

// policyRun is one application of the policy of a stream: after a call, or in _DUE.
type policyRun struct {
	tx    *store.Tx
	h     *store.Head
	exact bool // whether single entries may go
	left  int  // operations that it may still make

	free   streamid.ID // no group holds an entry before it; 0-0 until it is needed
	nextMS int64       // when to look again; zero: after the next change
}

// at makes sure that the next look is at atMS or before.
func (r *policyRun) at(atMS int64) {
	if r.nextMS == 0 || atMS < r.nextMS {
		r.nextMS = atMS
	}
}

// afterCall is run, after which the stream may be empty.
func (r *policyRun) afterCall() error {
	if err := r.run(); err != nil {
		return err
	}
	_, atMS, err := WatchEmpty(r.tx, r.h, 0)
	r.nextMS = keyspace.Earliest(r.nextMS, atMS)
	return err
}

// run deletes the entries that the policy does not keep.
func (r *policyRun) run() error {
	h, p := r.h, r.h.Policy
	if p.Sized(h) && !p.Sizes.Complete() {
		r.at(r.tx.NowMS) // to add them up
	}
	if h.Length == 0 {
		p.Ages.Marks = nil
		return nil
	}
	length, pending := h.Length, h.Pending
	if n, ok := p.MaxLen.Get(); ok && h.Length > n {
		if err := r.trim(protocol.TrimArgs{By: protocol.TrimMaxLen, MaxLen: n}); err != nil {
			return err
		}
	}
	if n, ok := p.MaxBytes.Get(); ok && p.Sizes.Complete() {
		if err := r.trimBytes(n); err != nil {
			return err
		}
	}
	if n, ok := p.MaxAgeMS.Get(); ok && h.Length > 0 {
		if err := r.trimAge(int64(n)); err != nil {
			return err
		}
	}
	p.Trimmed += length - h.Length
	p.TrimmedPending += pending - h.Pending
	r.tx.Count(protocol.Trimmed, length-h.Length)
	r.tx.Count(protocol.TrimmedPending, pending-h.Pending)
	return nil
}

// trim deletes entries as t says: first whole chunks that no group holds, and then, in an exact look, single ones.
func (r *policyRun) trim(t protocol.TrimArgs) error {
	tx, h, refs := r.tx, r.h, r.h.Policy.Refs.Policy()
	switch {
	case r.left <= 0:
		r.at(tx.NowMS)
		return nil
	case !r.exact && h.Spared.Count > 0:
		r.at(tx.NowMS + RetainPauseMS)
		return r.trimUnheld(t, refs)
	case refs == protocol.KeepRef || refs == protocol.DelRef && h.Pending == 0:
		r.free = streamid.Max
	case !r.exact: // not even the groups are listed after each call
		r.at(tx.NowMS + RetainPauseMS)
		return nil
	case r.free.IsZero():
		var err error
		if r.free, err = freeBefore(tx, h, refs); err != nil {
			return err
		}
	}
	cut := func(step *protocol.TrimArgs) error {
		n, err := TrimStart(tx, h, step)
		if n == 0 || err != nil {
			return err
		}
		return noteCapped(tx, h, &t, refs)
	}
	if h.First.Less(r.free) {
		chunks := t
		chunks.Approx, chunks.LimitGiven, chunks.Until, chunks.Work = true, true, r.free, r.left
		if err := cut(&chunks); err != nil {
			return err
		}
		r.left -= chunks.Worked
	}
	switch {
	case trimsNothing(&t, h):
		return nil
	case r.left <= 0:
		r.at(tx.NowMS)
		return nil
	case !r.exact:
		r.at(tx.NowMS + RetainPauseMS)
		return nil
	case refs == protocol.AckedRef && h.GroupCount == 0:
		return nil // the entries wait for the first group
	}
	t.Refs, t.Work = refs, r.left
	if refs == protocol.DelRef && h.LastEntry.Less(r.free) || mutant.TrimIgnoresGroups {
		t.Refs = protocol.KeepRef // no group holds any
	}
	if err := cut(&t); err != nil {
		return err
	}
	r.left -= max(t.Worked, 1)
	if r.left <= 0 {
		r.at(tx.NowMS)
	}
	return nil
}

// trimAge deletes the entries that are older than maxAgeMS, and notes when the next one will be.
func (r *policyRun) trimAge(maxAgeMS int64) error {
	tx, h, ages := r.tx, r.h, &r.h.Policy.Ages
	maxAgeMS, changesMS, err := ApparentAge(tx, maxAgeMS)
	if err != nil {
		return err
	}
	if changesMS != 0 {
		r.at(changesMS)
	}
	from := ages.Keep(tx.NowMS - maxAgeMS)
	if h.First.Less(from) {
		if err := r.trim(protocol.TrimArgs{By: protocol.TrimMinID, MinID: from}); err != nil || h.Length == 0 {
			return err
		}
	}
	if err := tx.Settle(h); err != nil {
		return err
	}
	first := h.First
	if r.exact && first.Less(from) && h.IsCold(from) { // the next block goes with its last entry
		c, ok, err := ChunkFrom(tx, h, from)
		if err != nil || !ok {
			return err
		}
		if from = streamid.Following(h.Tier.Last); h.IsCold(c.First) {
			r.at(max(ages.EndsMS(c.Last, maxAgeMS), tx.NowMS+RetainPauseMS))
			return nil
		}
	}
	if r.exact && first.Less(from) && r.left > 0 { // a group holds it
		err := tx.WalkEntries(h, from, streamid.Max, false, func(id streamid.ID, _ []byte) (bool, error) {
			first = id
			return false, nil
		})
		if err != nil {
			return err
		}
	}
	if !first.Less(from) {
		r.at(max(ages.EndsMS(first, maxAgeMS), tx.NowMS+RetainPauseMS))
	}
	return nil
}

// trimBytes deletes entries until the stream has at most so many bytes.
func (r *policyRun) trimBytes(most uint64) error {
	h, sizes := r.h, &r.h.Policy.Sizes
	for h.Length > 0 && sizes.Bytes > most {
		if h.Spared.Count > 0 && !h.Policy.KeepsUnacked() {
			return r.trimUnsparedBytes(most)
		}
		front, err := r.tx.FrontChunk(h)
		if err != nil {
			return err
		}
		size, n := front.Size(), front.Live
		if over := sizes.Bytes - most; over < size {
			n = (over*front.Live + size - 1) / size
		}
		if n == front.Live && r.exact && h.IsCold(front.First) && h.Policy.KeepsUnacked() {
			more, err := coldEntriesOver(r.tx, h, sizes.Bytes-most)
			if n = max(n, more); err != nil {
				return err
			}
		}
		length, spared := h.Length, h.Spared.Count
		if err := r.trim(protocol.TrimArgs{By: protocol.TrimMaxLen, MaxLen: h.Length - n}); err != nil {
			return err
		}
		if stuck := h.Length == length && h.Spared.Count == spared; stuck || !sizes.Complete() {
			break
		}
	}
	return nil
}

// trimUnsparedBytes is trimBytes for a stream with spared entries, whose bytes come on top of the limit.
func (r *policyRun) trimUnsparedBytes(most uint64) error {
	h, sizes := r.h, &r.h.Policy.Sizes
	for h.Spared.Count > 0 {
		length, n := h.Unspared(), uint64(0)
		if allowed := most + h.Spared.Bytes; length > 0 && sizes.Bytes > allowed {
			front, err := firstUnsparedChunk(r.tx, h)
			if err != nil {
				return err
			}
			over := min(sizes.Bytes-allowed, front.Size())
			n = min((over*front.Live+front.Size()-1)/front.Size(), length)
		}
		if err := r.trim(protocol.TrimArgs{By: protocol.TrimMaxLen, MaxLen: length - n}); err != nil {
			return err
		}
		if h.Spared.Count > 0 && h.Unspared() == length {
			return nil
		}
	}
	r.at(r.tx.NowMS) // trimBytes goes on
	return nil
}

// trimUnheld is trim after a call, for a stream with spared entries.
func (r *policyRun) trimUnheld(t protocol.TrimArgs, refs protocol.RefPolicy) error {
	if refs == protocol.AckedRef {
		return nil
	}
	t.Refs, t.Work, t.UnheldOnly = refs, r.left, true
	_, err := trim(r.tx, r.h, &t)
	r.left--
	return err
}

// freeBefore returns an ID before which entries can go without a look at the groups.
func freeBefore(tx *store.Tx, h *store.Head, refs protocol.RefPolicy) (streamid.ID, error) {
	if h.GroupCount == 0 {
		return streamid.ID{}, nil
	}
	groups, err := tx.ListGroups(h)
	if err = keyspace.FirstError(err, tx.Step(len(groups)/GroupsUnit)); err != nil {
		return streamid.ID{}, err
	}
	free := streamid.Max
	for _, g := range groups {
		if g.Pending > 0 || len(g.Leftovers) > 0 {
			free = streamid.Lesser(free, g.MinPending)
		}
		if refs == protocol.AckedRef && g.Parked() > 0 {
			free = streamid.Lesser(free, g.Order.First)
		}
		if refs == protocol.AckedRef && g.Delivered.Less(free) {
			free, _ = g.Delivered.Succ() // no error, because an ID is greater
		}
	}
	return free, nil
}

// ApparentAge returns how old an entry must look to be maxAgeMS old, if the recent steps of the clock were wrong (keyspace/steps.go).
// At changesMS the result becomes less; zero: it is maxAgeMS.
func ApparentAge(tx *store.Tx, maxAgeMS int64) (ageMS, changesMS int64, err error) {
	sys, err := tx.System()
	if err != nil {
		return 0, 0, err
	}
	lagMS, changesMS := sys.Steps.Lag(tx.NowMS, maxAgeMS)
	return maxAgeMS + lagMS, changesMS, nil
}
