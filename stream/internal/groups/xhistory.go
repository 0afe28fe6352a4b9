package groups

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
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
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
	Name: "_xhistory", Arity: -7, Flags: command.ReadOnly | command.MovableKeys | command.Internal,
	Keys: XReadGroup.Keys, Group: "stream",
	Summary:    "Answers the pending entries of a consumer, and changes nothing.",
	Complexity: "O(N) for N entries.",
	Run:        store.WithTx(runXHistory),
}

// _XREVIEWED most seal, and the words of the XREADGROUP after its name: counts one more delivery of the entries that are
// pending for the consumer after the ID, but of no more than most. It answers null, and changes nothing, if they do
// not have the seal.
var xreviewed = keyspace.Command{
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
	Work:       keyspace.Work{Fixed: 12 * MaxReadGroupEntries},
	Run:        store.WithTx(runXReviewed),
}

// reviewedWords is the number of words of _XREVIEWED before its last one that XREADGROUP does not have. The last one takes
// the place of XREADGROUP's name.
const reviewedWords = 2

func runXHistory(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	reads, refusal, err := PrepareReads(tx, &a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	r := &reads[0]
	c, err := tx.Consumer(r.H, r.G, a.Consumer)
	if err != nil {
		return resp.Value{}, err
	}
	limit := groupLimit(&a, tx.Room(maxHistoryBytes))
	take := newReadTake(r.H.Name, &a, &limit)
	s := newSeal(r.H)
	if c != nil {
		// Whether an entry waits depends on the time, so only _XREVIEWED can tell.
		err = eachOfHistory(tx, r, c, &take, r.G.Retry.UsedUp, func(id streamid.ID, _ store.PendingEntry, exists bool) error {
			s.add(id, exists)
			return nil
		})
		if err != nil {
			return resp.Value{}, err
		}
	}
	most := len(take.Entries)
	if !take.Full() { // there must not be another entry when the deliveries are counted
		most++
	}
	reply := resp.Pairs(resp.Bulk(tx.DB.Name(a.Keys[0])), resp.Array(take.Entries...))
	return resp.Array(resp.BulkString(strconv.Itoa(most)), resp.Bulk(s.sum()), reply), nil
}

func runXReviewed(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	most, isInt := command.ParseInt(argv[1])
	a, refusal := command.ParseRead(argv[reviewedWords:], true)
	if refusal != nil || !isInt {
		return command.ErrSyntax, nil
	}
	reads, refusal, err := PrepareReads(tx, &a)
	if err != nil || refusal != nil {
		return resp.Null(), err
	}
	r := &reads[0]
	list, seal, err := reviewedEntries(tx, r, a.Consumer, int(min(most, MaxReadGroupEntries)))
	if tx.Forgive(err) {
		return resp.Null(), nil // one record can end at the absent cold block, and this one cannot
	}
	if err != nil || !bytes.Equal(seal, argv[2]) && !mutant.SealIgnored {
		return resp.Null(), err
	}
	if slices.ContainsFunc(list, func(e reviewedEntry) bool { return HistoryWithholds(tx, r.G, e.PendingEntry) }) {
		return resp.Null(), nil // the router leaves the call to one record, which takes these entries from the consumer
	}
	hasCompany := len(list) > 1 || a.Joined
	if hasCompany && slices.ContainsFunc(list, func(e reviewedEntry) bool { return comesAlone(tx, r.G, e.PendingEntry) }) {
		return resp.Null(), nil // another delivery was counted since _XHISTORY
	}
	if barred, err := barsReviewed(tx, r, &a, list); barred || err != nil {
		return resp.Null(), err
	}
	defer Uncounted(tx, r.G)()
	c, err := Attend(tx, r.H, r.G, a.Consumer)
	if err != nil {
		return resp.Value{}, err
	}
	for _, e := range list {
		if err := DeliverAgain(tx, r, c, e.id, e.PendingEntry); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.OK, nil
}

// barsReviewed reports whether the rules of last deliveries withhold an entry of list. It changes nothing.
func barsReviewed(tx *store.Tx, r *StreamRead, a *command.Read, list []reviewedEntry) (bool, error) {
	c, err := tx.Consumer(r.H, r.G, a.Consumer)
	if c == nil || err != nil {
		return false, err
	}
	t, err := historyRetaker(tx, r, c, a.Share != command.ShareWhole)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(list, func(e reviewedEntry) bool { return t.Bars(tx, r.G, e.PendingEntry) }), nil
}

// reviewedEntry is a pending entry that the stream still has.
type reviewedEntry struct {
	id streamid.ID
	store.PendingEntry
}

// reviewedEntries returns the first entries, at most so many, that are pending for a consumer after r.After, and their
// seal. Those that were deleted from the stream are in the seal only.
func reviewedEntries(tx *store.Tx, r *StreamRead, consumer []byte, most int) (list []reviewedEntry, seal []byte, err error) {
	if err := tx.Settle(r.H); err != nil { // presence needs the exact ends
		return nil, nil, err
	}
	s := newSeal(r.H)
	c, err := tx.Consumer(r.H, r.G, consumer)
	if err != nil {
		return nil, nil, err
	}
	from, end := r.After.Succ()
	if c == nil || end != nil {
		return nil, s.sum(), nil
	}
	stream := newPresence(tx, r.H)
	err = tx.EachOwned(r.H, r.G, c, from, streamid.Max, func(id streamid.ID, p store.PendingEntry) (bool, error) {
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
// then the next group has another number; see entries.mayReturn.
type seal struct {
	h    *store.Head
	hash hash.Hash
}

func newSeal(h *store.Head) seal { return seal{h, sha256.New()} }

func (s seal) add(id streamid.ID, exists bool) {
	b := id.AppendBytes(make([]byte, 0, streamid.Size+1))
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
	tx      *store.Tx
	h       *store.Head
	entries *store.EntryCursor
	chunks  kv.Iterator // nil until the first look-up
	at      store.Chunk // of the latest look-up
}

func newPresence(tx *store.Tx, h *store.Head) *presence {
	return &presence{tx: tx, h: h, entries: tx.EntryCursor(h)}
}

func (p *presence) close() error {
	err := p.entries.Close()
	if p.chunks != nil {
		err = keyspace.FirstError(err, p.chunks.Close())
	}
	return err
}

// has reports whether the stream has the pending entry id. The IDs of the calls rise.
func (p *presence) has(id streamid.ID) (bool, error) {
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
	raw, ok, err := p.entries.Get(id)
	return ok, keyspace.FirstError(err, p.tx.StepRead(len(raw)))
}

// chunk returns the last chunk that starts at id or before. It is empty if there is none.
func (p *presence) chunk(id streamid.ID) (store.Chunk, error) {
	h := p.h
	switch {
	case !id.Less(h.Tail.First):
		return h.Tail, nil
	case h.Front.Live > 0 && !h.Front.Last.Less(id):
		return h.Front, nil
	case p.at.Total > 0 && !p.at.Last.Less(id):
		return p.at, nil
	}
	if p.chunks == nil {
		it, err := p.tx.KV.Iter(p.tx.Bounds(h, store.KindChunk, streamid.ID{}, h.Tail.First))
		if err != nil {
			return store.Chunk{}, fmt.Errorf("look for chunks of %q: %w", h.Name, err)
		}
		p.chunks = it
	}
	var err error
	p.at, _, err = store.ChunkAt(p.chunks, p.chunks.SeekLT(append(p.tx.IDKey(h, store.KindChunk, id), 0)))
	return p.at, err
}
