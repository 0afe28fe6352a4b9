package feed

import (
	"encoding/binary"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A page ends after feedEntries, or when it has feedBytes.
const feedEntries, feedBytes = 1000, 256 << 10

// firstPageBytes is the room with which a page begins. Most pages of a mirror that has caught up need no more.
const firstPageBytes = 4 << 10

// _ENTRIES key from to [PACKED]: answers [protocol.FeedEntries] between two IDs, both included, as JSON or as a packed page. They are
// in reverse order if from is the greater one.
var entriesCmd = keyspace.Command{
	Name: "_entries", Arity: -4, Flags: command.ReadOnly | command.Internal, Group: "server",
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Returns some entries of a stream for a mirror.",
	Run:     store.WithTx(runEntries),
}

func runEntries(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	from, ok := protocol.ParseID(argv[2], 0)
	end, ok2 := protocol.ParseID(argv[3], 0)
	if !ok || !ok2 {
		return protocol.ErrInvalidID, nil
	}
	packed := len(argv) == 5 && string(argv[4]) == protocol.FeedPacked
	if len(argv) > 4 && !packed {
		return command.ErrSyntax, nil
	}
	h, _, err := tx.Stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(protocol.FeedEntries{}, err)
	}
	if h.IsRoot() {
		return resp.Err("ERR it is a partitioned stream, whose entries are in its partitions"), nil
	}
	page, err := packEntries(tx, h, from, end)
	if err != nil || packed {
		return entries.SizedReply(tx, resp.Bulk(page), err)
	}
	return jsonValue(protocol.UnpackEntries(page))
}

// packEntries returns a packed page with the first entries of h from one ID to another.
func packEntries(tx *store.Tx, h *store.Head, from, to streamid.ID) ([]byte, error) {
	start, reverse := protocol.FeedEntries{Number: h.Number}, to.Less(from)
	if h.IsPartition() {
		start.Cuts = len(h.Part.Family.Cuts)
	}
	if h.Sched.Count > 0 {
		start.Waiting = streamid.Greater(h.Sched.First, streamid.ID{Seq: 1})
	}
	if reverse {
		from, to = to, from
	}
	page, ok := tx.Lists.Grow(nil, protocol.PackedOverhead, firstPageBytes)
	if !ok {
		return nil, keyspace.ErrReplySize
	}
	page = protocol.AppendPackedStart(page, &start)
	count, size, more := 0, 0, false
	err := tx.EachEntry(h, from, to, reverse, func(id streamid.ID, raw []byte) (bool, error) {
		pairs, _ := binary.Uvarint(raw)
		size += len(h.Name) + len(raw) + 16*int(pairs) // as an XADD
		tooLarge := count > 0 && size > feedBytes
		more = count == feedEntries || tooLarge
		if more {
			return false, nil
		}
		if need := protocol.PackedOverhead + len(raw); cap(page)-len(page) < need {
			if page, ok = tx.Lists.Grow(page, need, min(7*len(page), feedBytes-len(page))); !ok {
				return false, keyspace.ErrReplySize
			}
		}
		page = protocol.AppendPackedEntry(page, id, raw)
		count++
		return true, nil
	})
	if count > 0 && tx.Forgive(err) { // the next page begins with the absent cold block
		more, err = true, nil
	}
	if more {
		protocol.SetPackedMore(page)
	}
	return page, err
}

// A mirror finds the entries that its source has deleted by counting both sides in ranges of IDs. Chunks know the number of their
// entries, so a count reads one record for about a hundred entries.

// feedCuts bounds the ranges of one call.
const feedCuts = 32

// _CUTS key after to chunks: the ends of ranges of so many chunks, as JSON. The first range begins behind an ID. The last one ends
// at to, unless that takes more than feedCuts ranges.
var cutsCmd = keyspace.Command{
	Name: "_cuts", Arity: 5, Flags: command.ReadOnly | command.Internal, Group: "server",
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Divides a stream into ranges for a mirror.",
	Run:     store.WithTx(runCuts),
}

func runCuts(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := protocol.ParseIDs(argv[2:4])
	chunks, ok := keyspace.ParseUnsigned(argv[4])
	if refusal != nil || !ok || chunks == 0 || chunks > retention.MaxCountWork/feedCuts {
		return command.ErrSyntax, nil
	}
	h, err := (&store.Walk{Tx: tx}).Stream(argv[1])
	var cuts []streamid.ID
	if to := ids[1]; h != nil && err == nil && streamid.Greater(ids[0], h.First).Less(to) {
		from, _ := streamid.Greater(ids[0], h.First).Succ() // to is greater
		lo, hi := tx.Bounds(h, store.KindChunk, from, to)
		seen := uint64(0)
		err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			if end, _ := store.IDOfKey(key).Pred(); ids[0].Less(end) {
				if seen++; seen%chunks == 0 {
					cuts = append(cuts, end)
				}
			}
			return len(cuts) < feedCuts, tx.Step(1)
		})
	}
	if len(cuts) < feedCuts {
		cuts = append(cuts, ids[1])
	}
	return jsonValue(cuts, err)
}

// _COUNTS key after end [end …]: answers [protocol.FeedCounts]. Each range begins behind the ID before its end.
var countsCmd = keyspace.Command{
	Name: "_counts", Arity: -4, Flags: command.ReadOnly | command.Internal, Group: "server",
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Counts the entries in ranges of a stream for a mirror.",
	Run:     store.WithTx(runCounts),
}

func runCounts(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := protocol.ParseIDs(argv[2:])
	if refusal != nil || len(ids) > 1+feedCuts {
		return command.ErrSyntax, nil
	}
	c := store.Walk{Tx: tx}
	h, err := c.Stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(protocol.FeedCounts{}, err)
	}
	out := protocol.FeedCounts{Number: h.Number}
	out.Before, err = dump.LastUpTo(tx, h, ids[0])
	for i := 1; i < len(ids) && err == nil; i++ {
		var n uint64
		if n, err = retention.CountRange(tx, h, ids[i-1], ids[i], &c.Work); c.Work >= retention.MaxCountWork {
			break
		}
		out.Counts = append(out.Counts, n)
	}
	return jsonValue(out, keyspace.FirstError(err, tx.Step(c.Work)))
}
