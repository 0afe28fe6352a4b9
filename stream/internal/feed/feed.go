package feed

import (
	"bytes"
	"encoding/json"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/inspect"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A mirror reads both clusters with the commands of this file. They answer JSON.

// A page ends after feedEntries, or when it has feedBytes.
const feedEntries, feedBytes = 1000, 256 << 10

func jsonValue(v any, err error) (resp.Value, error) {
	b, e := json.Marshal(v)
	return resp.Bulk(b), keyspace.FirstError(err, e)
}

// wantsState reads the last word of _HEADS or _HEAD. See FeedArgs.
func wantsState(tx *store.Tx, words [][]byte) (wants, ok bool) {
	wants = len(words) == 1 && command.IsWord(words[0], "STATE") && tx.Journal != nil
	return wants, wants || len(words) == 0
}

// _HEADS cursor prefix [STATE]: FeedHeads.
var headsCmd = keyspace.Command{
	Command: command.Command{
		Name: "_heads", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Describes some streams of one shard for a mirror.",
	},
	Run: store.WithTx(runHeads),
}

func runHeads(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	from, ok := keyspace.ParseUnsigned(argv[1])
	if !ok {
		return keyspace.ErrCursor, nil
	}
	withState, ok := wantsState(tx, argv[3:])
	if !ok {
		return *command.WrongArity("_heads"), nil
	}
	sys, err := tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	c, prefix := store.Walk{Tx: tx}, string(argv[2])
	tag := protocol.TagPrefix(prefix)
	page := protocol.FeedHeads{Next: protocol.SlotCursor(tx.LastSlot + 1), Version: protocol.FeedVersion, Modified: sys.Modified, Stateful: withState}
	last := keyspace.EndPlace // a page must not end between names of one place
	return jsonValue(&page, tx.EachKey(keyspace.Place(from), func(p keyspace.Place, name []byte) (bool, error) {
		if c.Work >= inspect.CensusStep && p != last {
			page.Next = uint64(p)
			return false, nil
		}
		last = p
		owner := retention.MatchedName(tx, name)
		wanted := protocol.MirrorsName(prefix, owner)
		if !wanted && (tag == "" || page.Tagged != nil || !protocol.MirrorsName(tag, owner)) {
			c.Read(name)
			return true, nil
		}
		h, err := c.Stream(name)
		if err != nil || h == nil {
			return true, err
		}
		if !wanted {
			page.Tagged = h.RootName()
			return true, nil
		}
		head, err := feedHead(&c, h, withState)
		head.Cursor = uint64(p)
		page.Heads = append(page.Heads, head)
		return true, err
	}))
}

// feedHead describes h, without its cursor.
func feedHead(c *store.Walk, h *store.Head, withState bool) (protocol.FeedHead, error) {
	groups, err := feedGroups(c, h, withState)
	head := protocol.FeedHead{
		Name: h.Name, Number: h.Number, Origin: h.Origin, First: h.First, Last: h.Last, Length: h.Length, Added: h.Added,
		Scheduled: h.Sched.Count, Groups: groups, MoreGroups: uint64(len(groups)) < h.GroupCount, MaxDeleted: h.MaxDeleted, Fence: h.Fence,
		Compacted: h.Compaction.Field != "",
	}
	if err == nil && h.Part != nil {
		head.Part, err = feedPart(c.Tx, h)
	}
	if err == nil && withState {
		head.State, err = feedState(c.Tx, h, head.MoreGroups)
	}
	if h.IsRoot() {
		c.Work += h.Part.Count/8 + len(groups) // for its layout, and for the groups of its source
	}
	return head, err
}

func feedState(tx *store.Tx, h *store.Head, noGroups bool) (*protocol.FeedState, error) {
	p, err := newPager(tx, h, noGroups)
	if err != nil {
		return nil, err
	}
	s := &protocol.FeedState{Digest: p.base.Digest(), Items: p.base.Items(), Tickets: h.Sched.Last, Rule: p.base.Rule, Carried: h.Carried}
	s.Holds = slices.ContainsFunc(p.groups, func(g *dump.GroupDump) bool { return !g.From.CopiedExactly() && g.From.Pending+g.From.Parked() > 0 })
	s.Journal = tx.Journal.Watch()
	s.Changed = tx.Journal.Newest(h.Number) // after the mark, so that it counts all notes up to that
	return s, nil
}

func feedGroups(c *store.Walk, h *store.Head, withState bool) (rows []protocol.FeedGroup, err error) {
	most := c.Work + protocol.FeedGroups
	err = c.EachGroup(h, nil, func(g *store.Group) (bool, error) {
		row := protocol.FeedGroup{Name: g.Name, Delivered: g.Delivered, Done: g.Delivered, Ordered: g.OrderedBy()}
		row.Exact = withState && g.CopiedExactly()
		if g.Fair() {
			row.Ordered, row.Fair = []byte{}, row.Ordered
		}
		if g.EntriesRead != protocol.UnknownRead {
			row.Read = new(g.EntriesRead)
		}
		if g.Retry != nil {
			row.DeadLetter = []byte(g.Retry.DeadLetter)
		}
		if g.Retry != nil && (h.IsRoot() || g.Ordered() && h.Part == nil) {
			row.Options = g.Retry.Options().ForFeed()
			c.Work += len(g.Retry.Filter) >> 10
		}
		first, ok, err := groups.FirstUnacked(c.Tx, h, g)
		if err == nil && ok && !g.Delivered.Less(first) {
			before, _ := first.Pred() // no entry has the ID 0-0
			// Without the cold block, the ID before serves as well. Otherwise one lost segment would stop the mirror of all streams.
			if row.Done, err = dump.LastUpTo(c.Tx, h, before); c.Tx.Forgive(err) {
				row.Done, err = streamid.PositionBefore(first), nil
			}
		}
		rows = append(rows, row)
		return c.Work < most, err
	})
	return rows, err
}

// _ENTRIES key from to: FeedEntries between two IDs, both included. They are in reverse order if from is the greater one.
var entriesCmd = keyspace.Command{
	Command: command.Command{
		Name: "_entries", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Returns some entries of a stream for a mirror.",
	},
	Run: store.WithTx(runEntries),
}

func runEntries(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	from, ok := protocol.ParseID(argv[2], 0)
	end, ok2 := protocol.ParseID(argv[3], 0)
	if !ok || !ok2 {
		return protocol.ErrInvalidID, nil
	}
	h, _, err := tx.Stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(protocol.FeedEntries{}, err)
	}
	if h.IsRoot() {
		return resp.Err("ERR it is a partitioned stream, whose entries are in its partitions"), nil
	}
	page, size, to, reverse := protocol.FeedEntries{Number: h.Number}, 0, end, end.Less(from)
	if h.IsPartition() {
		page.Cuts = len(h.Part.Family.Cuts)
	}
	if h.Sched.Count > 0 {
		page.Waiting = streamid.Greater(h.Sched.First, streamid.ID{Seq: 1})
	}
	if reverse {
		from, to = to, from
	}
	err = tx.EachEntry(h, from, to, reverse, func(id streamid.ID, raw []byte) (bool, error) {
		words, err := protocol.EntryWords(bytes.Clone(raw))
		size += len(h.Name) + len(raw) + 8*len(words) // as an XADD
		if page.More = len(page.Entries) == feedEntries || size > feedBytes && len(page.Entries) > 0; !page.More {
			page.Entries = append(page.Entries, protocol.FeedEntry{ID: id, Words: words, EndMS: store.EndOf(raw)})
		}
		return !page.More, err
	})
	if len(page.Entries) > 0 && tx.Forgive(err) { // the next page begins with the absent cold block
		page.More, err = true, nil
	}
	return jsonValue(&page, err)
}

