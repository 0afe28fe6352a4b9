package groups

import (
	"errors"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A leader may die after an XREADGROUP is committed, and before its reply has left. If the router just sent the read again, the
// consumer would get later entries, and never hear of the first ones. So the router names each attempt, the consumer's record
// keeps the IDs that it has delivered (store/group_results.go), and the router asks for them before it sends anything again:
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
	Name: "_xrecall", Arity: -9, Flags: command.Write | command.MovableKeys | command.Internal, Level: level.RecalledReads,
	Keys: XReadGroup.Keys, Group: "stream",
	Summary: "Answers the entries of an XREADGROUP whose reply was lost.",
	Work:    XReadGroup.Work,
	Run:     store.WithTx(runXRecall),
}

var (
	errForgottenRead = resp.Err("INDOUBT The entries of the read are no longer known")
	errFencedRead    = resp.Err("TRYAGAIN The read has come after its router gave it up. The command was not done.")
)

// errResultGone ends a recall that cannot list the entries of its attempt.
var errResultGone = errors.New("stream: the result of the attempt is gone")

// recall is the state of one _XRECALL.
type recall struct {
	tx       *store.Tx
	args     *command.Read
	limit    protocol.ReadLimit // only counts, because the attempt has kept within the bounds
	mentions map[string]int     // how often each key has come so far
	deleted  bool               // a pending entry has left its stream, and no other consumer is known to have it
}

func runXRecall(tx *store.Tx, argv [][]byte) (resp.Value, error) {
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
		return entries.ReadReply(tx, &a, reply, -r.limit.Memory)
	case r.deleted: // null would hide the loss
		return errForgottenRead, nil
	}
	return resp.NullArray(), fenceAttempt(tx, &a)
}

// entriesOf returns the entries for the next mention of a key.
func (r *recall) entriesOf(key []byte) ([]resp.Value, error) {
	h, g, err := groupOfAttempt(r.tx, key, r.args.Group)
	if g == nil || err != nil {
		return nil, err
	}
	c, err := r.tx.Consumer(h, g, r.args.Consumer)
	if c == nil || err != nil {
		return nil, err
	}
	results, known := c.Results.Of(r.args.Attempt)
	if !known {
		return nil, errResultGone
	}
	mention := r.mentions[string(key)]
	r.mentions[string(key)]++
	if mention >= len(results) || results[mention].Count == 0 {
		return nil, nil
	}
	return r.reread(h, g, c, &results[mention])
}

// groupOfAttempt returns the stream and the group from which an XREADGROUP of key has read, or nil. After a CONVERT, that stream is the origin.
func groupOfAttempt(tx *store.Tx, key, name []byte) (*store.Head, *store.Group, error) {
	h, g, _, err := tx.StreamGroup(key, name)
	if err != nil || !h.IsRoot() {
		return h, g, err
	}
	l, err := tx.LoadLayout(h)
	if err != nil || !l.HasOrigin() {
		return nil, nil, err
	}
	h, g, _, err = tx.StreamGroup(l.OriginName(), name)
	return h, g, err
}

// reread returns the entries of a result that are still meant for c.
func (r *recall) reread(h *store.Head, g *store.Group, c *store.Consumer, result *store.ReadResult) ([]resp.Value, error) {
	if len(result.Spans) == 0 {
		return nil, errResultGone
	}
	tx, take, live := r.tx, newReadTake(h.Name, r.args, &r.limit), uint64(0)
	var pendingGone uint64 // of the entries that came again
	entries := tx.EntryCursor(h)
	err := store.EachSpan(result.Spans, func(s store.IDSpan) error {
		add := func(id streamid.ID, raw []byte) (bool, error) {
			if tx.Ended(h, raw) {
				return true, tx.Step(1)
			}
			live++
			meant, err := r.isMeantFor(h, g, c, id, s)
			if err == nil && meant {
				err = r.add(&take, id, raw, s)
			}
			return true, keyspace.FirstError(err, tx.Step(1))
		}
		if s.First != s.Last {
			return tx.WalkEntries(h, s.First, s.Last, false, add)
		}
		raw, exists, err := entries.Get(s.First)
		if exists {
			_, err = add(s.First, raw)
		}
		if s.Again && (!exists || tx.Ended(h, raw)) {
			pendingGone++
		}
		return err
	})
	if err = keyspace.FirstError(err, entries.Close()); err != nil {
		return nil, err
	}
	if accounted := live + pendingGone; r.args.NoAck && accounted < result.Count {
		// These entries were never pending, so the trim that took them has counted no loss. A second recall must not count them again.
		retention.CountLost(tx, h, g, result.Count-accounted)
		result.Count = accounted
		tx.ChangedConsumer(h, g, c)
	}
	r.deleted = r.deleted || live < result.Count
	return take.Entries, nil
}

