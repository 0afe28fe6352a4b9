package streams

import (
	"millrace/internal/base/mutant"
	"millrace/internal/keyspace"
)

// A trim deletes the oldest entries of a stream. XTRIM and XADD ask for one trim. A retention policy, which XCFGSET
// sets, asks for trims whenever the stream is too long, too large or too old. Nothing else runs in a shard during a trim,
// so even a trim of millions of entries must be a short step.
//
// There are two ways to trim. Tx.trim (retention_trim.go) deletes whole chunks by their counts and moves Head.First. The
// entries themselves go later, many with one range tombstone (retention_trim_deferred.go). Tx.trimRefs
// (retention_trim_refs.go) looks each entry up in the groups, because with DELREF the entry must leave them too, and with
// ACKED it must stay while a group needs it. That is far more work, so it stops sooner. Both have a bound, and retention_trim_rest.go
// says what becomes of the entries beyond it. Both end before an entry whose job is under way, and retention_trim_spare.go goes on behind it.
//
// A policy turns each of its limits into a MAXLEN or a MINID, and uses the cheap way as far as it can:
//
//  1. After each call that has changed the stream, Tx.applyPolicies drops up to retainChunks whole chunks, if it need
//     not look at any group. If the stream is still above a limit, it goes on the due queue.
//  2. Within a second, _DUE runs the task retain. That drops whole chunks up to the first entry that a group holds, and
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
//   - A limit is a target, and a stream may exceed it for a while. Only FULL-BYTES refuses writes (retention_full.go).
//   - Every change of a stream's entries or groups passes through Tx.noteChange, so no command applies the policy itself.
//   - A policy finds its target without reading entries. Bytes come from the chunks (retention_sizes.go), and ages from
//     the IDs (retention_ages.go).
//   - The trims of a policy and of XADD never need a cold block (retention_trim_cold.go).
//   - A policy deletes nothing from a stream that a mirror writes, because the copy must follow its source.
//
// Two more features delete entries anywhere in a stream, each through an index of its own: deadlines of entries
// (retention_entry_ttl.go) and compaction (retention_compaction.go). retention_policy.go has the stored form of a policy.

const (
	// retainPauseMS is the shortest time between two exact trims of a stream.
	retainPauseMS = 1000
	// retainChunks is the number of chunks that may go after a call.
	retainChunks = 16
	// retainWork is how many operations of a trim count as a unit of a duty.
	retainWork = 8
)

// applyPolicies deletes chunks of streams that the call has changed, and puts the streams on the agenda.
func (tx *Tx) applyPolicies() error {
	if len(tx.ruled) == 0 {
		return nil
	}
	for i := 0; i < len(tx.ruled); i++ { // it may grow
		h := tx.ruled[i]
		if h.Gone {
			continue
		}
		if err := tx.catchUp(h); err != nil {
			return err
		}
		if h.policy == nil {
			continue
		}
		r := retention{tx: tx, h: h, left: retainChunks}
		if tx.mirrorOf(h.Name) != nil {
			r.nextMS = tx.NowMS + mirroredPauseMS
		} else if err := r.run(); err != nil {
			return err
		}
		if err := keyspace.FirstError(tx.resume(h, r.nextMS), tx.noteTiered(h)); err != nil {
			return err
		}
	}
	tx.forgetRuled()
	return tx.EndCommand()
}

// forgetRuled empties the list of streams with a policy that the call has changed.
func (tx *Tx) forgetRuled() {
	for _, h := range tx.ruled {
		if h.policy != nil {
			h.policy.noted = false
		}
	}
	clear(tx.ruled)
	tx.ruled = tx.ruled[:0]
}

// retain is the duty of policies.
func retain(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if h.policy == nil {
		return 0, 0, nil
	}
	r := retention{tx: tx, h: h, exact: true, left: most * retainWork}
	if p := h.policy; p.sized(h) && !p.sizes.complete() {
		n, err := tx.measure(h, most)
		if err != nil || !p.sizes.complete() {
			return n, tx.NowMS, err
		}
		r.left -= n * retainWork
	}
	err = r.run()
	return most - max(r.left, 0)/retainWork, r.nextMS, err
}

