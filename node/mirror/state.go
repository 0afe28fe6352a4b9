package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"sync"

	"millrace/internal/format/changes"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Besides its entries a stream has options, delayed entries, idempotent IDs and the retries of its groups. Package stream/internal/feed defines
// that state, reads it in pages and installs them. This file only decides when a page is needed, and keeps it in step with the
// entries. Both clusters must be at level.MirrorsCarryState; otherwise only entries, fences and the positions of groups are copied.

var errStatePage = errors.New("the source has sent a state that cannot be read")

// errReceivers says that the state of a stream waits for the entries of another one, which may have a worker of its own.
var errReceivers = errors.New("it waits for the streams to which its jobs have moved")

// progress says how far the state of one stream is copied. Without it, the whole state is read.
type progress struct {
	copy        uint64 // the value number here; zero: the round has created the stream
	here, there uint64 // the digests after the last complete page
	position    changes.JournalPosition
	rest        []protocol.StateSpan
}

// state returns a page of the state of h. It returns errChanged if that is another stream by now.
func (f Feed) state(ctx context.Context, h *protocol.FeedHead, q protocol.StateQuery) (*protocol.StatePage, error) {
	page := new(protocol.StatePage)
	if h.Number == 0 {
		return page, nil
	}
	query, err := json.Marshal(q)
	if err == nil {
		err = f(ctx, page, "STATE", string(h.Name), string(query))
	}
	switch {
	case err != nil:
		return nil, err
	case page.Number != h.Number, h.IsPartition() && page.Cuts != len(h.Part.Cuts):
		return nil, errChanged
	case !page.WellFormed():
		return nil, errStatePage
	}
	return page, nil
}

// carried reports whether the mirror with an epoch has copied the state of h. Otherwise its delayed entries are its own.
func carried(h *protocol.FeedHead, epoch uint64) bool {
	return h.State != nil && h.State.Carried && h.Origin.Epoch == epoch
}

// ownsDelayed reports whether the stream here has delayed entries that may exist nowhere else.
func (p *pair) ownsDelayed(epoch uint64) bool {
	cameFromSource := carried(&p.here, epoch)
	sourceHadAll := cameFromSource || p.handedBack()
	return p.here.Scheduled > 0 && (!sourceHadAll || p.setBack())
}

// handedBack reports whether a failback has given the source all delayed entries of the stream here. One that the source lacks
// now has run there, or was cancelled.
func (p *pair) handedBack() bool {
	if !p.copiedBack || p.there.State == nil || p.here.State == nil {
		return false
	}
	isItsCopy := p.there.Origin.Number == p.here.Number && p.there.State.Carried // the failback may have left this stream out
	hasAllTickets := p.there.State.Tickets >= p.here.State.Tickets               // the source may have lost writes since
	return isItsCopy && hasAllTickets
}

// setBack reports whether the source has an earlier state of the stream than its copy. A delayed entry that it lacks may then be
// forgotten, and not run or cancelled.
func (p *pair) setBack() bool {
	if p.forgotten {
		return true
	}
	if p.there.Number == 0 || p.here.Origin.Number != p.there.Number {
		return false
	}
	lostEntries := p.there.Last.Less(p.here.Last) && p.there.Added < p.here.Added
	lostTickets := p.carries && p.there.State.Tickets < p.here.State.Tickets
	return lostEntries || lostTickets
}

// stateIsCopied reports whether the heads show that no page is needed.
func (c *copier) stateIsCopied() bool {
	here, there, p := c.here.State, c.there.State, &c.progress
	switch {
	case here == nil, !carried(&c.here, c.epoch), here.Holds:
		return false
	case here.Digest == there.Digest && there.Items == 0:
		*p = progress{}
		return true
	}
	sameBase := p.here == here.Digest && p.there == there.Digest
	sameItems := len(p.rest) == 0 && there.Journal.Follows(p.position) && there.Changed <= p.position.Note
	if sameBase && sameItems {
		p.position.Note = max(p.position.Note, there.Journal.Committed)
	}
	return sameBase && sameItems
}

