package streams

import (
	"bytes"
	"encoding/json"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A mirror reads both clusters with the commands of this file. They answer JSON.

const (
	// A page ends after feedEntries, or when it has feedBytes.
	feedEntries, feedBytes = 1000, 256 << 10
	// feedGroups bounds the groups of a FeedHead. A long name counts as several.
	feedGroups = 2000
)

// FeedVersion is the FeedHeads.Version of this release.
const FeedVersion = 1

// FeedHeads describes the streams between two cursors. Cursors are those of SCAN, and the same in each cluster.
type FeedHeads struct {
	Heads []FeedHead
	Next  uint64
	// Partitions are further heads; see FeedHeads.Unfold.
	Partitions []FeedHead `json:",omitempty"`

	Version  int    // FeedVersion
	Modified uint64 // the greatest number that the shard has given to a value
	Tagged   []byte `json:",omitempty"` // one of the streams between the cursors with the TagPrefix of the prefix
	Stateful bool   `json:",omitempty"` // the heads have a State
}

// FeedHead describes a stream.
type FeedHead struct {
	Name          []byte
	Cursor        uint64
	Number        uint64
	Origin        Origin
	First, Last   ID
	Length, Added uint64
	Scheduled     uint64 // entries that are not due yet
	Groups        []FeedGroup
	MoreGroups    bool `json:",omitempty"` // Groups has only the first ones

	MaxDeleted ID     `json:",omitzero"`
	Fence      uint64 `json:",omitempty"`
	Compacted  bool   `json:",omitempty"`

	State *FeedState `json:",omitempty"` // nil below level.MirrorsCarryState

	Part      *FeedPart `json:",omitempty"` // nil: it is an ordinary stream
	AllGroups bool      `json:",omitempty"` // MoreGroups does not count; see FeedHeads.Unfold
}

// FeedState tells a mirror whether it has to read a StatePage.
type FeedState struct {
	Digest  uint64  // of the StateBase
	Items   uint64  `json:",omitempty"`
	Rule    Options `json:",omitempty"` // see StateBase
	Tickets uint64  `json:",omitempty"` // the number of the last ticket that the stream has given
	Journal changes.JournalMark
	Changed uint64 // no note about the stream has a greater number
	Carried bool   `json:",omitempty"` // see Head.carried
	// Holds says that a group without retries has pending or parked entries. In a copy they are left from before a failback.
	Holds bool `json:",omitempty"`
}

// FeedGroup describes a group.
type FeedGroup struct {
	Name      []byte
	Delivered ID
	Done      ID // all entries up to it are delivered, and none is pending

	Read       *int64 `json:",omitempty"` // entries-read; nil: not known
	DeadLetter []byte `json:",omitempty"` // the stream for its dead letters
	Exact      bool   `json:",omitempty"` // a StatePage has its position; only with FeedHead.State

	// Ordered is the field of an ordered group. For a fair one it is empty and not nil.
	Ordered []byte      `json:",omitzero"`
	Fair    []byte      `json:",omitempty"` // the field of a fair group
	Options FeedOptions `json:",omitempty"` // of XGROUP CFGSET; only for the group of a root, and for an ordered group
}

// FeedEntries are some entries of a range.
type FeedEntries struct {
	Number  uint64 // of the stream; 0: there is none
	Entries []FeedEntry
	More    bool // the range may have further ones
	Cuts    int  `json:",omitempty"` // of a partition
	Waiting ID   `json:",omitzero"`  // the stream has no ticket before this one; zero: it has none at all
}

// FeedEntry is an entry.
type FeedEntry struct {
	ID    ID
	Words [][]byte
	EndMS int64 `json:",omitempty"` // its deadline
}

// SlotCursor returns the first cursor of a slot, which may be the one after the last.
func SlotCursor(slot uint16) uint64 { return uint64(slot) << keyspace.HashBits }

// CursorSlot returns the slot of a cursor.
func CursorSlot(cursor uint64) uint16 { return min(keyspace.Place(cursor), keyspace.EndPlace-1).Slot() }

func jsonValue(v any, err error) (resp.Value, error) {
	b, e := json.Marshal(v)
	return resp.Bulk(b), keyspace.FirstError(err, e)
}

// FeedArgs returns the arguments of the command that answers a question of MILLRACE FEED, in a cluster with an active level.
func FeedArgs(kind string, args []string, active uint8) []string {
	if active >= level.MirrorsCarryState && (kind == "HEADS" || kind == "HEAD") {
		return append(slices.Clip(args), "STATE")
	}
	return args
}

// wantsState reads the last word of _HEADS or _HEAD. See FeedArgs.
func (tx *Tx) wantsState(words [][]byte) (wants, ok bool) {
	wants = len(words) == 1 && command.IsWord(words[0], "STATE") && tx.Journal != nil
	return wants, wants || len(words) == 0
}

// _HEADS cursor prefix [STATE]: FeedHeads.
var headsCmd = keyspace.Command{
	Command: command.Command{
		Name: "_heads", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Describes some streams of one shard for a mirror.",
	},
	Run: withTx(runHeads),
}

func runHeads(tx *Tx, argv [][]byte) (resp.Value, error) {
	from, ok := keyspace.ParseUnsigned(argv[1])
	if !ok {
		return keyspace.ErrCursor, nil
	}
	withState, ok := tx.wantsState(argv[3:])
	if !ok {
		return *command.WrongArity("_heads"), nil
	}
	sys, err := tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	c, prefix := censusWalk{tx: tx}, string(argv[2])
	tag := TagPrefix(prefix)
	page := FeedHeads{Next: SlotCursor(tx.LastSlot + 1), Version: FeedVersion, Modified: sys.Modified, Stateful: withState}
	last := keyspace.EndPlace // a page must not end between names of one place
	return jsonValue(&page, tx.EachKey(keyspace.Place(from), func(p keyspace.Place, name []byte) (bool, error) {
		if c.work >= censusStep && p != last {
			page.Next = uint64(p)
			return false, nil
		}
		last = p
		owner := tx.matchedName(name)
		wanted := mirrorsName(prefix, owner)
		if !wanted && (tag == "" || page.Tagged != nil || !mirrorsName(tag, owner)) {
			c.read(name)
			return true, nil
		}
		h, err := c.stream(name)
		if err != nil || h == nil {
			return true, err
		}
		if !wanted {
			page.Tagged = h.rootName()
			return true, nil
		}
		head, err := c.feedHead(h, withState)
		head.Cursor = uint64(p)
		page.Heads = append(page.Heads, head)
		return true, err
	}))
}

// feedHead describes h, without its cursor.
func (c *censusWalk) feedHead(h *Head, withState bool) (FeedHead, error) {
	groups, err := c.feedGroups(h, withState)
	head := FeedHead{
		Name: h.Name, Number: h.Number, Origin: h.Origin, First: h.First, Last: h.Last, Length: h.Length, Added: h.Added,
		Scheduled: h.sched.count, Groups: groups, MoreGroups: uint64(len(groups)) < h.GroupCount, MaxDeleted: h.MaxDeleted, Fence: h.Fence,
		Compacted: h.compaction.field != "",
	}
	if err == nil && h.part != nil {
		head.Part, err = c.tx.feedPart(h)
	}
	if err == nil && withState {
		head.State, err = c.tx.feedState(h, head.MoreGroups)
	}
	if h.isRoot() {
		c.work += h.part.count/8 + len(groups) // for its layout, and for the groups of its source
	}
	return head, err
}

func (tx *Tx) feedState(h *Head, noGroups bool) (*FeedState, error) {
	p, err := tx.newPager(h, noGroups)
	if err != nil {
		return nil, err
	}
	s := &FeedState{Digest: p.base.digest(), Items: p.base.items(), Tickets: h.sched.last, Rule: p.base.Rule, Carried: h.carried}
	s.Holds = slices.ContainsFunc(p.groups, func(g *groupDump) bool { return !g.from.copiedExactly() && g.from.pending+g.from.parked() > 0 })
	s.Journal = tx.Journal.Watch()
	s.Changed = tx.Journal.Newest(h.Number) // after the mark, so that it counts all notes up to that
	return s, nil
}

func (c *censusWalk) feedGroups(h *Head, withState bool) (rows []FeedGroup, err error) {
	most := c.work + feedGroups
	err = c.eachGroup(h, nil, func(g *group) (bool, error) {
		row := FeedGroup{Name: g.name, Delivered: g.delivered, Done: g.delivered, Ordered: g.orderedBy()}
		row.Exact = withState && g.copiedExactly()
		if g.fair() {
			row.Ordered, row.Fair = []byte{}, row.Ordered
		}
		if g.entriesRead != unknownRead {
			row.Read = new(g.entriesRead)
		}
		if g.retry != nil {
			row.DeadLetter = []byte(g.retry.deadLetter)
		}
		if g.retry != nil && (h.isRoot() || g.ordered() && h.part == nil) {
			row.Options = g.retry.options().ForFeed()
			c.work += len(g.retry.filter) >> 10
		}
		first, ok, err := c.tx.firstUnacked(h, g)
		if err == nil && ok && !g.delivered.Less(first) {
			before, _ := first.Pred() // no entry has the ID 0-0
			// Without the cold block, the ID before serves as well. Otherwise one lost segment would stop the mirror of all streams.
			if row.Done, err = c.tx.lastUpTo(h, before); c.tx.forgive(err) {
				row.Done, err = PositionBefore(first), nil
			}
		}
		rows = append(rows, row)
		return c.work < most, err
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
	Run: withTx(runEntries),
}

func runEntries(tx *Tx, argv [][]byte) (resp.Value, error) {
	from, ok := parseID(argv[2], 0)
	end, ok2 := parseID(argv[3], 0)
	if !ok || !ok2 {
		return errInvalidID, nil
	}
	h, _, err := tx.stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(FeedEntries{}, err)
	}
	if h.isRoot() {
		return resp.Err("ERR it is a partitioned stream, whose entries are in its partitions"), nil
	}
	page, size, to, reverse := FeedEntries{Number: h.Number}, 0, end, end.Less(from)
	if h.isPartition() {
		page.Cuts = len(h.part.family.cuts)
	}
	if h.sched.count > 0 {
		page.Waiting = maxID(h.sched.first, ID{Seq: 1})
	}
	if reverse {
		from, to = to, from
	}
	err = tx.eachEntry(h, from, to, reverse, func(id ID, raw []byte) (bool, error) {
		words, err := entryWords(bytes.Clone(raw))
		size += len(h.Name) + len(raw) + 8*len(words) // as an XADD
		if page.More = len(page.Entries) == feedEntries || size > feedBytes && len(page.Entries) > 0; !page.More {
			page.Entries = append(page.Entries, FeedEntry{id, words, endOf(raw)})
		}
		return !page.More, err
	})
	if len(page.Entries) > 0 && tx.forgive(err) { // the next page begins with the absent cold block
		page.More, err = true, nil
	}
	return jsonValue(&page, err)
}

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
var cutsCmd = keyspace.Command{
	Command: command.Command{
		Name: "_cuts", Arity: 5, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Divides a stream into ranges for a mirror.",
	},
	Run: withTx(runCuts),
}

func runCuts(tx *Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := parseIDs(argv[2:4])
	chunks, ok := keyspace.ParseUnsigned(argv[4])
	if refusal != nil || !ok || chunks == 0 || chunks > feedCountWork/feedCuts {
		return command.ErrSyntax, nil
	}
	h, err := (&censusWalk{tx: tx}).stream(argv[1])
	var cuts []ID
	if to := ids[1]; h != nil && err == nil && maxID(ids[0], h.First).Less(to) {
		from, _ := maxID(ids[0], h.First).Succ() // to is greater
		lo, hi := tx.bounds(h, kindChunk, from, to)
		seen := uint64(0)
		err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			if end, _ := idOfKey(key).Pred(); ids[0].Less(end) {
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
	Run: withTx(runCounts),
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
		if n, err = tx.countRange(h, ids[i-1], ids[i], &c.work); c.work >= feedCountWork {
			break
		}
		out.Counts = append(out.Counts, n)
	}
	return jsonValue(out, keyspace.FirstError(err, tx.Step(c.work)))
}

// lastUpTo returns the last entry of h that is not behind an ID, or 0-0.
func (tx *Tx) lastUpTo(h *Head, id ID) (last ID, err error) {
	err = tx.walkEntries(h, ID{}, id, true, func(id ID, _ []byte) (bool, error) {
		last = id
		return false, nil
	})
	return last, err
}

// countRange returns the number of entries of h behind one ID and up to another. It adds the records that it reads to
// work, and stops short when that reaches feedCountWork.
func (tx *Tx) countRange(h *Head, after, to ID, work *int) (n uint64, err error) {
	if to = minID(to, h.LastEntry); h.Length == 0 || !after.Less(to) || to.Less(h.First) {
		return 0, nil
	}
	from, _ := after.Succ() // to is greater
	from = maxID(from, h.First)
	last, err := tx.chunkOf(h, to)
	walk := func(from, to ID) error {
		return tx.walkEntries(h, from, to, false, func(_ ID, raw []byte) (bool, error) {
			n++
			*work += 1 + len(raw)/keyspace.ReadUnit
			return *work < feedCountWork, nil
		})
	}
	if err == nil && from.Less(last.First) {
		whole := last.First // the entries from here up to the last chunk are counted by their chunks
		lo, hi := tx.bounds(h, kindChunk, from, last.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			next, err := decodeChunk(idOfKey(key), value)
			if next.First != last.First {
				n, whole = n+next.Live, minID(whole, next.First)
			}
			*work++
			return *work < feedCountWork, err
		})
		end, _ := whole.Pred() // whole is not before from
		err, from = keyspace.FirstError(err, walk(from, end)), last.First
	}
	if err == nil && h.coldFrom(from) && !maxID(last.First, h.First).Less(from) && !to.Less(last.Last) {
		return n + last.Live, nil // so that a range of whole cold blocks fetches none
	}
	err = keyspace.FirstError(err, walk(from, to))
	return n, err
}
