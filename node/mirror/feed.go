package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Feed reads a cluster. It runs a question of MILLRACE FEED, such as HEADS or ENTRIES, and stores the answer in result.
type Feed func(ctx context.Context, result any, words ...string) error

// errChanged ends the work on a stream until the next round.
var errChanged = errors.New("the stream or the mirror has changed meanwhile")

// pages returns the entries of a stream between two IDs, in reverse order if from is the greater one. No page is empty, and a side
// that lacks the stream has none.
func (f Feed) pages(ctx context.Context, h *protocol.FeedHead, from, to streamid.ID) iter.Seq2[[]protocol.FeedEntry, error] {
	return func(yield func([]protocol.FeedEntry, error) bool) {
		for page, err := range f.replies(ctx, h, from, to) {
			if !yield(page.Entries, err) {
				return
			}
		}
	}
}

// replies is pages with all that the cluster has answered.
func (f Feed) replies(ctx context.Context, h *protocol.FeedHead, from, to streamid.ID) iter.Seq2[protocol.FeedEntries, error] {
	return func(yield func(protocol.FeedEntries, error) bool) {
		for h.Number != 0 {
			var page protocol.FeedEntries
			words := []string{"ENTRIES", string(h.Name), from.String(), to.String()}
			if h.State != nil { // the cluster is beyond the level of release 1.2, which answers only JSON
				words = append(words, protocol.FeedPacked)
			}
			err := f(ctx, &page, words...)
			if err != nil || page.Number != h.Number || h.IsPartition() && page.Cuts != len(h.Part.Cuts) {
				yield(protocol.FeedEntries{}, cmp.Or(err, errChanged))
				return
			}
			if len(page.Entries) == 0 || !yield(page, nil) || !page.More {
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

// readAhead yields at most n of pages. It asks for each while its caller works on the one before, so that the source and the
// target work at the same time. The question that is under way has ended when the loop ends.
func readAhead(pages iter.Seq2[protocol.FeedEntries, error], n int) iter.Seq2[protocol.FeedEntries, error] {
	type answer struct {
		page protocol.FeedEntries
		err  error
	}
	return func(yield func(protocol.FeedEntries, error) bool) {
		answers, stop := make(chan answer), make(chan struct{})
		var reader sync.WaitGroup
		defer reader.Wait()
		defer close(stop)
		reader.Go(func() {
			defer close(answers)
			left := n
			for page, err := range pages {
				select {
				case answers <- answer{page, err}:
				case <-stop:
					return
				}
				if left--; left == 0 {
					return
				}
			}
		})
		for a := range answers {
			if !yield(a.page, a.err) {
				return
			}
		}
	}
}

// pair is a stream on both sides. A side that lacks it has the Number 0.
type pair struct {
	here, there protocol.FeedHead
	// forgotten says that the source has not yet given out the number of the original: its disks were set back to an earlier day.
	forgotten bool
	// carries says that both clusters can copy the state of streams; see state.go.
	carries bool
	// copiedBack is protocol.Mirror.Copied.
	copiedBack bool
}

// stray reports whether a mirror has copied the stream here from a value that does not have this name any more.
func (p *pair) stray(epoch uint64) bool {
	waits := p.there.Number == 0 && p.here.Length == 0 && p.ownsDelayed(epoch)
	return p.here.Origin.Epoch == epoch && p.here.Origin.Number != p.there.Number && !p.forgotten && !waits
}

// listing has the streams of both sides between two cursors.
type listing struct {
	pairs    map[string]pair
	next     uint64
	carries  bool   // see pair
	tagged   []byte // a stream of the source that only a Tagged mirror has
	modified uint64 // protocol.FeedHeads.Modified of the source
}

// heads returns the streams of a mirror from a cursor on.
func (f Feed) heads(ctx context.Context, m protocol.Mirror, cursor uint64) (page protocol.FeedHeads, err error) {
	err = f(ctx, &page, "HEADS", fmt.Sprint(cursor), m.Prefix)
	if err == nil && page.Version < protocol.FeedVersion {
		return page, ErrOldSource
	}
	if page.Unfold(); err == nil && m.Tagged && page.Tagged != nil {
		var more protocol.FeedHeads
		err = f(ctx, &more, "HEADS", fmt.Sprint(cursor), protocol.TagPrefix(m.Prefix))
		more.Unfold()
		page.Stateful = page.Stateful && more.Stateful
		page.Next, page.Tagged = min(page.Next, more.Next), nil
		page.Heads = slices.DeleteFunc(append(page.Heads, more.Heads...), func(h protocol.FeedHead) bool { return h.Cursor >= page.Next })
	}
	return page, err
}

// head returns one stream. Only a cluster at feature level 3 answers.
func (f Feed) head(ctx context.Context, name []byte) (h protocol.FeedHead, err error) {
	err = f(ctx, &h, "HEAD", string(name))
	return h, err
}

// list returns the streams from a cursor on. It reads the target first, so that a stream that only the target has is really gone at the source.
func list(ctx context.Context, target, source Feed, m protocol.Mirror, cursor uint64) (listing, error) {
	here, err := target.heads(ctx, m, cursor)
	if err != nil {
		return listing{}, err
	}
	there, err := source.heads(ctx, m, cursor)
	if err != nil {
		return listing{}, err
	}
	l := listing{
		pairs: make(map[string]pair), next: min(here.Next, there.Next),
		tagged: there.Tagged, carries: here.Stateful && there.Stateful, modified: there.Modified,
	}
	if l.next <= cursor {
		return listing{}, errors.New("the cursor of the source does not advance")
	}
	for _, h := range here.Heads {
		if h.Cursor < l.next {
			l.pairs[string(h.Name)] = pair{here: h, forgotten: h.Origin.Number > there.Modified, carries: l.carries, copiedBack: m.Copied}
		}
	}
	for _, h := range there.Heads {
		if h.Cursor < l.next {
			p := l.pairs[string(h.Name)]
			p.there, p.carries = h, l.carries
			l.pairs[string(h.Name)] = p
		}
	}
	return l, nil
}

// counts returns the numbers of entries between IDs; see _COUNTS.
func (f Feed) counts(ctx context.Context, name string, after streamid.ID, ends ...streamid.ID) (counts protocol.FeedCounts, err error) {
	words := []string{"COUNTS", name, after.String()}
	for _, id := range ends {
		words = append(words, id.String())
	}
	err = f(ctx, &counts, words...)
	return counts, err
}

// lacks returns the entries of a page for which a stream has no equal one. With deadlines, it must also have those of the page.
func (f Feed) lacks(ctx context.Context, h *protocol.FeedHead, page []protocol.FeedEntry, deadlines bool) ([]protocol.FeedEntry, error) {
	open := make(map[streamid.ID]protocol.FeedEntry)
	for _, e := range page {
		open[e.ID] = e
	}
	for others, err := range f.pages(ctx, h, page[0].ID, page[len(page)-1].ID) {
		if err != nil {
			return nil, err
		}
		for _, e := range others {
			want := open[e.ID]
			lacksDeadline := deadlines && want.EndMS != 0 && want.EndMS != e.EndMS
			if slices.EqualFunc(want.Words, e.Words, bytes.Equal) && !lacksDeadline {
				delete(open, e.ID)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(page), func(e protocol.FeedEntry) bool { return open[e.ID].Words == nil }), nil
}

// side is a stream in one cluster.
type side struct {
	Feed
	head *protocol.FeedHead
}

// firstLacking returns the first entry of a, between two IDs, for which b has no equal one, or 0-0.
func firstLacking(ctx context.Context, a, b side, from, to streamid.ID, deadlines bool) (streamid.ID, error) {
	a.Feed, b.Feed = a.patient(), b.patient()
	for page, err := range a.pages(ctx, a.head, from, to) {
		if err == nil {
			page, err = b.lacks(ctx, b.head, page, deadlines)
		}
		if err != nil {
			return streamid.ID{}, err
		}
		if len(page) > 0 {
			return page[0].ID, nil
		}
	}
	return streamid.ID{}, nil
}

// has reports whether the stream has an entry with an ID.
func (s side) has(ctx context.Context, id streamid.ID) (bool, error) {
	for _, err := range s.patient().pages(ctx, s.head, id, id) {
		return err == nil, err
	}
	return false, nil
}
