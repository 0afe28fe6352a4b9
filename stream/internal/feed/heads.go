package feed

import (
	"encoding/json"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/inspect"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// A mirror learns what it has to copy by comparing the heads of the streams in both clusters. Like all reads of a mirror, the
// commands of this file answer JSON.

// jsonValue returns v as a reply in JSON, and passes err on.
func jsonValue(v any, err error) (resp.Value, error) {
	b, e := json.Marshal(v)
	return resp.Bulk(b), keyspace.FirstError(err, e)
}

// _HEADS cursor prefix [STATE]: answers [protocol.FeedHeads].
var headsCmd = keyspace.Command{
	Name: "_heads", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Describes some streams of one shard for a mirror.",
	Run:     store.WithTx(runHeads),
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
	mirrors, err := store.LoadMirrors(tx.KV, tx.FirstSlot)
	if err != nil {
		return resp.Value{}, err
	}
	drains := slices.ContainsFunc(mirrors, func(m protocol.Mirror) bool { return m.State == protocol.MirrorDraining })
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
		owner := tx.MatchedName(name)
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
		if err == nil && drains {
			err = markBusy(&c, h, head.Groups)
		}
		head.Cursor = uint64(p)
		page.Heads = append(page.Heads, head)
		return true, err
	}))
}

// _HEAD key [STATE]: the [protocol.FeedHead] of one stream, without its cursor. Its Number is 0 if there is none.
var headCmd = keyspace.Command{
	Name: "_head", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.MirrorsCarryPartitions,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Describes one stream for a mirror.",
	Run:     store.WithTx(runHead),
}

func runHead(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	withState, ok := wantsState(tx, argv[2:])
	if !ok {
		return *command.WrongArity("_head"), nil
	}
	c := store.Walk{Tx: tx}
	h, err := c.Stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(protocol.FeedHead{}, err)
	}
	head, err := feedHead(&c, h, withState)
	if err == nil && head.Part != nil {
		var m *protocol.Mirror
		if m, err = partitions.CopiedBy(tx, h); m != nil {
			head.Part.Epoch = m.Epoch
		}
	}
	return jsonValue(head, err)
}

// wantsState reads the last word of _HEADS or _HEAD. See protocol.FeedArgs.
func wantsState(tx *store.Tx, words [][]byte) (wants, ok bool) {
	wants = len(words) == 1 && command.IsWord(words[0], "STATE") && tx.Journal != nil
	return wants, wants || len(words) == 0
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

// feedGroups describes the first groups of h.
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

// maxIdleJobs bounds the pending entries of a stream that markBusy passes. Beyond it, a group with pending entries counts as busy.
const maxIdleJobs = 100_000

// markBusy sets FeedGroup.Busy in rows, which describe the first groups of h.
func markBusy(c *store.Walk, h *store.Head, rows []protocol.FeedGroup) error {
	if h.Pending == 0 || len(rows) == 0 {
		return nil
	}
	passed := 0
	err := c.EachGroup(h, nil, func(g *store.Group) (bool, error) {
		row := &rows[0]
		rows = rows[1:]
		err := c.Tx.EachPending(h, g, streamid.ID{}, streamid.Max, func(_ streamid.ID, e store.PendingEntry) (bool, error) {
			passed++
			row.Busy = isHeld(g, e, c.Tx.NowMS) || passed > maxIdleJobs
			return !row.Busy, nil
		})
		return len(rows) > 0, err
	})
	c.Work += passed
	return err
}

// isHeld reports whether a worker has the pending entry e of g, and is within its ACK-TIMEOUT.
func isHeld(g *store.Group, e store.PendingEntry, nowMS int64) bool {
	if e.CID == 0 { // it was released
		return false
	}
	hasTimeout := g.Retry != nil && g.Retry.AckTimeoutMS > 0
	return !hasTimeout || uint64(nowMS) < e.Time+g.Retry.AckTimeoutMS
}

// feedPart describes the root or partition h.
func feedPart(tx *store.Tx, h *store.Head) (*protocol.FeedPart, error) {
	p := &protocol.FeedPart{Root: h.Part.Stamp.Number, Busy: h.Part.Phase == store.PhaseClosed}
	if h.IsPartition() {
		p.Closed, p.Cuts = h.ClosedUpTo(), h.Part.Family.Cuts
		return p, nil
	}
	own := partitions.OptionsOf(h)
	o := protocol.RetentionOf(&rdb.Stream{Policy: own.Rules.Append(nil), Compact: []byte(h.Compaction.Field)})
	o["idmp-duration"], o["idmp-maxsize"] = strconv.FormatUint(own.IDMPSeconds, 10), strconv.FormatUint(own.IDMPSize, 10)
	p.Options = o.ForFeed()
	source, err := partitions.DeadLetterSource(tx, h)
	if source != nil {
		p.Source = source.Name
	}
	if err == nil {
		p.Layout, err = tx.LoadLayout(h)
	}
	return p, err
}

// feedState summarizes the state of h, so that a mirror can tell whether it needs a page of it.
func feedState(tx *store.Tx, h *store.Head, noGroups bool) (*protocol.FeedState, error) {
	p, err := newPager(tx, h, noGroups)
	if err != nil {
		return nil, err
	}
	s := &protocol.FeedState{Digest: p.base.Digest(), Items: p.base.Items(), Tickets: h.Sched.Last, Rule: p.base.Rule, Carried: h.Carried}
	s.Holds = slices.ContainsFunc(p.groups, func(g *dump.GroupDump) bool { return !g.From.CopiedExactly() && g.From.Pending+g.From.Parked() > 0 })
	s.Lowered, s.SourceLowered = h.Lowered.Own, h.Lowered.Source
	s.LoweredTo = h.Lowered.To
	s.Journal = tx.Journal.Watch()
	s.Changed = tx.Journal.Newest(h.Number) // after the mark, so that it counts all notes up to that
	return s, nil
}
