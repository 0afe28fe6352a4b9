package mirror

import (
	"context"
	"maps"

	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// maxDoubts bounds the items of one stream for which Verify waits.
const maxDoubts = 64

// doubts are items in which a copy differs from its source. They are a difference if they stay so while the source leaves them alone.
type doubts struct {
	here, there protocol.FeedHead
	items       map[protocol.StateItem]string // as the source has them; empty: it lacks the item
	last        streamid.ID                   // of the source; a copy that lacks these entries is only behind
}

// compareState returns the doubts about the state of a stream, or nil if there are none.
func (v *verifier) compareState(ctx context.Context, p *pair) (*doubts, error) {
	d := &doubts{here: p.here, there: p.there, items: make(map[protocol.StateItem]string)}
	d.here.Groups, d.there.Groups = nil, nil
	q := protocol.StateQuery{Whole: true, NoGroups: d.noGroups()}
	for {
		page, err := v.source.state(ctx, &p.there, q)
		if err != nil {
			return nil, err
		}
		ours, err := v.target.items(ctx, &p.here, page.Spans, q.NoGroups, d.here.State.Rule)
		if err != nil {
			return nil, err
		}
		d.last = page.Last
		d.add(ours, page.Items(d.here.State.Rule))
		if q.Whole, q.Spans = false, page.Rest; len(q.Spans) == 0 || len(d.items) >= maxDoubts {
			break
		}
	}
	if len(d.items) == 0 {
		return nil, nil
	}
	return d, nil
}

func (d *doubts) noGroups() bool { return d.here.MoreGroups || d.there.MoreGroups }

func (d *doubts) add(ours, theirs map[protocol.StateItem]string) {
	for _, side := range []map[protocol.StateItem]string{theirs, ours} {
		for item := range side {
			isBase := item.Section == protocol.BaseItem.Section
			if ours[item] != theirs[item] && (isBase || len(d.items) < maxDoubts) {
				d.items[item] = theirs[item]
			}
		}
	}
}

// recheck forgets the items that have followed, or that the source has changed again. It reports whether any is left.
func (v *verifier) recheck(ctx context.Context, d *doubts) (bool, error) {
	var spans []protocol.StateSpan
	for item := range d.items {
		if item.Section != protocol.BaseItem.Section {
			spans = append(spans, item.Span())
		}
	}
	ours, err := v.target.items(ctx, &d.here, spans, d.noGroups(), d.here.State.Rule)
	if err != nil {
		return false, err
	}
	theirs, err := v.source.items(ctx, &d.there, spans, d.noGroups(), d.here.State.Rule)
	if err != nil {
		return false, err
	}
	maps.DeleteFunc(d.items, func(item protocol.StateItem, was string) bool { return theirs[item] != was || ours[item] == was })
	return len(d.items) > 0, nil
}

// verdictOnDoubts returns the verdict about doubts that have outlasted the grace.
func (v *verifier) verdictOnDoubts(ctx context.Context, d *doubts) (string, error) {
	page, err := v.target.state(ctx, &d.here, protocol.StateQuery{NoGroups: true})
	if err != nil || page.Last.Less(d.last) {
		return Behind, err
	}
	return Different, nil
}