// retention is one look at the policy of a stream.
type retention struct {
	tx    *Tx
	h     *Head
	exact bool // whether single entries may go
	left  int  // operations that it may still make

	free   ID    // no group holds an entry before it; 0-0 until it is needed
	nextMS int64 // when to look again; zero: after the next change
}

// at makes sure that the next look is at atMS or before.
func (r *retention) at(atMS int64) {
	if r.nextMS == 0 || atMS < r.nextMS {
		r.nextMS = atMS
	}
}

// run deletes the entries that the policy does not keep.
func (r *retention) run() error {
	h, p := r.h, r.h.policy
	if p.sized(h) && !p.sizes.complete() {
		r.at(r.tx.NowMS) // to add them up
	}
	if h.Length == 0 {
		p.ages.marks = nil
		return nil
	}
	length, pending := h.Length, h.Pending
	if n, ok := p.maxLen.get(); ok && h.Length > n {
		if err := r.trim(trimArgs{by: trimMaxLen, maxLen: n}); err != nil {
			return err
		}
	}
	if n, ok := p.maxBytes.get(); ok && p.sizes.complete() {
		if err := r.trimBytes(n); err != nil {
			return err
		}
	}
	if n, ok := p.maxAgeMS.get(); ok && h.Length > 0 {
		if err := r.trimAge(int64(n)); err != nil {
			return err
		}
	}
	p.trimmed += length - h.Length
	p.trimmedPending += pending - h.Pending
	r.tx.count(Trimmed, length-h.Length)
	r.tx.count(TrimmedPending, pending-h.Pending)
	return nil
}

// trimAge deletes the entries that are older than maxAgeMS, and notes when the next one will be.
func (r *retention) trimAge(maxAgeMS int64) error {
	tx, h, ages := r.tx, r.h, &r.h.policy.ages
	maxAgeMS, changesMS, err := tx.apparentAge(maxAgeMS)
	if err != nil {
		return err
	}
	if changesMS != 0 {
		r.at(changesMS)
	}
	from := ages.keep(tx.NowMS - maxAgeMS)
	if h.First.Less(from) {
		if err := r.trim(trimArgs{by: trimMinID, minID: from}); err != nil || h.Length == 0 {
			return err
		}
	}
	if err := tx.settle(h); err != nil {
		return err
	}
	first := h.First
	if r.exact && first.Less(from) && h.isCold(from) { // the next block goes with its last entry
		c, ok, err := tx.chunkFrom(h, from)
		if err != nil || !ok {
			return err
		}
		if from = following(h.tier.last); h.isCold(c.First) {
			r.at(max(ages.endsMS(c.Last, maxAgeMS), tx.NowMS+retainPauseMS))
			return nil
		}
	}
	if r.exact && first.Less(from) && r.left > 0 { // a group holds it
		err := tx.walkEntries(h, from, MaxID, false, func(id ID, _ []byte) (bool, error) {
			first = id
			return false, nil
		})
		if err != nil {
			return err
		}
	}
	if !first.Less(from) {
		r.at(max(ages.endsMS(first, maxAgeMS), tx.NowMS+retainPauseMS))
	}
	return nil
}

// trimBytes deletes entries until the stream has at most so many bytes.
func (r *retention) trimBytes(most uint64) error {
	h, sizes := r.h, &r.h.policy.sizes
	for h.Length > 0 && sizes.bytes > most {
		if h.spared.count > 0 && !h.policy.keepsUnacked() {
			return r.trimUnsparedBytes(most)
		}
		front, err := r.tx.frontChunk(h)
		if err != nil {
			return err
		}
		size, n := front.size(), front.Live
		if over := sizes.bytes - most; over < size {
			n = (over*front.Live + size - 1) / size
		}
		if n == front.Live && r.exact && h.isCold(front.First) && h.policy.keepsUnacked() {
			more, err := r.tx.coldEntriesOver(h, sizes.bytes-most)
			if n = max(n, more); err != nil {
				return err
			}
		}
		length, spared := h.Length, h.spared.count
		if err := r.trim(trimArgs{by: trimMaxLen, maxLen: h.Length - n}); err != nil {
			return err
		}
		if stuck := h.Length == length && h.spared.count == spared; stuck || !sizes.complete() {
			break
		}
	}
	return nil
}

