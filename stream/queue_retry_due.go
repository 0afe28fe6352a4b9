package streams

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// The duty of retry policies has these parts:
//
//   - It wakes blocked readers when a pending entry is to be delivered again. To do so it touches the stream, as an XADD does.
//   - It wakes them too when RATE allows a delivery again; see group_rate.go.
//   - It frees places of MAX-PENDING (group_timeouts.go), and in a root it divides the limits (partition_ledger.go).
//   - It turns spent entries into dead letters; see queue_deadletter.go.
//   - After XGROUP CFGSET has changed a policy, it walks over the pending entries, and gives them new turns.
//
// A stream can have thousands of groups without a policy. So each group with one has a key, and the duty looks only at those.
//
//	 0      2        4        12    13
//	+------+--------+--------+-----+------------+
//	| slot | 0xFFFD | number | 'r' | group name |
//	| u16  | u16    | u64    |     |            |
//	+------+--------+--------+-----+------------+

func appendRetryKey(dst, prefix, group []byte) []byte {
	return append(append(append(dst, prefix...), kindRetry), group...)
}

// setRetry gives g the policy p, or none if p is empty.
func (tx *Tx) setRetry(h *Head, g *group, p *retryPolicy) error {
	if p.on() != g.retry.on() {
		h.switchRetries(g)
	}
	had, sameRules := g.retry != nil, p.sameRules(g.retry)
	if g.retry = p; p.empty() {
		g.retry = nil
	}
	if !sameRules {
		tx.noteGroup(h, g, SectionHeld, ID{}, MaxID)
		tx.noteGroup(h, g, SectionConsumers, ID{}, ID{})
	}
	tx.changedGroup(h, g)
	if has := g.retry != nil; has != had {
		key := appendRetryKey(nil, h.Prefix, g.name)
		put := tx.Batch.Delete
		if has {
			put = func(key []byte) error { return tx.Batch.Set(key, nil) }
		}
		if err := put(key); err != nil {
			return fmt.Errorf("retry policy of group %q of %q: %w", g.name, h.Name, err)
		}
	}
	if g.retry == nil {
		return nil
	}
	return tx.wakeGroups(h, tx.NowMS)
}

// awaitTurn puts h on the agenda for an entry with this turn.
func (tx *Tx) awaitTurn(h *Head, t turn) error {
	if t.state != turnRetry && !t.final() {
		return nil
	}
	return tx.wakeGroups(h, max(int64(t.at), tx.NowMS))
}

// tendHead is the part of a head that lets a pass over all groups with a policy take several steps.
//
//	+----------------+---------------------------------+
//	| nextMS uvarint | from: length uvarint, bytes     |
//	+----------------+---------------------------------+
type tendHead struct {
	from   []byte // the name of the group at which the pass goes on; empty: none is under way
	nextMS int64  // when the next pass is due, as far as is known; zero: never
}

func (t *tendHead) append(b []byte) []byte {
	return wire.AppendBytes(binary.AppendUvarint(b, uint64(t.nextMS)), t.from)
}

func readTend(r *keyspace.Reader) tendHead {
	return tendHead{nextMS: int64(r.Uvarint()), from: append([]byte(nil), r.Bytes()...)}
}

// wakeGroups is wake for the work of a group. A pass that is under way may have left that group behind.
func (tx *Tx) wakeGroups(h *Head, atMS int64) error {
	if len(h.tend.from) > 0 {
		h.tend.nextMS = keyspace.Earliest(h.tend.nextMS, atMS)
		tx.dirty(h)
	}
	return tx.wake(h, atMS)
}

// tendUnits are the units of a look at a group.
const tendUnits = 2

// tendRetries is the duty of retry policies.
func tendRetries(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	from, nextMS := h.tend.from, h.tend.nextMS
	if h.tend = (tendHead{}); h.GroupCount == 0 {
		return 0, 0, nil
	}
	prefix := appendRetryKey(nil, h.Prefix, nil)
	err = tx.Scan(appendRetryKey(nil, h.Prefix, from), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		name := key[len(prefix):]
		if units > 0 && units >= most {
			h.tend, nextMS = tendHead{bytes.Clone(name), nextMS}, tx.NowMS
			return false, nil
		}
		g, err := tx.group(h, name)
		if err != nil || g == nil || g.retry == nil {
			return false, keyspace.FirstError(err, fmt.Errorf("stream: group %q of %q has no retry policy", name, h.Name))
		}
		n, atMS, err := tx.tendLimits(h, g)
		if units, nextMS = units+n, keyspace.Earliest(nextMS, atMS); err != nil {
			return false, err
		}
		n, atMS, err = tx.tendGroup(h, g, max(most-units, 1))
		units, nextMS = units+tendUnits+n, keyspace.Earliest(nextMS, keyspace.Earliest(atMS, tx.tendRate(h, g)))
		return true, err
	})
	return units, nextMS, err
}

