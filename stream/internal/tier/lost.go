package tier

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A manifest does not name its stream, because RENAME would have to rewrite it. So a check of the bucket walks the keys of
// a shard. The blocks that it finds lost can be dropped: that is an XDEL of all their entries, which needs only the chunks.

// usedStep is the number of keys and segments after which a page of _TIERUSED ends.
const usedStep = 250

// _TIERUSED cursor: see cold.UsedCommand.
var tierUsed = keyspace.Command{
	Name: "_tierused", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.LostSegments,
	Summary: "Lists the segments with live entries of a shard, and their streams.",
	Run:     store.WithTx(runTierUsed),
}

func runTierUsed(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	var start keyspace.Place
	var startID streamid.ID
	id, startKey, resumes := bytes.Cut(argv[1], []byte(" "))
	if resumes {
		ids, refusal := protocol.ParseIDs([][]byte{id})
		if refusal != nil {
			return *refusal, nil
		}
		start, _, _ = keyspace.ParseIndexKey(keyspace.IndexKey(startKey))
		startID = ids[0]
	}
	w := usedWalk{Tx: tx}
	if sys, err := tx.System(); err != nil || !sys.Tiered {
		return w.page.Reply(), err
	}
	err := tx.EachKey(start, func(p keyspace.Place, name []byte) (bool, error) {
		switch order := bytes.Compare(name, startKey); {
		case p != start || order > 0:
			return w.addStream(name, streamid.ID{})
		case order == 0:
			return w.addStream(name, startID)
		}
		return true, nil
	})
	return w.page.Reply(), err
}

// usedWalk builds a page of _TIERUSED.
type usedWalk struct {
	store.Walk
	page cold.UsedPage
	rows int // of the segments so far
}

// endsAt reports whether the page is full. The next one then begins at an ID of a stream.
func (w *usedWalk) endsAt(name []byte, id streamid.ID) bool {
	if w.Work >= usedStep || w.rows >= 32*cold.SegmentBlocks {
		w.page.Next = cold.UsedCursor(name, id.String())
	}
	return w.page.Next != nil
}

// addStream adds the segments of a stream that end at from or later, and reports whether the page has room for more.
func (w *usedWalk) addStream(name []byte, from streamid.ID) (more bool, err error) {
	if w.endsAt(name, from) {
		return false, nil
	}
	h, err := w.Stream(name)
	if err != nil || h == nil || !h.HasCold() {
		return true, err
	}
	for {
		s, err := w.Tx.SegmentFrom(h, from)
		if err != nil || len(s.Rows) == 0 {
			return true, err
		}
		used, anyLive := cold.UsedSegment{Segment: s, Key: bytes.Clone(name), Live: make([]bool, len(s.Rows))}, false
		it := w.Tx.ColdIter(h, s.Rows[0].First, store.LastOf(&s))
		for ok := it.BlockFrom(it.From); ok; ok = it.NextBlock(+1) {
			used.Live[it.Row], anyLive = true, true
		}
		if anyLive {
			w.page.Segments = append(w.page.Segments, used)
		}
		w.Read(name)
		w.rows += len(s.Rows)
		if it.Err != nil || !store.LastOf(&s).Less(h.Tier.Last) {
			return true, it.Err
		}
		if from = streamid.Following(store.LastOf(&s)); w.endsAt(name, from) {
			return false, nil
		}
	}
}

// _TIERDROP name object id …: see cold.DropCommand. Each ID is the last one of a block.
var tierDrop = keyspace.Command{
	Name: "_tierdrop", Arity: -4, Flags: command.Write | command.Internal, Group: "server", Level: level.LostSegments,
	Summary: "Deletes the entries of cold blocks that are lost.",
	Work:    keyspace.Work{Fixed: tierBegin.Work.Fixed, Word: retention.TrimBlockWork},
	Run:     store.WithTx(runTierDrop),
}

func runTierDrop(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := protocol.ParseIDs(argv[3:])
	if refusal != nil || len(ids) > cold.SegmentBlocks || tx.Level < level.LostSegments {
		return command.ErrSyntax, nil
	}
	h, err := tieredStream(tx, argv[1])
	if h == nil || !h.HasCold() {
		return resp.Int(0), err
	}
	before, it := h.Length, tx.ColdIter(h, streamid.ID{}, streamid.Max)
	for _, id := range ids {
		if !it.RowFrom(id) || it.Ref().Object != string(argv[2]) || it.Ref().Last != id {
			if it.Err != nil {
				return resp.Value{}, it.Err
			}
			continue
		}
		if err := dropLostBlock(tx, h, &it.Ref().Row); err != nil {
			return resp.Value{}, err
		}
	}
	return protocol.CountValue(before - h.Length), nil
}

// dropLostBlock deletes the live entries of a block of h, if it has any. As after XDEL, they stay pending in groups.
func dropLostBlock(tx *store.Tx, h *store.Head, row *cold.Row) error {
	g, err := tx.GapsOf(h, row)
	if err != nil || g.None() || g.Live.To.Less(h.First) {
		return err
	}
	c, ok, err := retention.ChunkFrom(tx, h, g.Live.To)
	if err != nil || !ok || g.Live.To.Less(c.First) {
		return err
	}
	h.MaxDeleted = streamid.Greater(h.MaxDeleted, g.Live.To) // so that no group computes its lag across the hole
	h.Ahead = h.Ahead[:0]
	h.Next.Reset()
	return retention.DropColdBlock(tx, h, c)
}