// isMeantFor reports whether nobody has taken the entry id of a span from c.
func (r *recall) isMeantFor(h *store.Head, g *store.Group, c *store.Consumer, id streamid.ID, s store.IDSpan) (bool, error) {
	if r.args.NoAck && !s.Again { // it was never pending
		return true, nil
	}
	p, pending, err := r.tx.GetPending(h, g, id)
	return pending && p.CID == c.CID, err
}

// add puts an entry of a span into the reply, as the attempt has.
func (r *recall) add(take *readTake, id streamid.ID, raw []byte, s store.IDSpan) error {
	v, err := entries.ReplyWith(id, raw, claimColumns(r.args))
	if err != nil {
		return err
	}
	if r.args.Claims {
		v.Elems[2] = resp.Int(s.IdleMS)
		v.Elems[3] = resp.Int(s.Deliveries)
	}
	take.Add(v)
	return nil
}

// fenceAttempt keeps an attempt from delivering anything later. A note in its first stream is enough; see isFenced.
func fenceAttempt(tx *store.Tx, a *command.Read) error {
	h, g, _, err := tx.StreamGroup(a.Keys[0], a.Group)
	if g == nil || h.IsRoot() || err != nil { // it would be refused anyway
		return err
	}
	c, err := Attend(tx, h, g, a.Consumer)
	if err != nil || c.Results.Has(a.Attempt) {
		return err
	}
	c.Results.Expire(tx.NowMS)
	c.Results.Put(store.ReadResult{Attempt: a.Attempt, AtMS: tx.NowMS})
	return nil
}

// storesResult reports whether the result of an XREADGROUP is stored. A router may learn of a new level before a leader does, so the option is
// ignored below that level, and not refused.
func storesResult(tx *store.Tx, a *command.Read) bool {
	return !a.Attempt.IsZero() && tx.Level >= level.RecalledReads
}

// isFenced reports whether an XREADGROUP, whose first stream is first, comes after its recall.
func isFenced(tx *store.Tx, a *command.Read, first *StreamRead) (bool, error) {
	if !storesResult(tx, a) {
		return false, nil
	}
	c, err := tx.Consumer(first.H, first.G, a.Consumer)
	return c != nil && c.Results.Has(a.Attempt), err
}

// storeResults notes what an XREADGROUP has delivered from each stream that it has come to.
func storeResults(tx *store.Tx, a *command.Read, reads []StreamRead) error {
	if !storesResult(tx, a) {
		return nil
	}
	for i := range reads {
		r := &reads[i]
		if !r.Begun {
			continue
		}
		c, err := tx.Consumer(r.H, r.G, a.Consumer)
		if err != nil {
			return err
		}
		if c == nil {
			continue
		}
		c.Results.Expire(tx.NowMS)
		if len(r.Entries) == 0 {
			c.Results.Supersede(a.Attempt)
		} else {
			c.Results.Put(store.ReadResult{Attempt: a.Attempt, AtMS: tx.NowMS, Count: uint64(len(r.Entries)), Spans: r.Listed.Finish(len(r.Entries))})
		}
		tx.ChangedConsumer(r.H, r.G, c)
	}
	return nil
}

// listNew notes that the reply has an entry that was never delivered. The position of the group has yet to pass it, unless the group is ordered.
func listNew(r *StreamRead, id streamid.ID) {
	l := &r.Listed
	isNext := l.Count > 0 && !l.Open.Again && !r.G.Ordered() && l.Open.Last == r.G.Delivered
	if isNext {
		l.Open.Last = id
		l.Count++
		return
	}
	l.Add(store.IDSpan{First: id, Last: id})
}
