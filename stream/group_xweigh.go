package streams

import (
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// _XWEIGH, with the words of an XREADGROUP of new entries: answers about how many bytes its reply may have at most, or -1 if
// that depends on entries which it does not find cheaply. A delivery cannot be taken back, so the router asks
// this before it reads from many shards at once.
var xweigh = keyspace.Command{
	Command: command.Command{
		Name: "_xweigh", Arity: -7, Flags: command.ReadOnly | command.MovableKeys | command.Internal, Level: level.RepliesFit,
		Keys: xreadgroup.Keys, Group: "stream",
		Summary: "Estimates the size of the reply to an XREADGROUP.",
	},
	Run: withTx(runXWeigh),
}

// maxWeighedChunks bounds the records that one _XWEIGH reads.
const maxWeighedChunks = 4096

func runXWeigh(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	reads, refusal, err := tx.groupReads(&a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	w := weighing{chunksLeft: maxWeighedChunks}
	for i := range reads {
		r := &reads[i]
		known, err := tx.deliversInOrder(r)
		if known && err == nil && r.hasNew() {
			err = tx.weigh(r, uint64(cmp.Or(a.Count, maxReadGroupEntries)), &w)
		}
		if err != nil || !known || w.chunksLeft <= 0 {
			return resp.Int(-1), err
		}
	}
	if w.largest == 0 {
		return resp.Int(0), nil
	}
	return resp.Int(MaxReadGroupBytes + int64(w.largest)), nil
}

// deliversInOrder reports whether the read r can only get the entries right behind the position of its group.
func (tx *Tx) deliversInOrder(r *groupRead) (bool, error) {
	g := r.g
	passesOver := g.ordered() || g.retry != nil && g.retry.filter != ""
	switch {
	case passesOver && r.hasNew(), g.readyParked(r.h) > 0, g.refilters(), r.claims && g.pending > 0:
		return false, nil
	case !g.retry.on():
		return true, nil
	}
	due, _, err := tx.nextRetry(r.h, g)
	return !due, err
}

// weighing is the state of one _XWEIGH.
type weighing struct {
	largest    uint64 // bytes of a chunk
	chunksLeft int
}

// weigh looks at the chunks from which r may deliver so many new entries.
func (tx *Tx) weigh(r *groupRead, count uint64, w *weighing) error {
	h := r.h
	first, ok, err := tx.chunkFrom(h, maxID(following(r.g.delivered), h.First))
	if !ok {
		return err
	}
	w.largest = max(w.largest, first.Bytes) // its entries are not counted, because most may be delivered already
	if first.First == h.Tail.First {
		return nil
	}
	var entries, bytes uint64
	hasRoom := func() bool { return entries < count && bytes < MaxReadGroupBytes && w.chunksLeft > 0 }
	lo, hi := tx.bounds(h, kindChunk, following(first.Last), h.Tail.First)
	err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		c, err := decodeChunk(idOfKey(key), value)
		w.largest = max(w.largest, c.Bytes)
		w.chunksLeft--
		entries += c.Live
		bytes += c.size()
		return hasRoom(), err
	})
	if hasRoom() {
		w.largest = max(w.largest, h.Tail.Bytes)
	}
	return err
}