// copyState installs pages until the copy has the state of the source, or has had its turn.
func (c *copier) copyState(ctx context.Context) error {
	p := &c.progress
	if isAnother := p.copy != c.here.Number && p.copy != 0; isAnother || c.here.Number == 0 {
		*p = progress{}
	}
	p.copy = c.here.Number
	if !c.carries || c.stateIsCopied() {
		return nil
	}
	seen := c.there.State.Journal.Position()
	p.here, p.there = 0, 0
	for range pagesInTurn {
		if len(p.rest) > protocol.MaxStateSpans {
			*p = progress{copy: p.copy}
		}
		noGroups := c.here.MoreGroups || c.there.MoreGroups
		page, err := c.source.state(ctx, &c.there, protocol.StateQuery{Since: &p.position, Seen: seen, Spans: p.rest, NoGroups: noGroups})
		if err != nil {
			return err
		}
		receipt, err := c.install(ctx, page)
		if err != nil {
			return err
		}
		p.position, p.rest = page.Position, append(page.Rest, receipt.Redo...)
		seen = page.Journal.Position()
		switch {
		case !page.Complete:
		case receipt.Waits && c.here.IsPartition():
			return errWaits
		case receipt.Waits: // the next round creates or moves the group
			return errChanged
		case len(p.rest) == 0:
			p.here, p.there = receipt.Digest, page.Digest
			return nil
		}
	}
	return errBehind
}

// install copies the entries that the source had when it read a page, and then the page.
func (c *copier) install(ctx context.Context, page *protocol.StatePage) (receipt protocol.StateReceipt, err error) {
	lostTickets := page.Base.Stream.Tickets < c.there.State.Tickets
	if page.Last.Less(c.here.Last) || lostTickets { // the next round sets aside what the source has lost
		return receipt, errChanged
	}
	if err := c.copyUpTo(ctx, page.Last); err != nil {
		return receipt, err
	}
	if c.here.Last != page.Last { // the source has deleted its last entries
		if err := c.write(ctx, c.there.Number, []string{"XSETID", c.name, page.Last.String()}); err != nil {
			return receipt, err
		}
		c.here.Last = page.Last
	}
	for page.Copied = nil; ; page.Copied = append(page.Copied, receipt.Receivers...) {
		receipt, err = c.send(ctx, page)
		if err != nil || !receipt.Again {
			return receipt, err
		}
		if len(receipt.Receivers) == 0 { // some items have gone, and the next ones have other spans
			page.Copied = nil
		}
		for _, name := range receipt.Receivers {
			if err := c.copyReceiver(ctx, name, receipt.Handed); err != nil {
				return receipt, err
			}
		}
	}
}

func (c *copier) send(ctx context.Context, page *protocol.StatePage) (receipt protocol.StateReceipt, err error) {
	words, err := protocol.SetStateWords(c.name, page)
	if err != nil {
		return receipt, err
	}
	reply, err := c.ask(ctx, c.there.Number, words)
	if err == nil {
		err = json.Unmarshal(reply, &receipt)
	}
	return receipt, err
}

// copyReceiver copies the new entries of a stream to which jobs have moved, and its delayed entries in the spans handed; see protocol.StateReceipt.
func (c *copier) copyReceiver(ctx context.Context, name []byte, handed []protocol.StateSpan) (err error) {
	if !c.mayCopyOthers {
		return errReceivers
	}
	other := copier{carries: true, Target: c.Target, source: c.source, name: string(name)}
	if other.there, err = c.source.head(ctx, name); err != nil || other.there.Number == 0 {
		return err
	}
	if other.there.Length == 0 && len(handed) == 0 { // an empty partition may still have passed jobs on to a child
		return nil
	}
	for range pagesInTurn {
		if other.here, err = c.Feed.head(ctx, name); err != nil {
			return err
		}
		if other.epoch = c.epoch; other.here.IsPartition() { // its shard has an epoch of its own
			other.epoch = other.here.Part.Epoch
		}
		_, awaitsScale := other.nextCut()
		isCopy := other.here.Origin == protocol.Origin{Epoch: other.epoch, Number: other.there.Number}
		if awaitsScale || !isCopy || other.ownsDelayed(other.epoch) {
			return errWaits
		}
		if len(handed) == 0 {
			err = other.copyUpTo(ctx, other.there.Last)
		} else {
			handed, err = other.addDelayed(ctx, handed)
		}
		if !errors.Is(err, errChanged) { // otherwise another worker has written to it
			return err
		}
	}
	return err
}

// addDelayed copies the delayed entries in some spans, and the entries that others have become. It removes no ticket, because that is
// the task of the stream's own worker. After an error it returns the spans that are left.
func (c *copier) addDelayed(ctx context.Context, spans []protocol.StateSpan) (left []protocol.StateSpan, err error) {
	for len(spans) > 0 {
		page, err := c.source.state(ctx, &c.there, protocol.StateQuery{Spans: spans, NoGroups: true})
		if err != nil {
			return spans, err
		}
		if len(page.Base.Stream.Scheduled) == 0 {
			err = c.copyUpTo(ctx, page.Last)
		} else {
			page.Spans, page.Complete = nil, false
			_, err = c.install(ctx, page)
		}
		if err != nil {
			return spans, err
		}
		spans = page.Rest
	}
	return nil, nil
}