// tendLimits is the part of tendRetries for the MAX-PENDING and the RATE of one group, apart from waking its readers.
func (tx *Tx) tendLimits(h *Head, g *group) (units int, nextMS int64, err error) {
	if h.isRoot() {
		return tx.tendLedger(h, g)
	}
	if tx.hasAllowances(h, g) { // tokens may have come back
		tx.noteDebtor(h, g)
	}
	units, nextMS, err = tx.endTimedOut(h, g)
	return units, keyspace.Earliest(nextMS, tx.tendRefusedClaim(h, g)), err
}

// tendGroup is tendRetries for one group.
func (tx *Tx) tendGroup(h *Head, g *group, most int) (units int, nextMS int64, err error) {
	if g.retry.walking { // no entry dies meanwhile, because it may get more deliveries
		units, err = tx.renewTurns(h, g, most)
		nextMS = tx.NowMS
	} else if !g.paused() {
		units, nextMS, err = tx.burySpent(h, g, most)
	}
	if err != nil || g.paused() || !g.retry.on() || g.pending == 0 {
		return units, nextMS, err
	}
	next, err := tx.eachReady(h, g, func(ID, pendingEntry) (bool, error) {
		tx.TouchKey(&h.Key)
		return false, nil
	})
	if err != nil {
		return units, 0, err
	}
	tx.readyFrom(h, g, next)
	if later := (claimPlace{due: readyBelow(tx.NowMS)}); next.less(later) {
		next = later
	}
	atMS, err := tx.firstTurn(h, g, next, finalPlaces)
	return units, keyspace.Earliest(nextMS, atMS), err
}

// firstTurn returns the time of the first turn from a place on and below another, or zero if there is none.
func (tx *Tx) firstTurn(h *Head, g *group, from claimPlace, below uint64) (atMS int64, err error) {
	if from.due >= below || g.pending == 0 {
		return 0, nil
	}
	lo := appendDueKey(nil, h.Prefix, g.gid, from.due, from.id)
	hi := appendDueKey(nil, h.Prefix, g.gid, below, ID{})
	err = tx.scanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		atMS = int64(dueOfKey(key) % turnGroup)
		return false, nil
	})
	return atMS, err
}

// renewTurns gives pending entries of g the turns that they have under the present policy, run by run. It ends after about most
// runs, and the next call goes on there.
func (tx *Tx) renewTurns(h *Head, g *group, most int) (units int, err error) {
	p := g.retry
	tx.changedGroup(h, g)
	done := true
	if g.pending > 0 {
		lo, hi := pendingBounds(h, g)
		if g.minPending.Less(p.walk) {
			lo = appendPendingKey(lo[:0], h.Prefix, g.gid, p.walk)
		}
		r := run{}
		err = tx.scanRuns(h, g, lo, hi, nil, func(key, record []byte) (bool, error) {
			start := idOfKey(key)
			if units >= most {
				p.walk, done = start, false
				return false, nil
			}
			units++
			if _, err := r.describe(record); err != nil || g.hides(r.pendingEntry) {
				return err == nil, err
			}
			r.turn = p.renew(r.pendingEntry)
			return true, tx.rewriteRun(h, g, start, r.pendingEntry)
		})
	}
	if err != nil || !done {
		return units, err
	}
	p.walking, p.walk = false, ID{}
	if p.empty() {
		err = tx.setRetry(h, g, p)
	}
	return units, err
}

// rewriteRun gives the entries of the run at start the times and the turn of e, which has their owner.
func (tx *Tx) rewriteRun(h *Head, g *group, start ID, e pendingEntry) error {
	if err := tx.boundRuns(); err != nil {
		return err
	}
	i, err := tx.runAt(h, g, start)
	if err != nil {
		return err
	}
	r := g.runs[i]
	if r.pendingEntry == e {
		return nil
	}
	tx.loosenGroup(h, g)
	tx.noteGroup(h, g, SectionHeld, r.start, r.ids[len(r.ids)-1])
	r.pendingEntry = e
	g.newPlace(r.due(), r.start, r.start)
	tx.changedRun(h, g, r)
	return tx.awaitTurn(h, e.turn)
}
