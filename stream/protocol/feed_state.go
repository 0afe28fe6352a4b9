package protocol

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/zeebo/xxh3"

	"millrace/internal/format/changes"
	"millrace/internal/protocol/command"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// The bounds of a StatePage and of a StateQuery.
const (
	// PageItems bounds the items of a page, and also its spans. It ends earlier once it has feed.feedBytes.
	PageItems = 2000
	// MaxStateSpans bounds the spans of a query.
	MaxStateSpans = 4*PageItems + 2*FeedGroups
)

// StateSection is a kind of items.
type StateSection uint8

// The sections, and the IDs that order their items.
const (
	SectionScheduled StateSection = iota // delayed and repeating entries, by ticket
	SectionTokens                        // idempotent IDs, by 0 and their number
	SectionHeld                          // the pending and parked entries of a group
	SectionConsumers                     // the consumers of a group, all at once
)

// StateSpan is a range of a section, with both ends.
type StateSpan struct {
	Section  StateSection `json:"s,omitempty"`
	Group    []byte       `json:"g,omitempty"`
	From, To streamid.ID
}

// Compare orders spans by their section, their group and their first ID.
func (s StateSpan) Compare(o StateSpan) int {
	return cmp.Or(cmp.Compare(s.Section, o.Section), bytes.Compare(s.Group, o.Group), s.From.Compare(o.From))
}

// StateQuery asks for a page.
type StateQuery struct {
	Whole    bool        // all sections are wanted
	Spans    []StateSpan // further ones, such as the Rest of the last page
	NoGroups bool        // the page is to leave the groups out
	// With Since, the page also has the changes after that position, or all sections if the journal has a gap. Seen is the
	// position of a JournalMark that the reader has learnt before this query.
	Since *changes.JournalPosition
	Seen  changes.JournalPosition
}

// StatePage is the answer to a StateQuery.
type StatePage struct {
	Number   uint64      // of the stream; 0: there is none
	Cuts     int         // of a partition
	Last     streamid.ID // of the stream
	Digest   uint64      // see FeedState
	Base     StateBase
	Spans    []StateSpan
	Rest     []StateSpan // wanted, and left for the next page
	Complete bool        // a reader that has followed Rest and Position lacks nothing with this page

	Position changes.JournalPosition // the next StateQuery.Since
	Journal  changes.JournalMark

	// Copied names the streams whose entries the mirror has copied since it has read the page. The source leaves it empty.
	Copied [][]byte `json:",omitempty"`
}

// StateBase is the state of a stream apart from its entries. In a page, Stream has the items of the spans too.
type StateBase struct {
	Stream     *rdb.Stream
	Rule       Options `json:",omitempty"` // from stream-policies; see MirroredOptions
	ExpireAtMS int64
	NoGroups   bool
	Scheduled  uint64
	Tokens     uint64
	Held       []HeldCount // for each of Stream.Groups
}

// HeldCount counts the items of a group.
type HeldCount struct {
	Exact           bool // see store.Group.CopiedExactly; otherwise the page has neither its position nor its items
	Pending, Parked uint64
}

// Items returns the number of items in all sections but that of the consumers.
func (b *StateBase) Items() uint64 {
	n := b.Scheduled + b.Tokens
	for _, held := range b.Held {
		n += held.Pending + held.Parked
	}
	return n
}

// Digest returns a hash of a base without items.
func (b *StateBase) Digest() uint64 {
	text, _ := json.Marshal(b) // it has only plain fields
	return xxh3.Hash(text)
}

// StateItem names an item. The base of the stream has the name BaseItem.
type StateItem struct {
	Section StateSection
	Group   string
	ID      streamid.ID
}

// BaseItem is the name of the options of a stream in StatePage.Items. With a Group, it is the name of that group's options.
var BaseItem = StateItem{Section: math.MaxUint8}

// Span returns the span of just this item.
func (i StateItem) Span() StateSpan {
	return StateSpan{Section: i.Section, Group: []byte(i.Group), From: i.ID, To: i.ID}
}

// Items returns the base and the items of a page, each as a text that is equal in a stream and its copy. rule is
// the FeedState.Rule of the copy.
func (p *StatePage) Items(rule Options) map[StateItem]string {
	items := make(map[StateItem]string)
	if p.Number == 0 {
		return items
	}
	s, _ := p.Base.Under(rule) // options that XCFGSET refuses show as a difference
	for _, e := range s.Scheduled {
		items[StateItem{Section: SectionScheduled, ID: e.Ticket}] = string(e.Record)
	}
	for _, producer := range s.IDMP.Producers {
		for _, iid := range producer.IIDs {
			items[StateItem{Section: SectionTokens, ID: streamid.ID{Seq: iid.Number}}] = fmt.Sprint(producer.Name, iid)
		}
	}
	for _, g := range s.Groups {
		groupItems(g, items)
	}
	idmp := *s.IDMP
	idmp.Producers = nil
	s.Scheduled, s.Groups, s.IDMP = nil, nil, nil
	s.Counts.Trimmed, s.Counts.TrimmedPending = 0, 0 // a copy has no place for them if only the source has stream-policies
	items[BaseItem] = fmt.Sprint(s, idmp, p.Base.ExpireAtMS)
	return items
}

