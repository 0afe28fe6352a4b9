package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// pagesInTurn bounds the pages of one stream in a round, so that a large stream does not hold the others up.
const pagesInTurn = 16

// errBehind says that a stream has had its turn, and lacks further entries.
var errBehind = errors.New("the copy is under way")

// errGroups says that all but the groups of a stream is copied.
var errGroups = errors.New("it has too many groups, so only its entries are copied")

// copier brings one stream up to date.
type copier struct {
	pair
	*Target
	source   Feed
	name     string
	epoch    uint64
	sweep    sweep                  // goes on where the last round ended
	progress progress               // goes on where the last round ended
	covered  func(name []byte) bool // whether some mirror copies a name from the source
	// mayCopyOthers says that the other streams of the round have had their turn, so that copying to them spoils no worker's write.
	mayCopyOthers bool
}

// run does one turn, and returns errBehind if the stream needs another.
func (c *copier) run(ctx context.Context) error {
	if c.carries && c.ownsDelayed(c.epoch) {
		if err := c.setDelayedAside(ctx); err != nil {
			return err
		}
	}
	if c.here.Part != nil || c.there.Part != nil {
		return c.runPartitioned(ctx)
	}
	return c.runStream(ctx)
}

// runStream copies entries, deletions, the fence, the groups and the state. The stream here is no stray, see pair.stray.
func (c *copier) runStream(ctx context.Context) (err error) {
	switch {
	case c.here.Number == 0 && c.lowered(): // a new copy has no entries to compare
		if err := c.write(ctx, c.there.Number, c.noteLowered()); err != nil {
			return err
		}
	case c.here.Number == 0: // the stream is new
	case c.there.Number == 0 && c.here.Length == 0 && c.ownsDelayed(c.epoch): // these entries come after a promotion
		return nil
	case c.here.Origin.Epoch != c.epoch, c.forgotten: // it has entries that the source may never have had
		return cmp.Or(c.rewind(ctx, true), errBehind)
	case c.there.Last.Less(c.here.Last), c.lowered(): // XSETID has taken IDs back, or the source has lost entries
		if err := c.followLowering(ctx); err != nil {
			return err
		}
	}
	if err = c.copyEntries(ctx); err == nil && c.there.IsPartition() {
		err = c.raiseWatermark(ctx, c.there.Part.Closed)
	}
	if err != nil && !errors.Is(err, errBehind) {
		return err
	}
	// The first entries of a compacted stream are gone because newer ones have replaced them, so these must be here first.
	if err == nil || !c.there.Compacted {
		switch trimErr := c.trim(ctx); {
		case isTryAgain(trimErr): // the groups need not wait for the bucket of this cluster
			err = cmp.Or(err, trimErr)
		case trimErr != nil:
			return trimErr
		}
	}
	if err := c.copyFence(ctx); err != nil {
		return err
	}
	if err == nil {
		err = c.deleteSurplus(ctx)
	}
	errOfGroups := c.copyGroups(ctx, err == nil)
	if err == nil {
		err = c.copyState(ctx)
	}
	return cmp.Or(err, errOfGroups)
}

// guard returns the command that lets a call write to a stream, if that still has the last ID of its head. See _MIRRORED for origin.
func guard(name string, h *protocol.FeedHead, epoch, origin uint64) []string {
	if h.IsPartition() {
		return op.MirrorPart(name, epoch, h.Last.Append(nil), origin, h.Number).Strings()
	}
	return op.Mirrored(name, epoch, h.Last.Append(nil), origin).Strings()
}

// guarded runs commands that begin with a guard.
func (t *Target) guarded(ctx context.Context, name string, commands [][]string) (replies []resp.Value, err error) {
	err = persist(ctx, writePatience, func() (err error) {
		replies, err = t.Write(ctx, name, commands)
		return err
	})
	if err != nil && partition.ParseRedirect([]byte(err.Error())) != nil { // the name has become a root
		return nil, errChanged
	}
	if err = cmp.Or(err, refusalIn(replies)); err == nil && (len(replies) == 0 || replies[len(replies)-1].IsNull()) {
		err = errChanged
	}
	return replies, err
}

// write runs commands on the stream if it still has the last ID that c knows, and notes its length afterwards.
func (c *copier) write(ctx context.Context, origin uint64, commands ...[]string) error {
	_, err := c.ask(ctx, origin, commands...)
	return err
}

// ask is write, and returns the text of the last command's reply. A stream that gets its origin gets its state from then on.
func (c *copier) ask(ctx context.Context, origin uint64, commands ...[]string) ([]byte, error) {
	first := [][]string{guard(c.name, &c.here, c.epoch, origin)}
	if c.carries && origin != 0 && !carried(&c.here, c.epoch) {
		first = append(first, []string{"_SETSTATE", c.name})
	}
	replies, err := c.guarded(ctx, c.name, slices.Concat(first, commands, [][]string{{"XLEN", c.name}}))
	if err != nil {
		return nil, err
	}
	c.here.Length = uint64(replies[len(replies)-1].Int)
	return replies[len(replies)-2].Str, nil
}

