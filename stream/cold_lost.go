package streams

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A manifest does not name its stream, because RENAME would have to rewrite it. So a check of the bucket walks the keys of
// a shard. The blocks that it finds lost can be dropped: that is an XDEL of all their entries, which needs only the chunks.

// usedStep is the number of keys and segments after which a page of _TIERUSED ends.
const usedStep = 250

// _TIERUSED cursor: see cold.UsedCommand.
var tierUsed = keyspace.Command{
	Command: command.Command{
		Name: "_tierused", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.Four,
		Summary: "Lists the segments with live entries of a shard, and their streams.",
	},
	Run: withTx(runTierUsed),
}

func runTierUsed(tx *Tx, argv [][]byte) (resp.Value, error) {
	var start keyspace.Place
	var startID ID
	id, startKey, resumes := bytes.Cut(argv[1], []byte(" "))
	if resumes {
		ids, refusal := parseIDs([][]byte{id})
		if refusal != nil {
			return *refusal, nil
		}
		start, _, _ = keyspace.ParseIndexKey(keyspace.IndexKey(startKey))
		startID = ids[0]
	}
	w := usedWalk{censusWalk: censusWalk{tx: tx}}
	if sys, err := tx.System(); err != nil || !sys.Tiered {
		return w.page.Reply(), err
	}
	err := tx.EachKey(start, func(p keyspace.Place, name []byte) (bool, error) {
		switch order := bytes.Compare(name, startKey); {
		case p != start || order > 0:
			return w.addStream(name, ID{})
		case order == 0:
			return w.addStream(name, startID)
		}
		return true, nil
	})
	return w.page.Reply(), err
}

// usedWalk builds a page of _TIERUSED.
type usedWalk struct {
	censusWalk
	page cold.UsedPage
	rows int // of the segments so far
}

// endsAt reports whether the page is full. The next one then begins at an ID of a stream.
func (w *usedWalk) endsAt(name []byte, id ID) bool {
	if w.work >= usedStep || w.rows >= 32*cold.SegmentBlocks {
		w.page.Next = cold.UsedCursor(name, id.String())
	}
	return w.page.Next != nil
}

// addStream adds the segments of a stream that end at from or later, and reports whether the page has room for more.
func (w *usedWalk) addStream(name []byte, from ID) (more bool, err error) {
	if w.endsAt(name, from) {
		return false, nil
	}
	h, err := w.stream(name)
	if err != nil || h == nil || !h.hasCold() {
		return true, err
	}
	for {
		s, err := w.tx.segmentFrom(h, from)
		if err != nil || len(s.Rows) == 0 {
			return true, err
		}
		used, anyLive := cold.UsedSegment{Segment: s, Key: bytes.Clone(name), Live: make([]bool, len(s.Rows))}, false
		it := w.tx.coldIter(h, ID(s.Rows[0].First), lastOf(&s))
		for ok := it.blockFrom(it.from); ok; ok = it.nextBlock(+1) {
			used.Live[it.row], anyLive = true, true
		}
		if anyLive {
			w.page.Segments = append(w.page.Segments, used)
		}
		w.read(name)
		w.rows += len(s.Rows)
		if it.err != nil || !lastOf(&s).Less(h.tier.last) {
			return true, it.err
		}
		if from = following(lastOf(&s)); w.endsAt(name, from) {
			return false, nil
		}
	}
}

// _TIERDROP name object id …: see cold.DropCommand. Each ID is the last one of a block.
var tierDrop = keyspace.Command{
	Command: command.Command{
		Name: "_tierdrop", Arity: -4, Flags: command.Write | command.Internal, Group: "server", Level: level.Four,
		Summary: "Deletes the entries of cold blocks that are lost.",
	},
	Work: keyspace.Work{Fixed: tierBegin.Work.Fixed, Word: trimBlockWork},
	Run:  withTx(runTierDrop),
}

func runTierDrop(tx *Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := parseIDs(argv[3:])
	if refusal != nil || len(ids) > cold.SegmentBlocks || tx.Level < level.Four {
		return command.ErrSyntax, nil
	}
	h, err := tx.tieredStream(argv[1])
	if h == nil || !h.hasCold() {
		return resp.Int(0), err
	}
	before, it := h.Length, tx.coldIter(h, ID{}, MaxID)
	for _, id := range ids {
		if !it.rowFrom(id) || it.ref().Object != string(argv[2]) || ID(it.ref().Last) != id {
			if it.err != nil {
				return resp.Value{}, it.err
			}
			continue
		}
		if err := tx.dropLostBlock(h, &it.ref().Row); err != nil {
			return resp.Value{}, err
		}
	}
	return countValue(before - h.Length), nil
}

// dropLostBlock deletes the live entries of a block of h, if it has any. As after XDEL, they stay pending in groups.
func (tx *Tx) dropLostBlock(h *Head, row *cold.Row) error {
	g, err := tx.gapsOf(h, row)
	if err != nil || g.none() || g.live.to.Less(h.First) {
		return err
	}
	c, ok, err := tx.chunkFrom(h, g.live.to)
	if err != nil || !ok || g.live.to.Less(c.First) {
		return err
	}
	h.MaxDeleted = maxID(h.MaxDeleted, g.live.to) // so that no group computes its lag across the hole
	h.ahead = h.ahead[:0]
	h.next.reset()
	return tx.dropColdBlock(h, c)
}
