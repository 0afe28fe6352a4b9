package streams

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/zeebo/xxh3"

	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A mirror reads the state of a stream in pages, with the dumper of DUMP. Each page has the *base*: the options and counters of the
// stream and its groups. The rest are *items*, of which there may be millions, in ordered sections. A page names some spans of
// these sections, and has all their items. So it also tells which items are gone, and it may be installed twice (dump_install.go).
// For example, a client has cancelled @900-1 and added @700-2:
//
//	spans                          items
//	scheduled 700-2 to 700-2       @700-2
//	scheduled 900-1 to 900-1
//
// The spans come from the journal (mirror_journal.go), or cover whole sections if that has a gap.

const (
	// pageItems bounds the items of a page, and also its spans. It ends earlier once it has feedBytes.
	pageItems = 2000
	// MaxStateSpans bounds the spans of a query.
	MaxStateSpans = 4*pageItems + 2*feedGroups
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
	From, To ID
}

func (s StateSpan) compare(o StateSpan) int {
	return cmp.Or(cmp.Compare(s.Section, o.Section), bytes.Compare(s.Group, o.Group), s.From.Compare(o.From))
}

// mergeSpans sorts spans, and joins those that overlap or touch.
func mergeSpans(spans []StateSpan) (merged []StateSpan) {
	slices.SortFunc(spans, StateSpan.compare)
	for _, s := range spans {
		if n := len(merged) - 1; n >= 0 && merged[n].Section == s.Section && bytes.Equal(merged[n].Group, s.Group) {
			if before, _ := s.From.Pred(); s.From.IsZero() || !merged[n].To.Less(before) {
				merged[n].To = maxID(merged[n].To, s.To)
				continue
			}
		}
		merged = append(merged, s)
	}
	return merged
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
	Number   uint64 // of the stream; 0: there is none
	Cuts     int    // of a partition
	Last     ID     // of the stream
	Digest   uint64 // see FeedState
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
	Exact           bool // see group.copiedExactly; otherwise the page has neither its position nor its items
	Pending, Parked uint64
}

// items returns the number of items in all sections but that of the consumers.
func (b *StateBase) items() uint64 {
	n := b.Scheduled + b.Tokens
	for _, held := range b.Held {
		n += held.Pending + held.Parked
	}
	return n
}

// digest returns a hash of a base without items.
func (b *StateBase) digest() uint64 {
	text, _ := json.Marshal(b) // it has only plain fields
	return xxh3.Hash(text)
}

// copiedExactly reports whether a mirror copies the pending entries of g. Without retries nothing would take them from the workers
// that are lost with the source. So the copy of such a group has none, and stands before the oldest one.
func (g *group) copiedExactly() bool {
	p := g.retry
	return p != nil && (p.ackTimeoutMS > 0 || len(p.backoffMS) > 0 || p.maxDeliveries > 0)
}

// pager reads a page.
type pager struct {
	*dumper
	base   StateBase
	groups []*groupDump
}

// newPager reads the base of h.
func (tx *Tx) newPager(h *Head, noGroups bool) (*pager, error) {
	rule, err := tx.ruleOf(h)
	if err != nil {
		return nil, err
	}
	d := tx.newDumper(h, rdb.Budget{Left: math.MaxInt})
	d.forMirror = true
	d.room = pageRoom{items: pageItems, bytes: feedBytes}
	s := d.out
	s.Length, s.Added, s.Last, s.MaxDeleted = 0, 0, rdb.ID{}, rdb.ID{} // these follow the entries
	s.IDMP = d.idmpHead()
	p := &pager{dumper: d, base: StateBase{Stream: s, Rule: rule, ExpireAtMS: h.ExpireAtMS, Scheduled: h.sched.count, Tokens: h.IDMP.IIDs}}
	if p.base.NoGroups = noGroups || h.GroupCount > feedGroups; p.base.NoGroups {
		return p, nil
	}
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		out := d.groupHead(g)
		held := HeldCount{Exact: g.copiedExactly() && !h.isRoot()}
		if held.Exact {
			held.Pending, held.Parked = g.pending, g.parked()
			out.Delivered = rdb.ID(minID(g.delivered, h.Last)) // so that it skips no entry that is added after a promotion
		} else {
			out.Delivered, out.EntriesRead = rdb.ID{}, unknownRead
		}
		p.groups = append(p.groups, out)
		p.base.Held = append(p.base.Held, held)
	}
	p.finishGroups()
	return p, err
}

func (p *pager) finishGroups() {
	p.out.Groups = nil
	for _, g := range p.groups {
		p.out.Groups = append(p.out.Groups, g.finish())
	}
}

// whole returns the spans of all items.
func (p *pager) whole() []StateSpan {
	spans := []StateSpan{{Section: SectionScheduled, To: MaxID}, {Section: SectionTokens, To: MaxID}}
	for i, g := range p.groups {
		if p.base.Held[i].Exact {
			spans = append(spans, StateSpan{Section: SectionHeld, Group: g.Name, To: MaxID}, StateSpan{Section: SectionConsumers, Group: g.Name})
		}
	}
	return spans
}