func refusalIn(replies []resp.Value) error {
	if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
		return admin.Refusal(replies[i].Str)
	}
	return nil
}

func appends(name string, entries []protocol.FeedEntry, withDeadlines bool) [][]string {
	commands := make([][]string, 0, len(entries)+1) // and one that the caller may add
	for _, e := range entries {
		words := append(make([]string, 0, len(e.Words)+5), "XADD", name)
		if withDeadlines && e.EndMS != 0 {
			words = append(words, "PXAT", fmt.Sprint(e.EndMS))
		}
		words = append(words, e.ID.String())
		for _, w := range e.Words {
			words = append(words, string(w))
		}
		commands = append(commands, words)
	}
	return commands
}

// copyEntries appends the entries after the last one here, and then makes the counters those of the source.
func (c *copier) copyEntries(ctx context.Context) error {
	if c.here.Last != c.there.Last {
		if err := c.copyTail(ctx); err != nil {
			return err
		}
	}
	if c.here.Last == c.there.Last && c.here.Added == c.there.Added && c.here.Origin.Number != 0 &&
		(c.here.MaxDeleted == c.there.MaxDeleted || c.there.MaxDeleted.IsZero()) {
		return nil
	}
	err := c.write(ctx, c.there.Number, []string{"XSETID", c.name, c.there.Last.String(), "ENTRIESADDED", fmt.Sprint(c.there.Added),
		"MAXDELETEDID", minID(c.there.MaxDeleted, c.there.Last).String()})
	if err == nil {
		c.here.Last, c.here.Added = c.there.Last, c.there.Added
	}
	return err
}

// copyTail appends all entries that the source has behind the last one here, also those that are newer than c.there. A compaction
// may have replaced an entry by one of these, and the old one must not go before the new one is here. A partition stops at its next cut.
func (c *copier) copyTail(ctx context.Context) error {
	to, _ := c.nextCut()
	return c.copyUpTo(ctx, to)
}

// copyUpTo appends the entries up to an ID. The same writes remove the delayed entries that these once were.
func (c *copier) copyUpTo(ctx context.Context, to streamid.ID) error {
	if !c.here.Last.Less(to) {
		return nil
	}
	from, _ := c.here.Last.Succ() // there is a greater ID
	turns := pagesInTurn
	there := c.there // a copy for the goroutine that reads ahead
	for reply, err := range readAhead(c.source.replies(ctx, &there, from, to), turns) {
		if err != nil {
			return err
		}
		page := reply.Entries
		commands := appends(c.name, page, c.carries)
		if c.carries {
			commands = append(commands, []string{"_MIRRORDUE", c.name, page[0].ID.String(), cmp.Or(reply.Waiting, streamid.Max).String()})
		}
		if err := c.write(ctx, c.there.Number, commands...); err != nil {
			return err
		}
		c.here.First, c.here.Last = cmp.Or(c.here.First, page[0].ID), page[len(page)-1].ID
		c.here.Added += uint64(len(page))
		c.here.Origin.Number = c.there.Number
		for _, e := range page {
			if c.there.Last.Less(e.ID) {
				c.there.First, c.there.Last = cmp.Or(c.there.First, e.ID), e.ID
				c.there.Length, c.there.Added = c.there.Length+1, c.there.Added+1
			}
		}
		if turns--; turns == 0 {
			return errBehind
		}
	}
	return nil
}

func minID(a, b streamid.ID) streamid.ID {
	return slices.MinFunc([]streamid.ID{a, b}, streamid.ID.Compare)
}

// trim deletes the entries before the first one of the source. A write has only one step of a large trim, so it is repeated.
func (c *copier) trim(ctx context.Context) error {
	switch {
	case c.here.Length == 0:
	case c.there.Length == 0:
		return c.write(ctx, 0, []string{"XTRIM", c.name, "MAXLEN", "0"})
	case c.here.First.Less(c.there.First):
		for {
			before := c.here.Length
			err := c.write(ctx, 0, []string{"XTRIM", c.name, "MINID", c.there.First.String()})
			if err != nil || before < c.here.Length+protocol.LeastTrimStep {
				return err
			}
		}
	}
	return nil
}

// fenceGap is more than the fences that a source gives to a stream within the lag.
const fenceGap = 1 << 32

// copyFence gives the stream the fence of the source. At level 2 a promotion leaves no floor for the next fence, so
// the copy is ahead of the source by fenceGap.
func (c *copier) copyFence(ctx context.Context) error {
	want := c.there.Fence
	if want != 0 && c.Level() < level.FenceFloors {
		want = min(want+fenceGap, math.MaxInt64)
	}
	if want == c.here.Fence {
		return nil
	}
	commands := [][]string{{"XFENCE", c.name, "OFF"}}
	if want != 0 {
		commands = append(commands, []string{"XFENCE", c.name, fmt.Sprint(want)})
	}
	return c.write(ctx, 0, commands...)
}
