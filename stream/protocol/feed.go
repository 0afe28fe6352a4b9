package protocol

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// FeedGroups bounds the groups of a FeedHead. A long name counts as several.
const FeedGroups = 2000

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
	First, Last   streamid.ID
	Length, Added uint64
	Scheduled     uint64 // entries that are not due yet
	Groups        []FeedGroup
	MoreGroups    bool `json:",omitempty"` // Groups has only the first ones

	MaxDeleted streamid.ID `json:",omitzero"`
	Fence      uint64      `json:",omitempty"`
	Compacted  bool        `json:",omitempty"`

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
	Carried bool   `json:",omitempty"` // see store.Head.Carried
	// Holds says that a group without retries has pending or parked entries. In a copy they are left from before a failback.
	Holds bool `json:",omitempty"`

	Lowered, SourceLowered uint64      `json:",omitempty"` // see store.Lowerings
	LoweredTo              streamid.ID `json:",omitzero"`
}

// FeedGroup describes a group.
type FeedGroup struct {
	Name      []byte
	Delivered streamid.ID
	Done      streamid.ID // all entries up to it are delivered, and none is pending

	Read       *int64 `json:",omitempty"` // entries-read; nil: not known
	DeadLetter []byte `json:",omitempty"` // the stream for its dead letters
	Exact      bool   `json:",omitempty"` // a StatePage has its position; only with FeedHead.State
	Busy       bool   `json:",omitempty"` // a worker holds one of its jobs; only _HEADS sets it, and only while a mirror drains

	// Ordered is the field of an ordered group. For a fair one it is empty and not nil.
	Ordered []byte      `json:",omitzero"`
	Fair    []byte      `json:",omitempty"` // the field of a fair group
	Options FeedOptions `json:",omitempty"` // of XGROUP CFGSET; only for the group of a root, and for an ordered group
}

// FeedEntries are some entries of a range.
type FeedEntries struct {
	Number  uint64 // of the stream; 0: there is none
	Entries []FeedEntry
	More    bool        // the range may have further ones
	Cuts    int         `json:",omitempty"` // of a partition
	Waiting streamid.ID `json:",omitzero"`  // the stream has no ticket before this one; zero: it has none at all
}

// FeedEntry is an entry.
type FeedEntry struct {
	ID    streamid.ID
	Words [][]byte
	EndMS int64 `json:",omitempty"` // its deadline
}

// SlotCursor returns the first cursor of a slot, which may be the one after the last.
func SlotCursor(slot uint16) uint64 { return uint64(slot) << keyspace.HashBits }

// CursorSlot returns the slot of a cursor.
func CursorSlot(cursor uint64) uint16 { return min(keyspace.Place(cursor), keyspace.EndPlace-1).Slot() }

// FeedArgs returns the arguments of the command that answers a question of MILLRACE FEED, in a cluster with an active level.
func FeedArgs(kind string, args []string, active uint8) []string {
	if active >= level.MirrorsCarryState && (kind == "HEADS" || kind == "HEAD") {
		return append(slices.Clip(args), "STATE")
	}
	return args
}

// FeedCounts are the numbers of entries in adjacent ranges.
type FeedCounts struct {
	Number uint64      // of the stream; 0: there is none
	Before streamid.ID // the last entry before the first range; 0-0: there is none
	Counts []uint64    // of the first ranges only, if the others would take too long
}

// FeedPart describes a root or a partition.
type FeedPart struct {
	Root  uint64 // the value number of the root
	Busy  bool   `json:",omitempty"` // commands must wait for a change
	Epoch uint64 `json:",omitempty"` // of the mirror that has its name, in its shard; only _HEAD sets it

	// Of a partition:
	Closed streamid.ID   `json:",omitzero"`  // it gets no more entries up to this ID
	Cuts   []streamid.ID `json:",omitempty"` // one for each SCALE since it exists

	// Of a root:
	Layout  *partition.Layout `json:",omitempty"`
	Options FeedOptions       `json:",omitempty"` // of XCFGSET
	Source  []byte            `json:",omitempty"` // the root that sends its dead letters here
	Open    bool              `json:",omitempty"` // Busy does not count; see FeedHeads.Unfold
}

// FeedOptions is Options with values that JSON leaves intact.
type FeedOptions map[string][]byte

// ForFeed returns o as FeedOptions.
func (o Options) ForFeed() FeedOptions {
	out := make(FeedOptions, len(o))
	for name, value := range o {
		out[name] = []byte(value)
	}
	return out
}

// FeedEnd is the answer to MILLRACE FEED CLOSE.
type FeedEnd struct {
	Root     uint64      // the value number of the root; 0: there is none, or it is being changed
	Readable streamid.ID // the greatest ID that a merged read may return now
}

// IsRoot reports whether h describes the root of a partitioned stream.
func (h *FeedHead) IsRoot() bool { return h.Part != nil && h.Part.Layout != nil }

// IsPartition reports whether h describes a partition.
func (h *FeedHead) IsPartition() bool { return h.Part != nil && h.Part.Layout == nil }

// IsCopy reports whether h, a reply of _HEAD, describes a root or a partition that its present mirror has copied from the value with a number.
func (h *FeedHead) IsCopy(of uint64) bool {
	return h.Part != nil && h.Part.Epoch != 0 && h.Origin == Origin{h.Part.Epoch, of}
}

// Unfold makes Heads describe all streams as they are. A node of version 1.2 sends a page in another form:
//
//   - Partitions stand in a list of their own.
//   - A root seems to have entries, and one with an origin seems to be busy.
//   - A stream with an ordered group seems to have too many groups.
func (page *FeedHeads) Unfold() {
	for i := range page.Heads {
		h := &page.Heads[i]
		if h.MoreGroups = h.MoreGroups && !h.AllGroups; h.IsRoot() {
			h.Last, h.Part.Busy, h.Part.Open = streamid.ID{}, h.Part.Busy && !h.Part.Open, false
		}
	}
	page.Heads, page.Partitions = append(page.Heads, page.Partitions...), nil
}
