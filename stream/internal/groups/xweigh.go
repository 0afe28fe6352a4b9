package groups

import (
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// _XWEIGH, with the words of an XREADGROUP of new entries: answers about how many bytes its reply may have at most, or -1 if
// that depends on entries which it does not find cheaply. A delivery cannot be taken back, so the router asks
// this before it reads from many shards at once.
var xweigh = keyspace.Command{
	Name: "_xweigh", Arity: -7, Flags: command.ReadOnly | command.MovableKeys | command.Internal, Level: level.RepliesFit,
	Keys: XReadGroup.Keys, Group: "stream",
	Summary: "Estimates the size of the reply to an XREADGROUP.",
	Run:     store.WithTx(runXWeigh),
}

// maxWeighedChunks bounds the records that one _XWEIGH reads.
const maxWeighedChunks = 4096

func runXWeigh(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	reads, refusal, err := PrepareReads(tx, &a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	w := weighing{chunksLeft: maxWeighedChunks}
	for i := range reads {
		r := &reads[i]
		known, err := deliversInOrder(tx, r)
		if known && err == nil && r.HasNew() {
			err = weigh(tx, r, uint64(cmp.Or(a.Count, MaxReadGroupEntries)), &w)
		}
		if err != nil || !known || w.chunksLeft <= 0 {
			return resp.Int(-1), err
		}
	}
	if w.largest == 0 {
		return resp.Int(0), nil
	}
	return resp.Int(protocol.MaxReadGroupBytes + int64(w.largest)), nil
}

// deliversInOrder reports whether the read r can only get the entries right behind the position of its group.
func deliversInOrder(tx *store.Tx, r *StreamRead) (bool, error) {
	g := r.G
	passesOver := g.Ordered() || g.Retry != nil && g.Retry.Filter != ""
	switch {
	case passesOver && r.HasNew(), g.ReadyParked(r.H) > 0, g.Refilters(), r.Claims && g.Pending > 0:
		return false, nil
	case !g.Retry.On():
		return true, nil
	}
	due, _, err := nextRetry(tx, r.H, g)
	return !due, err
}

// weighing is the state of one _XWEIGH.
type weighing struct {
	largest    uint64 // bytes of a chunk
	chunksLeft int
}

// weigh looks at the chunks from which r may deliver so many new entries.
func weigh(tx *store.Tx, r *StreamRead, count uint64, w *weighing) error {
	h := r.H
	first, ok, err := retention.ChunkFrom(tx, h, streamid.Greater(streamid.Following(r.G.Delivered), h.First))
	if !ok {
		return err
	}
	w.largest = max(w.largest, first.Bytes) // its entries are not counted, because most may be delivered already
	if first.First == h.Tail.First {
		return nil
	}
	var entries, bytes uint64
	hasRoom := func() bool { return entries < count && bytes < protocol.MaxReadGroupBytes && w.chunksLeft > 0 }
	lo, hi := tx.Bounds(h, store.KindChunk, streamid.Following(first.Last), h.Tail.First)
	err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		c, err := store.DecodeChunk(store.IDOfKey(key), value)
		w.largest = max(w.largest, c.Bytes)
		w.chunksLeft--
		entries += c.Live
		bytes += c.Size()
		return hasRoom(), err
	})
	if hasRoom() {
		w.largest = max(w.largest, h.Tail.Bytes)
	}
	return err
}