func groupItems(g rdb.Group, items map[StateItem]string) {
	retry := RetryOf(&g)
	held := func(id streamid.ID) StateItem { return StateItem{SectionHeld, string(g.Name), id} }
	for _, e := range g.Pending {
		var owner []byte
		if e.Owner != rdb.Nobody {
			owner = g.Consumers[e.Owner].Name
		}
		t := retry.Turns[e.ID]
		items[held(e.ID)] = fmt.Sprint(owner, e.DeliveredMS, e.Deliveries, t.State, t.AtMS)
	}
	var field []byte
	if g.Order != nil {
		field = g.Order.Field
		for _, id := range g.Order.Parked {
			items[held(id)] = "parked"
		}
	}
	retry.Turns = nil
	g.Pending, g.Consumers, g.Policy, g.Order = nil, nil, nil, nil
	items[StateItem{Section: BaseItem.Section, Group: string(g.Name), ID: streamid.ID{Seq: 1}}] = fmt.Sprint(g, retry, field)
}

// StateReceipt is the answer to _SETSTATE.
type StateReceipt struct {
	Again     bool        // the page is not installed yet, because many items had to go first, or because of Receivers
	Receivers [][]byte    // streams to which jobs have moved, and that StatePage.Copied lacks
	Handed    []StateSpan // of the tickets under which Receivers may have delayed these jobs again
	Waits     bool        // a group is missing or has to be put in its place, or a partition lacks the options of its root
	Redo      []StateSpan // in which the copy may still differ
	Digest    uint64      // of the copy; see FeedState
}

// SetStateWords returns the command that installs a page in the stream key. The records of delayed entries follow the JSON, which
// would make the largest ones too large.
func SetStateWords(key string, page *StatePage) ([]string, error) {
	sent, s := StatePage{Base: page.Base, Spans: page.Spans, Complete: page.Complete, Copied: page.Copied}, *page.Base.Stream
	sent.Base.Stream = &s
	s.Scheduled = slices.Clone(s.Scheduled)
	words := []string{"_SETSTATE", key, ""}
	for i := range s.Scheduled {
		words = append(words, string(s.Scheduled[i].Record))
		s.Scheduled[i].Record = nil
	}
	text, err := json.Marshal(&sent)
	words[2] = string(text)
	return words, err
}

// WellFormed reports whether the parts of a page that has come from another cluster fit together.
func (p *StatePage) WellFormed() bool {
	s := p.Base.Stream
	if s == nil || s.IDMP == nil || len(s.Groups) != len(p.Base.Held) || p.Base.ExpireAtMS < 0 || len(p.Spans) > 2*MaxStateSpans {
		return false
	}
	for _, producer := range s.IDMP.Producers {
		if slices.ContainsFunc(producer.IIDs, func(iid rdb.IID) bool { return iid.Number == 0 || iid.Number > math.MaxInt64 }) {
			return false
		}
	}
	if slices.ContainsFunc(p.Spans, func(s StateSpan) bool { return s.To.Less(s.From) }) {
		return false
	}
	return !slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return !wellFormedGroup(&g) })
}

func wellFormedGroup(g *rdb.Group) bool {
	policy, _, ok := ReadDumpedPolicy(g)
	if !ok || g.EntriesRead < UnknownRead {
		return false
	}
	ids, names := make(map[streamid.ID]bool), make(map[string]bool)
	for _, c := range g.Consumers {
		names[string(c.Name)] = true
		ok = ok && command.CheckGroupNames(c.Name) == nil
	}
	for _, e := range g.Pending {
		ids[e.ID] = true
		ok = ok && e.Owner >= rdb.Nobody && e.Owner < len(g.Consumers) && e.DeliveredMS >= 0 && e.DeliveredMS < TurnGroup/2 && e.Place < TurnGroup
	}
	held := len(g.Pending)
	if o := g.Order; o != nil {
		for _, id := range o.Parked {
			ids[id] = true
		}
		held += len(o.Parked)
		ok = ok && len(o.Keys) == streamid.Size*len(g.Pending) && len(o.ParkedKeys) == streamid.Size*len(o.Parked)
	}
	fairWithoutOrder := policy.Limits.KeyPending != 0 && g.Order == nil
	return ok && !fairWithoutOrder && len(ids) == held && len(names) == len(g.Consumers)
}