// setDelayedAside moves the stream's own delayed entries and schedules to another stream, unless the source has them too. The ID of
// each one there is its ticket, so it tells the time, and the move may be repeated.
func (c *copier) setDelayedAside(ctx context.Context) error {
	// The ticket of a schedule changes with each run, so only its record tells whether the source has it.
	schedules := sync.OnceValues(func() (map[string]string, error) { return c.source.schedules(ctx, &c.there) })
	for ours, err := range c.Feed.scheduled(ctx, &c.here) {
		if err != nil {
			return err
		}
		theirs, err := c.source.items(ctx, &c.there, ours.Spans, true, nil)
		if err != nil {
			return err
		}
		var own []protocol.FeedEntry
		for _, e := range ours.Base.Stream.Scheduled {
			if theirs[protocol.StateItem{Section: protocol.SectionScheduled, ID: e.Ticket}] == string(e.Record) {
				continue
			}
			s, err := protocol.ScheduleOf(e.Record)
			if err != nil {
				return err
			}
			if len(s.Name) > 0 {
				byName, err := schedules()
				if err != nil {
					return err
				}
				if protocol.SameSchedule([]byte(byName[string(s.Name)]), e.Record) {
					continue
				}
			}
			own = append(own, protocol.FeedEntry{ID: e.Ticket, Words: asideWords(s)})
		}
		if err := c.cancelDelayed(ctx, own); err != nil {
			return err
		}
	}
	return nil
}

// scheduled returns the pages with all delayed and repeating entries of a stream.
func (f Feed) scheduled(ctx context.Context, h *protocol.FeedHead) iter.Seq2[*protocol.StatePage, error] {
	return func(yield func(*protocol.StatePage, error) bool) {
		spans := []protocol.StateSpan{{Section: protocol.SectionScheduled, To: streamid.Max}}
		for h.Number != 0 && len(spans) > 0 {
			page, err := f.state(ctx, h, protocol.StateQuery{Spans: spans, NoGroups: true})
			if !yield(page, err) || err != nil {
				return
			}
			spans = page.Rest
		}
	}
}

// schedules returns the records of the repeating entries of a stream, by their names.
func (f Feed) schedules(ctx context.Context, h *protocol.FeedHead) (map[string]string, error) {
	records := make(map[string]string)
	for page, err := range f.scheduled(ctx, h) {
		if err != nil {
			return nil, err
		}
		for _, e := range page.Base.Stream.Scheduled {
			s, err := protocol.ScheduleOf(e.Record)
			if err != nil {
				return nil, err
			}
			if len(s.Name) > 0 {
				records[string(s.Name)] = string(e.Record)
			}
		}
	}
	return records, nil
}

// asideWords returns the fields of a delayed entry, and for a schedule also its name and its period.
func asideWords(s protocol.Schedule) [][]byte {
	if len(s.Name) == 0 {
		return s.Words
	}
	words := append(s.Words, []byte("_sched-name"), s.Name)
	if s.EveryMS != 0 {
		words = append(words, []byte("_sched-every"), fmt.Append(nil, s.EveryMS))
	}
	return words
}

func (c *copier) cancelDelayed(ctx context.Context, own []protocol.FeedEntry) error {
	if len(own) == 0 {
		return nil
	}
	if err := c.addAside(ctx, "delayed:"+c.name, own); err != nil {
		return err
	}
	var cancels [][]string
	for _, e := range own {
		cancels = append(cancels, []string{"XSCHED", "CANCEL", c.name, "@" + e.ID.String()})
	}
	if err := c.write(ctx, 0, cancels...); err != nil {
		return err
	}
	c.here.Scheduled -= min(uint64(len(own)), c.here.Scheduled)
	return nil
}

// items returns the base of a stream and all its items in some spans; see StatePage.Items.
func (f Feed) items(ctx context.Context, h *protocol.FeedHead, spans []protocol.StateSpan, noGroups bool, rule protocol.Options) (map[protocol.StateItem]string, error) {
	all := make(map[protocol.StateItem]string)
	for {
		page, err := f.state(ctx, h, protocol.StateQuery{Spans: spans, NoGroups: noGroups})
		if err != nil {
			return nil, err
		}
		maps.Copy(all, page.Items(rule))
		if spans = page.Rest; len(spans) == 0 {
			return all, nil
		}
	}
}
