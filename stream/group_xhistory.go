package streams

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"
	"slices"
	"strconv"

	"millrace/internal/base/mutant"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A consumer asks with XREADGROUP for its history: the entries that are pending for it. They may take
// megabytes, but all that changes is the number and the time of their deliveries. If a record did both, every
// replica would read the entries, while nothing else runs in the shard. So the router does it in two steps:
//
//	_XHISTORY …      a read on a view     answers the history and its seal
//	_XREVIEWED …     a record              counts the deliveries, if the history still has this seal
//
// The seal stands for everything that the history depends on. For example, if another client acknowledges one of the
// entries in between, the record changes nothing and answers null, and the router begins again. So the
// client gets the history as it was at the moment of the record.

// _XHISTORY, with the words of an XREADGROUP of one stream and an ID other than ">": answers
// [most, seal, reply]. reply is the answer of that XREADGROUP. _XREVIEWED wants the other two.
var xhistory = keyspace.Command{
	Command: command.Command{
		Name: "_xhistory", Arity: -7, Flags: command.ReadOnly | command.MovableKeys | command.Internal,
		Keys: xreadgroup.Keys, Group: "stream",
		Summary:    "Answers the pending entries of a consumer, and changes nothing.",
		Complexity: "O(N) for N entries.",
	},
	Run: withTx(runXHistory),
}

// _XREVIEWED most seal, and the words of the XREADGROUP after its name: counts one more delivery of the entries that are
// pending for the consumer after the ID, but of no more than most. It answers null, and changes nothing, if they do
// not have the seal.
var xreviewed = keyspace.Command{
	Command: command.Command{
		Name: "_xreviewed", Arity: -9, Flags: command.Write | command.MovableKeys | command.Internal,
		Keys: command.Keys{
			Access: "RW update",
			Find: func(argv [][]byte) []int {
				keys := command.ReadKeys(argv[reviewedWords:], true)
				for i := range keys {
					keys[i] += reviewedWords
				}
				return keys
			},
		},
		Group:      "stream",
		Summary:    "Counts deliveries of the pending entries of a consumer.",
		Complexity: "O(N) for N entries.",
	},
	Work: keyspace.Work{Fixed: 12 * maxReadGroupEntries},
	Run:  withTx(runXReviewed),
}

// reviewedWords is the number of words of _XREVIEWED before its last one that XREADGROUP does not have. The last one takes
// the place of XREADGROUP's name.
const reviewedWords = 2