// A mirror finds the entries that its source has deleted by counting both sides in ranges of IDs. Chunks know the number of their
// entries, so a count reads one record for about a hundred entries.

// feedCuts bounds the ranges of one call.
const feedCuts = 32

// _CUTS key after to chunks: the ends of ranges of so many chunks, as JSON. The first range begins behind an ID. The last one ends
// at to, unless that takes more than feedCuts ranges.
var cutsCmd = keyspace.Command{
	Command: command.Command{
		Name: "_cuts", Arity: 5, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Divides a stream into ranges for a mirror.",
	},
	Run: store.WithTx(runCuts),
}

func runCuts(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := store.ParseIDs(argv[2:4])
	chunks, ok := keyspace.ParseUnsigned(argv[4])
	if refusal != nil || !ok || chunks == 0 || chunks > retention.FeedCountWork/feedCuts {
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

// _COUNTS key after end [end …]: FeedCounts. Each range begins behind the ID before its end.
var countsCmd = keyspace.Command{
	Command: command.Command{
		Name: "_counts", Arity: -4, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Counts the entries in ranges of a stream for a mirror.",
	},
	Run: store.WithTx(runCounts),
}

func runCounts(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := store.ParseIDs(argv[2:])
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
		if n, err = retention.CountRange(tx, h, ids[i-1], ids[i], &c.Work); c.Work >= retention.FeedCountWork {
			break
		}
		out.Counts = append(out.Counts, n)
	}
	return jsonValue(out, keyspace.FirstError(err, tx.Step(c.Work)))
}
