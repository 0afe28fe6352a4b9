package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A copy has all entries of its source. So if it is longer, the source has deleted some in the middle. A sweep finds them: it
// counts both sides in wide ranges, counts again in narrow ones where they differ, and compares the entries of those that
// still differ. A source that cannot count is compared entry by entry.

// The sizes of the ranges, in chunks of up to 100 entries.
const wideChunks, narrowChunks = 128, 4

// sweep is a pass over a stream. It may take several rounds.
type sweep struct {
	since time.Time   // the copy has followed all deletions before it; zero: that is not known
	began time.Time   // of the round in which the pass began
	after streamid.ID // the pass has dealt with the entries up to it
	turns int         // pages that it may still read in this round
	open  bool        // the copy may have deleted entries still
}

// errTurnOver ends a sweep until the next round.
var errTurnOver = errors.New("the sweep has had its turn")

func (c *copier) surplus() bool { return c.here.Length > c.there.Length }

// deleteSurplus goes on with the sweep for one turn.
func (c *copier) deleteSurplus(ctx context.Context) error {
	s := &c.sweep
	s.turns = pagesInTurn
	err := c.sweepRanges(ctx, c.here.Last, wideChunks)
	if s.open = c.surplus(); err == nil {
		s.since, s.after = s.began, streamid.ID{}
	}
	if errors.Is(err, errTurnOver) {
		return nil
	}
	return err
}

// sweepRanges sweeps up to an ID, in ranges of so many chunks.
func (c *copier) sweepRanges(ctx context.Context, to streamid.ID, chunks int) error {
	for s := &c.sweep; c.surplus() && s.after.Less(to); {
		if s.turns--; s.turns < 0 {
			return errTurnOver
		}
		ends, same, err := c.compareCounts(ctx, to, chunks)
		if unserved(err) {
			return c.sweepEntries(ctx, to)
		}
		for i := 0; i < len(ends) && err == nil; i++ {
			switch {
			case same[i]:
				s.after = ends[i]
			case chunks > narrowChunks:
				err = c.sweepRanges(ctx, ends[i], narrowChunks)
			case i+1 == len(ends) || same[i+1]: // adjacent ranges are read together
				err = c.sweepEntries(ctx, ends[i])
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// compareCounts returns the ends of the next ranges, and whether both sides have the same number of entries in each.
func (c *copier) compareCounts(ctx context.Context, to streamid.ID, chunks int) (ends []streamid.ID, same []bool, err error) {
	if err := c.Feed(ctx, &ends, "CUTS", c.name, c.sweep.after.String(), to.String(), fmt.Sprint(chunks)); err != nil {
		return nil, nil, err
	}
	there, err := c.source.counts(ctx, c.name, c.sweep.after, ends...)
	if err != nil {
		return nil, nil, err
	}
	here, err := c.Feed.counts(ctx, c.name, c.sweep.after, ends...)
	if err == nil && there.Number != c.there.Number {
		err = errChanged
	}
	same = make([]bool, len(ends))
	for i := range min(len(ends), len(here.Counts), len(there.Counts)) {
		same[i] = here.Counts[i] == there.Counts[i]
	}
	return ends, same, err
}

// sweepEntries deletes the entries up to an ID that the source lacks. It deals with one page even if the turn is over, so that
// each round gets further.
func (c *copier) sweepEntries(ctx context.Context, to streamid.ID) error {
	s := &c.sweep
	if !c.surplus() {
		return nil
	}
	from, _ := s.after.Succ() // to is greater
	for page, err := range c.Feed.pages(ctx, &c.here, from, to) {
		if err != nil {
			return err
		}
		if err := c.deleteGone(ctx, page); err != nil {
			return err
		}
		if s.after, s.turns = page[len(page)-1].ID, s.turns-1; !c.surplus() {
			return nil
		}
		if s.turns <= 0 {
			return errTurnOver
		}
	}
	s.after = to
	return nil
}

// deleteGone deletes the entries of a page whose IDs the source lacks.
func (c *copier) deleteGone(ctx context.Context, page []protocol.FeedEntry) error {
	kept := make(map[streamid.ID]bool)
	for others, err := range c.source.pages(ctx, &c.there, page[0].ID, page[len(page)-1].ID) {
		if err != nil {
			return err
		}
		for _, e := range others {
			kept[e.ID] = true
		}
	}
	gone := slices.DeleteFunc(slices.Clone(page), func(e protocol.FeedEntry) bool { return kept[e.ID] })
	if len(gone) == 0 {
		return nil
	}
	if err := c.copyTail(ctx); err != nil { // it has the entries that replace these
		return err
	}
	return c.write(ctx, 0, deletes(c.name, gone))
}