func runXHistory(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	reads, refusal, err := tx.groupReads(&a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	r := &reads[0]
	c, err := tx.consumer(r.h, r.g, a.Consumer)
	if err != nil {
		return resp.Value{}, err
	}
	limit := groupLimit(&a, tx.Room(maxHistoryBytes))
	take := newReadTake(r.h.Name, &a, &limit)
	s := newSeal(r.h)
	if c != nil {
		// Whether an entry waits depends on the time, so only _XREVIEWED can tell.
		err = tx.eachOfHistory(r, c, &take, r.g.retry.usedUp, func(id ID, _ pendingEntry, exists bool) error {
			s.add(id, exists)
			return nil
		})
		if err != nil {
			return resp.Value{}, err
		}
	}
	most := len(take.entries)
	if !take.full() { // there must not be another entry when the deliveries are counted
		most++
	}
	reply := resp.Pairs(resp.Bulk(tx.DB.Name(a.Keys[0])), resp.Array(take.entries...))
	return resp.Array(resp.BulkString(strconv.Itoa(most)), resp.Bulk(s.sum()), reply), nil
}

func runXReviewed(tx *Tx, argv [][]byte) (resp.Value, error) {
	most, isInt := command.ParseInt(argv[1])
	a, refusal := command.ParseRead(argv[reviewedWords:], true)
	if refusal != nil || !isInt {
		return command.ErrSyntax, nil
	}
	reads, refusal, err := tx.groupReads(&a)
	if err != nil || refusal != nil {
		return resp.Null(), err
	}
	r := &reads[0]
	list, seal, err := tx.reviewed(r, a.Consumer, int(min(most, maxReadGroupEntries)))
	if tx.forgive(err) {
		return resp.Null(), nil // one record can end at the absent cold block, and this one cannot
	}
	if err != nil || !bytes.Equal(seal, argv[2]) && !mutant.SealIgnored {
		return resp.Null(), err
	}
	if slices.ContainsFunc(list, func(e reviewedEntry) bool { return tx.withholds(r.g, e.pendingEntry) }) {
		return resp.Null(), nil // the router leaves the call to one record, which takes these entries from the consumer
	}
	hasCompany := len(list) > 1 || a.Joined
	if hasCompany && slices.ContainsFunc(list, func(e reviewedEntry) bool { return tx.comesAlone(r.g, e.pendingEntry) }) {
		return resp.Null(), nil // another delivery was counted since _XHISTORY
	}
	if barred, err := tx.barsReviewed(r, &a, list); barred || err != nil {
		return resp.Null(), err
	}
	defer tx.uncounted(r.g)()
	c, err := tx.attend(r.h, r.g, a.Consumer)
	if err != nil {
		return resp.Value{}, err
	}
	for _, e := range list {
		if err := tx.deliverAgain(r, c, e.id, e.pendingEntry); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.OK, nil
}

// barsReviewed reports whether the rules of last deliveries withhold an entry of list. It changes nothing.
func (tx *Tx) barsReviewed(r *groupRead, a *command.Read, list []reviewedEntry) (bool, error) {
	c, err := tx.consumer(r.h, r.g, a.Consumer)
	if c == nil || err != nil {
		return false, err
	}
	t, err := tx.historyRetaker(r, c, a.Share != command.ShareWhole)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(list, func(e reviewedEntry) bool { return tx.bars(&t, r.g, e.pendingEntry) }), nil
}

// reviewedEntry is a pending entry that the stream still has.
type reviewedEntry struct {
	id ID
	pendingEntry
}

// reviewed returns the first entries, at most so many, that are pending for a consumer after r.after, and their
// seal. Those that were deleted from the stream are in the seal only.
func (tx *Tx) reviewed(r *groupRead, consumer []byte, most int) (list []reviewedEntry, seal []byte, err error) {
	if err := tx.settle(r.h); err != nil { // presence needs the exact ends
		return nil, nil, err
	}
	s := newSeal(r.h)
	c, err := tx.consumer(r.h, r.g, consumer)
	if err != nil {
		return nil, nil, err
	}
	from, end := r.after.Succ()
	if c == nil || end != nil {
		return nil, s.sum(), nil
	}
	stream := tx.presence(r.h)
	err = tx.eachOwned(r.h, r.g, c, from, MaxID, func(id ID, p pendingEntry) (bool, error) {
		if most == 0 {
			return false, nil
		}
		most--
		exists, err := stream.has(id)
		if exists {
			list = append(list, reviewedEntry{id, p})
		}
		s.add(id, exists)
		return true, err
	})
	return list, s.sum(), keyspace.FirstError(err, stream.close())
}

// seal stands for a history. It is the number of the stream's value, the number of its next group, and a hash of the IDs
// of the entries and of whether the stream still has each:
//
//	17-3-9f86d081884c7d659a2feaa0c55ad015
//
// The fields of an entry never change. Only after XSETID with a lower ID may another entry get the ID of a deleted one, and
// then the next group has another number; see Tx.mayReturn.
type seal struct {
	h    *Head
	hash hash.Hash
}

func newSeal(h *Head) seal { return seal{h, sha256.New()} }

func (s seal) add(id ID, exists bool) {
	b := id.appendBytes(make([]byte, 0, idBytes+1))
	if exists {
		b = append(b, 1)
	} else {
		b = append(b, 0)
	}
	s.hash.Write(b)
}

func (s seal) sum() []byte {
	return fmt.Appendf(nil, "%d-%d-%x", s.h.Number, s.h.NextGID, s.hash.Sum(nil)[:16])
}

// presence finds out which pending entries the stream still has. It reads an entry only if others of its chunk were
// deleted. After RESTORE or an upload it can be wrong, because such a chunk does not count deleted entries. Then the seals
// differ, and the router leaves the call to one record.
type presence struct {
	tx      *Tx
	h       *Head
	entries *entryCursor
	chunks  kv.Iterator // nil until the first look-up
	at      chunk       // of the latest look-up
}

func (tx *Tx) presence(h *Head) *presence { return &presence{tx: tx, h: h, entries: tx.entryCursor(h)} }

func (p *presence) close() error {
	err := p.entries.close()
	if p.chunks != nil {
		err = keyspace.FirstError(err, p.chunks.Close())
	}
	return err
}

// has reports whether the stream has the pending entry id. The IDs of the calls rise.
func (p *presence) has(id ID) (bool, error) {
	if p.h.Length == 0 || id.Less(p.h.First) || p.h.LastEntry.Less(id) {
		return false, nil
	}
	c, err := p.chunk(id)
	switch {
	case err != nil || c.Total == 0 || c.Last.Less(id):
		return false, err
	case c.Live == c.Total:
		return true, nil
	}
	raw, ok, err := p.entries.get(id)
	return ok, keyspace.FirstError(err, p.tx.StepRead(len(raw)))
}

// chunk returns the last chunk that starts at id or before. It is empty if there is none.
func (p *presence) chunk(id ID) (chunk, error) {
	h := p.h
	switch {
	case !id.Less(h.Tail.First):
		return h.Tail, nil
	case h.front.Live > 0 && !h.front.Last.Less(id):
		return h.front, nil
	case p.at.Total > 0 && !p.at.Last.Less(id):
		return p.at, nil
	}
	if p.chunks == nil {
		it, err := p.tx.KV.Iter(p.tx.bounds(h, kindChunk, ID{}, h.Tail.First))
		if err != nil {
			return chunk{}, fmt.Errorf("look for chunks of %q: %w", h.Name, err)
		}
		p.chunks = it
	}
	var err error
	p.at, _, err = chunkAt(p.chunks, p.chunks.SeekLT(append(p.tx.idKey(h, kindChunk, id), 0)))
	return p.at, err
}

// history returns the pending entries of the consumer after r.after, and counts one more delivery of
// each. A pending entry that was deleted from the stream is returned without fields, and not
// counted.
func (tx *Tx) history(r *groupRead, a *command.Read, limit *readLimit) ([]resp.Value, error) {
	defer tx.uncounted(r.g)()
	c, err := tx.attend(r.h, r.g, a.Consumer)
	if err != nil {
		return nil, err
	}
	take := newReadTake(r.h.Name, a, limit)
	r.unfinished = false
	t, err := tx.historyRetaker(r, c, a.Share != command.ShareWhole || len(a.Keys) > 1)
	if err != nil {
		return nil, err
	}
	withheld := func(p pendingEntry) bool { return tx.withholds(r.g, p) || tx.bars(&t, r.g, p) }
	err = tx.eachOfHistory(r, c, &take, withheld, func(id ID, p pendingEntry, exists bool) error {
		r.after = id // for a second pass
		switch {
		case !exists:
			return nil
		case withheld(p):
			return tx.withdrawOrRelease(r.h, r.g, id, p)
		}
		return tx.deliverAgain(r, c, id, p)
	})
	return take.entries, err
}

// historyRetaker returns the retaker for a history of c. One that is a piece of a read leaves all last deliveries to ">", because
// c may hold entries in the other pieces.
func (tx *Tx) historyRetaker(r *groupRead, c *consumer, isPiece bool) (retaker, error) {
	t, err := tx.newRetaker(r.h, r.g, c)
	t.barsLast = isPiece
	return t, err
}

// uncounted returns a function that takes back what the command has meanwhile noted for state.State.CountChanges, unless g has
// got a new consumer. Redis counts a read of a history in the same way.
func (tx *Tx) uncounted(g *group) func() {
	changed, consumers := tx.Changed, g.consumers
	return func() { tx.Changed = changed || g.consumers != consumers }
}

// eachOfHistory takes the pending entries of c after r.after, and then calls f on each. exists says whether
// the entry is still in the stream. One that is withheld is not taken, but f gets it. The walk ends after some thousands
// of those or at maxWalkBlockBytes, even if it has taken nothing.
func (tx *Tx) eachOfHistory(r *groupRead, c *consumer, take *readTake, withheld func(pendingEntry) bool,
	f func(id ID, p pendingEntry, exists bool) error,
) error {
	from, err := r.after.Succ()
	if err != nil {
		return nil // nothing follows the greatest ID
	}
	existing := tx.entryCursor(r.h)
	err = tx.eachOwned(r.h, r.g, c, from, MaxID, func(id ID, p pendingEntry) (bool, error) {
		if existing.exhausted() {
			take.left = 0
		}
		if take.full() {
			return false, nil
		}
		raw, ok, err := existing.get(id)
		if err != nil {
			return false, tx.cutAt(r, take.limit, err)
		}
		if ok = ok && !tx.ended(r.h, raw); ok && withheld(p) {
			take.limit.skips -= 2 + len(raw)/keyspace.ReadUnit
			r.unfinished = take.limit.skips <= 0 && take.limit.heldSkips > 0
			return take.limit.skips > 0, f(id, p, ok)
		}
		if ok && tx.comesAlone(r.g, p) && !take.limit.admitsLast() {
			r.unfinished = true
			return false, nil
		}
		v := resp.Array(idValue(id), resp.NullArray())
		if ok {
			if v, err = entryValue(id, raw); err != nil {
				return false, err
			}
		}
		take.add(v)
		return true, f(id, p, ok)
	})
	return keyspace.FirstError(err, existing.close())
}

// deliverAgain counts one more delivery of the pending entry id to its owner c.
func (tx *Tx) deliverAgain(r *groupRead, c *consumer, id ID, p pendingEntry) error {
	p.time = uint64(tx.NowMS)
	p.delivered()
	return tx.movePending(r.h, r.g, id, c, p)
}
