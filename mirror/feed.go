package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"millrace/kv"
	"millrace/stream"
)

// Feed reads a cluster. It runs HEADS or ENTRIES of MILLRACE FEED, and stores the JSON in result.
type Feed func(ctx context.Context, result any, words ...string) error

// errChanged ends the work on a stream until the next round.
var errChanged = errors.New("the stream or the mirror has changed meanwhile")

// pages returns the entries of a stream between two IDs, in reverse order if from is the greater one. No page is empty, and a side
// that lacks the stream has none.
func (f Feed) pages(ctx context.Context, h *stream.FeedHead, from, to stream.ID) iter.Seq2[[]stream.FeedEntry, error] {
	return func(yield func([]stream.FeedEntry, error) bool) {
		for h.Number != 0 {
			var page stream.FeedEntries
			if err := f(ctx, &page, "ENTRIES", string(h.Name), from.String(), to.String()); err != nil || page.Number != h.Number {
				yield(nil, cmp.Or(err, errChanged))
				return
			}
			if len(page.Entries) == 0 || !yield(page.Entries, nil) || !page.More {
				return
			}
			if last := page.Entries[len(page.Entries)-1].ID; to.Less(from) {
				from, _ = last.Pred() // the range goes on, so there is one
			} else {
				from, _ = last.Succ()
			}
		}
	}
}

// pair is a stream on both sides. A side that lacks it has the Number 0.
type pair struct{ here, there stream.FeedHead }

// pairs returns the streams from a cursor on, and the cursor at which they end. It reads the target first, so that
// a stream that only the target has is really gone at the source.
func pairs(ctx context.Context, target, source Feed, prefix string, cursor uint64) (all map[string]pair, next uint64, err error) {
	var here, there stream.FeedHeads
	if err := target(ctx, &here, "HEADS", fmt.Sprint(cursor), prefix); err != nil {
		return nil, 0, err
	}
	if err := source(ctx, &there, "HEADS", fmt.Sprint(cursor), prefix); err != nil {
		return nil, 0, err
	}
	next = min(here.Next, there.Next)
	if next <= cursor {
		return nil, 0, errors.New("the cursor of the source does not advance")
	}
	all = make(map[string]pair)
	for _, h := range here.Heads {
		if h.Cursor < next {
			all[string(h.Name)] = pair{here: h}
		}
	}
	for _, h := range there.Heads {
		if h.Cursor < next {
			all[string(h.Name)] = pair{here: all[string(h.Name)].here, there: h}
		}
	}
	return all, next, nil
}

// lacks returns the entries of a page for which a stream has no equal one.
func (f Feed) lacks(ctx context.Context, h *stream.FeedHead, page []stream.FeedEntry) ([]stream.FeedEntry, error) {
	open := make(map[stream.ID][][]byte)
	for _, e := range page {
		open[e.ID] = e.Words
	}
	for others, err := range f.pages(ctx, h, page[0].ID, page[len(page)-1].ID) {
		if err != nil {
			return nil, err
		}
		for _, e := range others {
			if slices.EqualFunc(open[e.ID], e.Words, bytes.Equal) {
				delete(open, e.ID)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(page), func(e stream.FeedEntry) bool { return open[e.ID] == nil }), nil
}

// firstGap returns the first entry of the source that the target lacks, up to the target's last ID, or 0-0.
func (p *pair) firstGap(ctx context.Context, target, source Feed) (stream.ID, error) {
	for page, err := range source.pages(ctx, &p.there, stream.ID{}, p.here.Last) {
		if err == nil {
			page, err = target.lacks(ctx, &p.here, page)
		}
		if err != nil {
			return stream.ID{}, err
		}
		if len(page) > 0 {
			return page[0].ID, nil
		}
	}
	return stream.ID{}, nil
}

// The verdicts of Verify about a stream.
const (
	Equal     = "equal"
	Behind    = "equal as far as it is copied"
	Different = "different"
)

// Verify checks that each copy has all entries of its source up to its own last ID, and calls report for each stream. Clients may work meanwhile.
func Verify(ctx context.Context, target, source Feed, prefix string, report func(verdict, name string)) error {
	for cursor := uint64(0); cursor < stream.SlotCursor(kv.Slots); {
		all, next, err := pairs(ctx, target, source, prefix, cursor)
		if err != nil {
			return err
		}
		cursor = next
		for name, p := range all {
			verdict, err := p.verify(ctx, target, source)
			if err != nil && !errors.Is(err, errChanged) {
				return err
			}
			report(verdict, name)
		}
	}
	return nil
}

// verify returns the verdict about one stream.
func (p *pair) verify(ctx context.Context, target, source Feed) (verdict string, err error) {
	if p.there.Number == 0 || p.here.Origin.Number != p.there.Number {
		return Behind, nil
	}
	lacking, err := p.firstGap(ctx, target, source)
	if err != nil {
		return Behind, err
	}
	if lacking.IsZero() {
		if p.here.Last == p.there.Last {
			return Equal, nil
		}
		return Behind, nil
	}
	// Both sides may have trimmed the entry since the source was read. It is missing only if the source still has it.
	for _, err := range source.pages(ctx, &p.there, lacking, lacking) {
		if err != nil {
			return Behind, err
		}
		return Different, nil
	}
	return Behind, nil
}
