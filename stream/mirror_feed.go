package stream

import (
	"bytes"
	"encoding/json"

	"millrace/command"
	"millrace/resp"
)

// A mirror reads both clusters with the commands of this file and of mirror_feed.go. They answer JSON. A source of
// release 0.1 lacks the fields that are marked with FeedVersion.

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

	Version  int    // FeedVersion, or 0
	Modified uint64 // the greatest number that the shard has given to a value; needs FeedVersion
	Tagged   []byte `json:",omitempty"` // one of the streams between the cursors with the TagPrefix of the prefix; needs FeedVersion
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

	MaxDeleted ID     `json:",omitzero"`  // needs FeedVersion
	Fence      uint64 `json:",omitempty"` // needs FeedVersion
	Compacted  bool   `json:",omitempty"` // needs FeedVersion
}

// FeedGroup describes a group.
type FeedGroup struct {
	Name      []byte
	Delivered ID
	Done      ID // all entries up to it are delivered, and none is pending

	Read       *int64 `json:",omitempty"` // entries-read; nil: not known; needs FeedVersion
	DeadLetter []byte `json:",omitempty"` // the stream for its dead letters; needs FeedVersion
}

// FeedEntries are some entries of a range.
type FeedEntries struct {
	Number  uint64 // of the stream; 0: there is none
	Entries []FeedEntry
	More    bool // the range may have further ones
}

// FeedEntry is an entry.
type FeedEntry struct {
	ID    ID
	Words [][]byte
}

// SlotCursor returns the first cursor of a slot, which may be the one after the last.
func SlotCursor(slot uint16) uint64 { return uint64(slot) << hashBits }

// CursorSlot returns the slot of a cursor.
func CursorSlot(cursor uint64) uint16 { return min(place(cursor), endPlace-1).slot() }

func jsonValue(v any, err error) (resp.Value, error) {
	b, e := json.Marshal(v)
	return resp.Bulk(b), firstError(err, e)
}

// _HEADS cursor prefix: FeedHeads.
var headsCmd = Command{
	Command: command.Command{
		Name: "_heads", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Describes some streams of one shard for a mirror.",
	},
	Run: runHeads,
}

func runHeads(tx *Tx, argv [][]byte) (resp.Value, error) {
	from, ok := parseUnsigned(argv[1])
	if !ok {
		return errCursor, nil
	}
	sys, err := tx.system()
	if err != nil {
		return resp.Value{}, err
	}
	c, prefix := censusWalk{tx: tx}, string(argv[2])
	tag := TagPrefix(prefix)
	page := FeedHeads{Next: SlotCursor(tx.lastSlot + 1), Version: FeedVersion, Modified: sys.modified}
	last := endPlace // a page must not end between names of one place
	return jsonValue(&page, tx.eachName(place(from), func(p place, name []byte) (bool, error) {
		if c.work >= censusStep && p != last {
			page.Next = uint64(p)
			return false, nil
		}
		last = p
		wanted := mirrorsName(prefix, name)
		if !wanted && (tag == "" || page.Tagged != nil || !mirrorsName(tag, name)) {
			c.read(name)
			return true, nil
		}
		h, err := c.stream(name)
		if err != nil || h == nil {
			return true, err
		}
		if !wanted {
			page.Tagged = h.Name
			return true, nil
		}
		groups, err := c.feedGroups(h)
		page.Heads = append(page.Heads, FeedHead{
			Name: h.Name, Cursor: uint64(p), Number: h.Number, Origin: h.Origin, First: h.First, Last: h.Last, Length: h.Length, Added: h.Added,
			Scheduled: h.sched.count, Groups: groups, MoreGroups: uint64(len(groups)) < h.GroupCount, MaxDeleted: h.MaxDeleted, Fence: h.Fence,
			Compacted: h.compaction.field != "",
		})
		return true, err
	}))
}

func (c *censusWalk) feedGroups(h *Head) (rows []FeedGroup, err error) {
	most := c.work + feedGroups
	err = c.eachGroup(h, nil, func(g *group) (bool, error) {
		row := FeedGroup{Name: g.name, Delivered: g.delivered, Done: g.delivered}
		if g.entriesRead != unknownRead {
			row.Read = new(g.entriesRead)
		}
		if g.retry != nil {
			row.DeadLetter = []byte(g.retry.deadLetter)
		}
		err := c.tx.eachPending(h, g, ID{}, g.delivered, func(id ID, _ pendingEntry) (_ bool, err error) {
			before, _ := id.Pred() // no entry has the ID 0-0
			row.Done, err = c.tx.lastUpTo(h, before)
			return false, err
		})
		rows = append(rows, row)
		return c.work < most, err
	})
	return rows, err
}

// _ENTRIES key from to: FeedEntries between two IDs, both included. They are in reverse order if from is the greater one.
var entriesCmd = Command{
	Command: command.Command{
		Name: "_entries", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Returns some entries of a stream for a mirror.",
	},
	Run: runEntries,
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
	page, size, to, reverse := FeedEntries{Number: h.Number}, 0, end, end.Less(from)
	if reverse {
		from, to = to, from
	}
	return jsonValue(&page, tx.eachEntry(h, from, to, reverse, func(id ID, raw []byte) (bool, error) {
		words, err := entryWords(bytes.Clone(raw))
		size += len(h.Name) + len(raw) + 8*len(words) // as an XADD
		if page.More = len(page.Entries) == feedEntries || size > feedBytes && len(page.Entries) > 0; !page.More {
			page.Entries = append(page.Entries, FeedEntry{id, words})
		}
		return !page.More, err
	}))
}