// changes returns the spans that have changed since q.Since, and whether there are more. It sets the position of the page.
func (p *pager) changes(q *StateQuery, page *StatePage) (spans []StateSpan, more bool) {
	notes, more, mark := p.tx.Journal.After(p.h.Number, q.Since.Note, max(pageItems-len(q.Spans), 0))
	page.Journal = mark
	if !mark.Follows(*q.Since) {
		page.Position = q.Seen
		return p.whole(), !mark.Follows(q.Seen)
	}
	page.Position = *q.Since
	if q.Seen.Epoch == mark.Epoch {
		upTo := q.Seen.Note
		if more && len(notes) > 0 {
			upTo = min(upTo, notes[len(notes)-1].Number)
		} else if more {
			upTo = 0
		}
		page.Position.Note = max(q.Since.Note, upTo)
	}
	names := make(map[uint64][]byte, len(p.groups))
	for _, g := range p.groups {
		names[g.from.gid] = g.Name
	}
	for _, note := range notes {
		n := note.Change
		if name, exists := names[n.gid]; exists || n.gid == 0 {
			spans = append(spans, StateSpan{Section: n.section, Group: name, From: n.from, To: n.to})
		}
	}
	return spans, more
}

// read adds the items of some spans to the page, as far as it has room.
func (p *pager) read(spans []StateSpan, page *StatePage) error {
	exact := make(map[string]*groupDump)
	for i, g := range p.groups {
		if p.base.Held[i].Exact {
			exact[string(g.Name)] = g
		}
	}
	for _, s := range mergeSpans(spans) {
		g := exact[string(s.Group)]
		if g == nil && s.Section >= SectionHeld {
			continue
		}
		if s.From == s.To { // the changes must not wait for the end of a whole section
			p.room.items = max(p.room.items, 0) + 1
		}
		if p.room.full() {
			page.Rest = append(page.Rest, s)
			continue
		}
		upTo, err := p.readSpan(s, g)
		if err != nil {
			return err
		}
		if upTo.Less(s.To) {
			rest := s
			rest.From, _ = upTo.Succ() // s.To is greater
			page.Rest = append(page.Rest, rest)
			s.To = upTo
		}
		page.Spans = append(page.Spans, s)
	}
	p.finishGroups()
	return nil
}

// readSpan returns the ID up to which it has read s.
func (p *pager) readSpan(s StateSpan, g *groupDump) (ID, error) {
	switch s.Section {
	case SectionScheduled:
		return p.scheduledIn(s.From, s.To)
	case SectionTokens:
		return p.tokensIn(s.From, s.To)
	case SectionHeld:
		return p.heldIn(g, s.From, s.To)
	}
	err := p.consumers(g, 4*feedBytes)
	if errors.Is(err, rdb.ErrTooLarge) { // the copy then keeps only those with pending entries
		err = nil
	}
	return s.To, err
}

// _STATE key query: the StatePage for a StateQuery, both as JSON.
var stateCmd = keyspace.Command{
	Command: command.Command{
		Name: "_state", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.MirrorsCarryState,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Returns a page of the state of a stream for a mirror.",
	},
	Run: withTx(runState),
}

func runState(tx *Tx, argv [][]byte) (resp.Value, error) {
	var q StateQuery
	backwards := func(s StateSpan) bool { return s.To.Less(s.From) }
	if json.Unmarshal(argv[2], &q) != nil || len(q.Spans) > MaxStateSpans || slices.ContainsFunc(q.Spans, backwards) || tx.Journal == nil {
		return command.ErrSyntax, nil
	}
	h, err := (&censusWalk{tx: tx}).stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(StatePage{}, err)
	}
	p, err := tx.newPager(h, q.NoGroups)
	if err != nil {
		return resp.Value{}, err
	}
	page := StatePage{Number: h.Number, Last: h.Last, Digest: p.base.digest(), Base: p.base}
	if h.isPartition() {
		page.Cuts = len(h.part.family.cuts)
	}
	var spans []StateSpan
	more := false
	if q.Since != nil {
		spans, more = p.changes(&q, &page)
	}
	if q.Whole {
		spans = p.whole()
	}
	err = p.read(append(spans, q.Spans...), &page)
	page.Complete = !more && len(page.Rest) == 0
	return jsonValue(&page, err)
}

// StateItem names an item. The base of the stream has the name BaseItem.
type StateItem struct {
	Section StateSection
	Group   string
	ID      ID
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
	s, _ := p.Base.under(rule) // options that XCFGSET refuses show as a difference
	for _, e := range s.Scheduled {
		items[StateItem{Section: SectionScheduled, ID: ID(e.Ticket)}] = string(e.Record)
	}
	for _, producer := range s.IDMP.Producers {
		for _, iid := range producer.IIDs {
			items[StateItem{Section: SectionTokens, ID: ID{Seq: iid.Number}}] = fmt.Sprint(producer.Name, iid)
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
	held := func(id rdb.ID) StateItem { return StateItem{SectionHeld, string(g.Name), ID(id)} }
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
	items[StateItem{Section: BaseItem.Section, Group: string(g.Name), ID: ID{Seq: 1}}] = fmt.Sprint(g, retry, field)
}