// trimUnsparedBytes is trimBytes for a stream with spared entries, whose bytes come on top of the limit.
func (r *retention) trimUnsparedBytes(most uint64) error {
	h, sizes := r.h, &r.h.policy.sizes
	for h.spared.count > 0 {
		length, n := h.unspared(), uint64(0)
		if allowed := most + h.spared.bytes; length > 0 && sizes.bytes > allowed {
			front, err := r.tx.firstUnsparedChunk(h)
			if err != nil {
				return err
			}
			over := min(sizes.bytes-allowed, front.size())
			n = min((over*front.Live+front.size()-1)/front.size(), length)
		}
		if err := r.trim(trimArgs{by: trimMaxLen, maxLen: length - n}); err != nil {
			return err
		}
		if h.spared.count > 0 && h.unspared() == length {
			return nil
		}
	}
	r.at(r.tx.NowMS) // trimBytes goes on
	return nil
}

// trim deletes entries as t says: first whole chunks that no group holds, and then, in an exact look, single ones.
func (r *retention) trim(t trimArgs) error {
	tx, h, refs := r.tx, r.h, r.h.policy.refs.policy()
	switch {
	case r.left <= 0:
		r.at(tx.NowMS)
		return nil
	case !r.exact && h.spared.count > 0:
		r.at(tx.NowMS + retainPauseMS)
		return r.trimUnheld(t, refs)
	case refs == keepRef || refs == delRef && h.Pending == 0:
		r.free = MaxID
	case !r.exact: // not even the groups are listed after each call
		r.at(tx.NowMS + retainPauseMS)
		return nil
	case r.free.IsZero():
		var err error
		if r.free, err = tx.freeBefore(h, refs); err != nil {
			return err
		}
	}
	cut := func(step *trimArgs) error {
		n, err := tx.trimStart(h, step)
		if n == 0 || err != nil {
			return err
		}
		return tx.noteCapped(h, &t, refs)
	}
	if h.First.Less(r.free) {
		chunks := t
		chunks.approx, chunks.limitGiven, chunks.until, chunks.work = true, true, r.free, r.left
		if err := cut(&chunks); err != nil {
			return err
		}
		r.left -= chunks.worked
	}
	switch {
	case t.idle(h):
		return nil
	case r.left <= 0:
		r.at(tx.NowMS)
		return nil
	case !r.exact:
		r.at(tx.NowMS + retainPauseMS)
		return nil
	case refs == ackedRef && h.GroupCount == 0:
		return nil // the entries wait for the first group
	}
	t.refs, t.work = refs, r.left
	if refs == delRef && h.LastEntry.Less(r.free) || mutant.TrimIgnoresGroups {
		t.refs = keepRef // no group holds any
	}
	if err := cut(&t); err != nil {
		return err
	}
	r.left -= max(t.worked, 1)
	if r.left <= 0 {
		r.at(tx.NowMS)
	}
	return nil
}

// trimUnheld is trim after a call, for a stream with spared entries.
func (r *retention) trimUnheld(t trimArgs, refs refPolicy) error {
	if refs == ackedRef {
		return nil
	}
	t.refs, t.work, t.unheldOnly = refs, r.left, true
	_, err := r.tx.trim(r.h, &t)
	r.left--
	return err
}

// freeBefore returns an ID before which entries can go without a look at the groups.
func (tx *Tx) freeBefore(h *Head, refs refPolicy) (ID, error) {
	if h.GroupCount == 0 {
		return ID{}, nil
	}
	groups, err := tx.listGroups(h)
	if err = keyspace.FirstError(err, tx.Step(len(groups)/groupsUnit)); err != nil {
		return ID{}, err
	}
	free := MaxID
	for _, g := range groups {
		if g.pending > 0 || len(g.leftovers) > 0 {
			free = minID(free, g.minPending)
		}
		if refs == ackedRef && g.parked() > 0 {
			free = minID(free, g.order.first)
		}
		if refs == ackedRef && g.delivered.Less(free) {
			free, _ = g.delivered.Succ() // no error, because an ID is greater
		}
	}
	return free, nil
}
