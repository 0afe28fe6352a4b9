package feed

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// A mirror reads the state of a stream in pages, with the dumper of DUMP. Each page has the *base*: the options and counters of the
// stream and its groups. The rest are *items*, of which there may be millions, in ordered sections. A page names some spans of
// these sections, and has all their items. So it also tells which items are gone, and it may be installed twice (state_install.go).
// For example, a client has cancelled @900-1 and added @700-2:
//
//	spans                          items
//	scheduled 700-2 to 700-2       @700-2
//	scheduled 900-1 to 900-1
//
// The spans come from the journal (store/mirror.go), or cover whole sections if that has a gap.

// _STATE key query: the [protocol.StatePage] for a [protocol.StateQuery], both as JSON.
var stateCmd = keyspace.Command{
	Name: "_state", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.MirrorsCarryState,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Returns a page of the state of a stream for a mirror.",
	Run:     store.WithTx(runState),
}

func runState(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	var q protocol.StateQuery
	backwards := func(s protocol.StateSpan) bool { return s.To.Less(s.From) }
	if json.Unmarshal(argv[2], &q) != nil || len(q.Spans) > protocol.MaxStateSpans || slices.ContainsFunc(q.Spans, backwards) || tx.Journal == nil {
		return command.ErrSyntax, nil
	}
	h, err := (&store.Walk{Tx: tx}).Stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(protocol.StatePage{}, err)
	}
	p, err := newPager(tx, h, q.NoGroups)
	if err != nil {
		return resp.Value{}, err
	}
	page := protocol.StatePage{Number: h.Number, Last: h.Last, Digest: p.base.Digest(), Base: p.base}
	if h.IsPartition() {
		page.Cuts = len(h.Part.Family.Cuts)
	}
	var spans []protocol.StateSpan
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

// pager reads a page.
type pager struct {
	*dump.Dumper
	base   protocol.StateBase
	groups []*dump.GroupDump
}

// newPager reads the base of h.
func newPager(tx *store.Tx, h *store.Head, noGroups bool) (*pager, error) {
	rule, err := dump.RuleOf(tx, h)
	if err != nil {
		return nil, err
	}
	d := dump.NewDumper(tx, h, rdb.Budget{Left: math.MaxInt})
	d.ForMirror = true
	d.Room = store.PageRoom{Items: protocol.PageItems, Bytes: feedBytes}
	s := d.Out
	s.Length, s.Added, s.Last, s.MaxDeleted = 0, 0, streamid.ID{}, streamid.ID{} // these follow the entries
	s.IDMP = d.IDMPHead()
	p := &pager{Dumper: d, base: protocol.StateBase{Stream: s, Rule: rule, ExpireAtMS: h.ExpireAtMS, Scheduled: h.Sched.Count, Tokens: h.IDMP.IIDs}}
	if p.base.NoGroups = noGroups || h.GroupCount > protocol.FeedGroups; p.base.NoGroups {
		return p, nil
	}
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		out := d.GroupHead(g)
		held := protocol.HeldCount{Exact: g.CopiedExactly() && !h.IsRoot()}
		if held.Exact {
			held.Pending, held.Parked = g.Pending, g.Parked()
			out.Delivered = streamid.Lesser(g.Delivered, h.Last) // so that it skips no entry that is added after a promotion
		} else {
			out.Delivered, out.EntriesRead = streamid.ID{}, protocol.UnknownRead
		}
		p.groups = append(p.groups, out)
		p.base.Held = append(p.base.Held, held)
	}
	p.finishGroups()
	return p, err
}

func (p *pager) finishGroups() {
	p.Out.Groups = nil
	for _, g := range p.groups {
		p.Out.Groups = append(p.Out.Groups, g.Finish())
	}
}

// whole returns the spans of all items.
func (p *pager) whole() []protocol.StateSpan {
	spans := []protocol.StateSpan{{Section: protocol.SectionScheduled, To: streamid.Max}, {Section: protocol.SectionTokens, To: streamid.Max}}
	for i, g := range p.groups {
		if p.base.Held[i].Exact {
			spans = append(spans, protocol.StateSpan{Section: protocol.SectionHeld, Group: g.Name, To: streamid.Max}, protocol.StateSpan{Section: protocol.SectionConsumers, Group: g.Name})
		}
	}
	return spans
}

// changes returns the spans that have changed since q.Since, and whether there are more. It sets the position of the page.
func (p *pager) changes(q *protocol.StateQuery, page *protocol.StatePage) (spans []protocol.StateSpan, more bool) {
	notes, more, mark := p.Tx.Journal.After(p.H.Number, q.Since.Note, max(protocol.PageItems-len(q.Spans), 0))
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
		names[g.From.GID] = g.Name
	}
	for _, note := range notes {
		n := note.Change
		if name, exists := names[n.GID]; exists || n.GID == 0 {
			spans = append(spans, protocol.StateSpan{Section: n.Section, Group: name, From: n.From, To: n.To})
		}
	}
	return spans, more
}

// read adds the items of some spans to the page, as far as it has room.
func (p *pager) read(spans []protocol.StateSpan, page *protocol.StatePage) error {
	exact := make(map[string]*dump.GroupDump)
	for i, g := range p.groups {
		if p.base.Held[i].Exact {
			exact[string(g.Name)] = g
		}
	}
	for _, s := range mergeSpans(spans) {
		g := exact[string(s.Group)]
		if g == nil && s.Section >= protocol.SectionHeld {
			continue
		}
		if s.From == s.To { // the changes must not wait for the end of a whole section
			p.Room.Items = max(p.Room.Items, 0) + 1
		}
		if p.Room.Full() {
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

// mergeSpans sorts spans, and joins those that overlap or touch.
func mergeSpans(spans []protocol.StateSpan) (merged []protocol.StateSpan) {
	slices.SortFunc(spans, protocol.StateSpan.Compare)
	for _, s := range spans {
		if n := len(merged) - 1; n >= 0 && merged[n].Section == s.Section && bytes.Equal(merged[n].Group, s.Group) {
			if before, _ := s.From.Pred(); s.From.IsZero() || !merged[n].To.Less(before) {
				merged[n].To = streamid.Greater(merged[n].To, s.To)
				continue
			}
		}
		merged = append(merged, s)
	}
	return merged
}

// readSpan returns the ID up to which it has read s.
func (p *pager) readSpan(s protocol.StateSpan, g *dump.GroupDump) (streamid.ID, error) {
	switch s.Section {
	case protocol.SectionScheduled:
		return p.ScheduledIn(s.From, s.To)
	case protocol.SectionTokens:
		return p.TokensIn(s.From, s.To)
	case protocol.SectionHeld:
		return p.HeldIn(g, s.From, s.To)
	}
	err := p.Consumers(g, 4*feedBytes)
	if errors.Is(err, rdb.ErrTooLarge) { // the copy then keeps only those with pending entries
		err = nil
	}
	return s.To, err
}
