package streams

import (
	"errors"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A leader may die after an XREADGROUP is committed, and before its reply has left. If the router just sent the read again, the
// consumer would get later entries, and never hear of the first ones. So the router names each attempt, the consumer's record
// keeps the IDs that it has delivered (group_results.go), and the router asks for them before it sends anything again:
//
//	command                                        reply                pending for c
//	XREADGROUP _ATTEMPT 7 GROUP g c COUNT 2 … >    1-0 2-0, but lost    1-0 2-0
//	XCLAIM s g d 0 2-0                             2-0                  1-0
//	_XRECALL _ATTEMPT 7 GROUP g c COUNT 2 … >      1-0                  1-0
//
// A recall is no delivery, so it counts none and spends no RATE. If only a link has broken, the attempt may still be on its way, or
// blocked in the leader. So a recall that finds nothing also fences the attempt, which is refused from then on.

// _XRECALL, with the words of an XREADGROUP of new entries that has _ATTEMPT: answers again what that attempt has delivered, without the
// entries that the consumer has lost since. It answers null if nothing is left, and an error if it cannot tell. It needs
// no envelope for partitions, because no change of a layout moves a consumer's record to another slot.
var xrecall = keyspace.Command{
	Command: command.Command{
		Name: "_xrecall", Arity: -9, Flags: command.Write | command.MovableKeys | command.Internal, Level: level.RecalledReads,
		Keys: xreadgroup.Keys, Group: "stream",
		Summary: "Answers the entries of an XREADGROUP whose reply was lost.",
	},
	Work: xreadgroup.Work,
	Run:  withTx(runXRecall),
}

var (
	errForgottenRead = resp.Err("INDOUBT The entries of the read are no longer known")
	errFencedRead    = resp.Err("TRYAGAIN The read has come after its router gave it up. The command was not done.")
)

// errResultGone ends a recall that cannot list the entries of its attempt.
var errResultGone = errors.New("stream: the result of the attempt is gone")

// recall is the state of one _XRECALL.
type recall struct {
	tx       *Tx
	args     *command.Read
	limit    readLimit      // only counts, because the attempt has kept within the bounds
	mentions map[string]int // how often each key has come so far
	deleted  bool           // a pending entry has left its stream, and no other consumer is known to have it
}

func runXRecall(tx *Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.RecalledReads {
		return keyspace.ErrEarly, nil
	}
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil || a.Attempt.IsZero() {
		return command.ErrSyntax, nil
	}
	r := recall{tx: tx, args: &a, mentions: make(map[string]int, 1)}
	var reply []resp.Value
	for _, key := range a.Keys {
		entries, err := r.entriesOf(key)
		if errors.Is(err, errResultGone) {
			return errForgottenRead, nil
		}
		if err != nil {
			return resp.Value{}, err
		}
		if len(entries) > 0 {
			reply = append(reply, resp.Bulk(tx.DB.Name(key)), resp.Array(entries...))
		}
	}
	switch {
	case reply != nil:
		return tx.readReply(&a, reply, -r.limit.memory)
	case r.deleted: // null would hide the loss
		return errForgottenRead, nil
	}
	return resp.NullArray(), tx.fenceAttempt(&a)
}

// entriesOf returns the entries for the next mention of a key.
func (r *recall) entriesOf(key []byte) ([]resp.Value, error) {
	h, g, err := r.tx.groupOfAttempt(key, r.args.Group)
	if g == nil || err != nil {
		return nil, err
	}
	c, err := r.tx.consumer(h, g, r.args.Consumer)
	if c == nil || err != nil {
		return nil, err
	}
	results, known := c.results.of(r.args.Attempt)
	if !known {
		return nil, errResultGone
	}
	mention := r.mentions[string(key)]
	r.mentions[string(key)]++
	if mention >= len(results) || results[mention].count == 0 {
		return nil, nil
	}
	return r.reread(h, g, c, &results[mention])
}

// groupOfAttempt returns the stream and the group from which an XREADGROUP of key has read, or nil. After a CONVERT, that stream is the origin.
func (tx *Tx) groupOfAttempt(key, name []byte) (*Head, *group, error) {
	h, g, _, err := tx.streamGroup(key, name)
	if err != nil || !h.isRoot() {
		return h, g, err
	}
	l, err := tx.layout(h)
	if err != nil || !l.HasOrigin() {
		return nil, nil, err
	}
	h, g, _, err = tx.streamGroup(l.OriginName(), name)
	return h, g, err
}

// reread returns the entries of a result that are still meant for c.
func (r *recall) reread(h *Head, g *group, c *consumer, result *readResult) ([]resp.Value, error) {
	if len(result.spans) == 0 {
		return nil, errResultGone
	}
	tx, take, live := r.tx, newReadTake(h.Name, r.args, &r.limit), uint64(0)
	var pendingGone uint64 // of the entries that came again
	entries := tx.entryCursor(h)
	err := eachSpan(result.spans, func(s idSpan) error {
		add := func(id ID, raw []byte) (bool, error) {
			if tx.ended(h, raw) {
				return true, tx.Step(1)
			}
			live++
			meant, err := r.isMeantFor(h, g, c, id, s)
			if err == nil && meant {
				err = r.add(&take, id, raw, s)
			}
			return true, keyspace.FirstError(err, tx.Step(1))
		}
		if s.first != s.last {
			return tx.walkEntries(h, s.first, s.last, false, add)
		}
		raw, exists, err := entries.get(s.first)
		if exists {
			_, err = add(s.first, raw)
		}
		if s.again && (!exists || tx.ended(h, raw)) {
			pendingGone++
		}
		return err
	})
	if err = keyspace.FirstError(err, entries.close()); err != nil {
		return nil, err
	}
	if accounted := live + pendingGone; r.args.NoAck && accounted < result.count {
		// These entries were never pending, so the trim that took them has counted no loss. A second recall must not count them again.
		tx.countLost(h, g, result.count-accounted)
		result.count = accounted
		tx.changedConsumer(h, g, c)
	}
	r.deleted = r.deleted || live < result.count
	return take.entries, nil
}

// isMeantFor reports whether nobody has taken the entry id of a span from c.
func (r *recall) isMeantFor(h *Head, g *group, c *consumer, id ID, s idSpan) (bool, error) {
	if r.args.NoAck && !s.again { // it was never pending
		return true, nil
	}
	p, pending, err := r.tx.getPending(h, g, id)
	return pending && p.cid == c.cid, err
}

// add puts an entry of a span into the reply, as the attempt has.
func (r *recall) add(take *readTake, id ID, raw []byte, s idSpan) error {
	v, err := entryValueWith(id, raw, claimColumns(r.args))
	if err != nil {
		return err
	}
	if r.args.Claims {
		v.Elems[2] = resp.Int(s.idleMS)
		v.Elems[3] = resp.Int(s.deliveries)
	}
	take.add(v)
	return nil
}

// fenceAttempt keeps an attempt from delivering anything later. A note in its first stream is enough; see Tx.isFenced.
func (tx *Tx) fenceAttempt(a *command.Read) error {
	h, g, _, err := tx.streamGroup(a.Keys[0], a.Group)
	if g == nil || h.isRoot() || err != nil { // it would be refused anyway
		return err
	}
	c, err := tx.attend(h, g, a.Consumer)
	if err != nil || c.results.has(a.Attempt) {
		return err
	}
	c.results.expire(tx.NowMS)
	c.results.put(readResult{attempt: a.Attempt, atMS: tx.NowMS})
	return nil
}

// tracks reports whether the result of an XREADGROUP is stored. A router may learn of a new level before a leader does, so the option is
// ignored below that level, and not refused.
func (tx *Tx) tracks(a *command.Read) bool {
	return !a.Attempt.IsZero() && tx.Level >= level.RecalledReads
}

// isFenced reports whether an XREADGROUP, whose first stream is first, comes after its recall.
func (tx *Tx) isFenced(a *command.Read, first *groupRead) (bool, error) {
	if !tx.tracks(a) {
		return false, nil
	}
	c, err := tx.consumer(first.h, first.g, a.Consumer)
	return c != nil && c.results.has(a.Attempt), err
}

// storeResults notes what an XREADGROUP has delivered from each stream that it has come to.
func (tx *Tx) storeResults(a *command.Read, reads []groupRead) error {
	if !tx.tracks(a) {
		return nil
	}
	for i := range reads {
		r := &reads[i]
		if !r.begun {
			continue
		}
		c, err := tx.consumer(r.h, r.g, a.Consumer)
		if err != nil {
			return err
		}
		if c == nil {
			continue
		}
		c.results.expire(tx.NowMS)
		if len(r.entries) == 0 {
			c.results.supersede(a.Attempt)
		} else {
			c.results.put(readResult{attempt: a.Attempt, atMS: tx.NowMS, count: uint64(len(r.entries)), spans: r.listed.finish(len(r.entries))})
		}
		tx.changedConsumer(r.h, r.g, c)
	}
	return nil
}

// listNew notes that the reply has an entry that was never delivered. The position of the group has yet to pass it, unless the group is ordered.
func (r *groupRead) listNew(id ID) {
	l := &r.listed
	isNext := l.count > 0 && !l.open.again && !r.g.ordered() && l.open.last == r.g.delivered
	if isNext {
		l.open.last = id
		l.count++
		return
	}
	l.add(idSpan{first: id, last: id})
}

// addAgain takes a pending entry that comes again. v is its reply.
func (t *readTake) addAgain(id ID, v resp.Value) {
	if t.tracked != nil {
		s := idSpan{first: id, last: id, again: true}
		if len(v.Elems) > 2 {
			s.idleMS = v.Elems[2].Int
			s.deliveries = v.Elems[3].Int
		}
		t.tracked.listed.add(s)
	}
	t.add(v)
}

// dropLargeResult forgets the spans of the result to which p belongs, if they are many. p has just ended, so its reply has most
// likely arrived. Otherwise each further XACK would write these spans again.
func (tx *Tx) dropLargeResult(h *Head, g *group, p pendingEntry) error {
	if p.cid == 0 {
		return nil
	}
	c, err := tx.consumerByCID(h, g, p.cid)
	if err != nil || c.results.largeBytes == 0 {
		return err
	}
	belongs := func(r readResult) bool { return r.largeBytes() > 0 && r.atMS == int64(p.time) }
	if i := slices.IndexFunc(c.results.list, belongs); i >= 0 {
		c.results.largeBytes -= c.results.list[i].largeBytes()
		c.results.list[i].spans = nil
		tx.changedConsumer(h, g, c)
	}
	return nil
}
