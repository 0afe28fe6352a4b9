package stream

import (
	"millrace/command"
	"millrace/resp"
)

// A mirror finds the entries that its source has deleted by counting both sides in ranges of IDs. Chunks know the number of their
// entries, so a count reads one record for about a hundred entries.

const (
	// feedCuts bounds the ranges of one call.
	feedCuts = 32
	// feedCountWork bounds the records that one call reads.
	feedCountWork = 1 << 14
)

// FeedCounts are the numbers of entries in adjacent ranges.
type FeedCounts struct {
	Number uint64   // of the stream; 0: there is none
	Before ID       // the last entry before the first range; 0-0: there is none
	Counts []uint64 // of the first ranges only, if the others would take too long
}

// _CUTS key after to chunks: the ends of ranges of so many chunks, as JSON. The first range begins behind an ID. The last one ends
// at to, unless that takes more than feedCuts ranges.
var cutsCmd = Command{
	Command: command.Command{
		Name: "_cuts", Arity: 5, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Divides a stream into ranges for a mirror.",
	},
	Run: runCuts,
}

func runCuts(tx *Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := parseIDs(argv[2:4])
	chunks, ok := parseUnsigned(argv[4])
	if refusal != nil || !ok || chunks == 0 || chunks > feedCountWork/feedCuts {
		return command.ErrSyntax, nil
	}
	h, err := (&censusWalk{tx: tx}).stream(argv[1])
	var cuts []ID
	if to := ids[1]; h != nil && err == nil && maxID(ids[0], h.First).Less(to) {
		from, _ := maxID(ids[0], h.First).Succ() // to is greater
		lo, hi := tx.bounds(h, kindChunk, from, to)
		seen := uint64(0)
		err = tx.scan(lo, hi, func(key, _ []byte) (bool, error) {
			if end, _ := idOfKey(key).Pred(); ids[0].Less(end) {
				if seen++; seen%chunks == 0 {
					cuts = append(cuts, end)
				}
			}
			return len(cuts) < feedCuts, tx.step(1)
		})
	}
	if len(cuts) < feedCuts {
		cuts = append(cuts, ids[1])
	}
	return jsonValue(cuts, err)
}

// _COUNTS key after end [end …]: FeedCounts. Each range begins behind the ID before its end.
var countsCmd = Command{
	Command: command.Command{
		Name: "_counts", Arity: -4, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Counts the entries in ranges of a stream for a mirror.",
	},
	Run: runCounts,
}

func runCounts(tx *Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := parseIDs(argv[2:])
	if refusal != nil || len(ids) > 1+feedCuts {
		return command.ErrSyntax, nil
	}
	c := censusWalk{tx: tx}
	h, err := c.stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(FeedCounts{}, err)
	}
	out := FeedCounts{Number: h.Number}
	out.Before, err = tx.lastUpTo(h, ids[0])
	for i := 1; i < len(ids) && err == nil; i++ {
		var n uint64
		if n, err = c.countRange(h, ids[i-1], ids[i]); c.work >= feedCountWork {
			break
		}
		out.Counts = append(out.Counts, n)
	}
	return jsonValue(out, firstError(err, tx.step(c.work)))
}

// lastUpTo returns the last entry of h that is not behind an ID, or 0-0.
func (tx *Tx) lastUpTo(h *Head, id ID) (last ID, err error) {
	err = tx.walkEntries(h, ID{}, id, true, func(id ID, _ []byte) (bool, error) {
		last = id
		return false, nil
	})
	return last, err
}

// countRange returns the number of entries of h behind one ID and up to another. It stops short at feedCountWork.
func (c *censusWalk) countRange(h *Head, after, to ID) (n uint64, err error) {
	if to = minID(to, h.LastEntry); h.Length == 0 || !after.Less(to) || to.Less(h.First) {
		return 0, nil
	}
	from, _ := after.Succ() // to is greater
	from = maxID(from, h.First)
	last, err := c.tx.chunkOf(h, to)
	walk := func(from, to ID) error {
		return c.tx.walkEntries(h, from, to, false, func(_ ID, raw []byte) (bool, error) {
			n++
			c.work += 1 + len(raw)/readUnit
			return c.work < feedCountWork, nil
		})
	}
	if err == nil && from.Less(last.First) {
		whole := last.First // the entries from here up to the last chunk are counted by their chunks
		lo, hi := c.tx.bounds(h, kindChunk, from, last.First)
		err = c.tx.scan(lo, hi, func(key, value []byte) (bool, error) {
			next, err := decodeChunk(idOfKey(key), value)
			if next.First != last.First {
				n, whole = n+next.Live, minID(whole, next.First)
			}
			c.work++
			return c.work < feedCountWork, err
		})
		end, _ := whole.Pred() // whole is not before from
		err, from = firstError(err, walk(from, end)), last.First
	}
	err = firstError(err, walk(from, to))
	return n, err
}
