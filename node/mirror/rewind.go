package mirror

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"millrace/admin"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// rewind makes the stream the beginning of the source's. With 1 2 3 here and 1 2 4 there, entry 3 goes, so that
// 4 can be copied. With keep, entry 3 is set aside.
func (c *copier) rewind(ctx context.Context, keep bool) error {
	common, err := c.lastCommon(ctx)
	if err == nil && common != c.here.Last {
		err = c.cut(ctx, common, keep)
	}
	switch {
	case err != nil:
		return err
	case c.there.Number == 0 && !c.ownsDelayed(c.epoch):
		return c.write(ctx, 0, []string{"DEL", c.name})
	}
	// The last ID cannot go back among cold entries. Then the stream is emptied and copied again. That loses nothing,
	// because the source has each remaining entry, or has deleted it.
	if err = c.lowerLast(ctx, common); admin.Refused(err, "ERR XSETID is not supported with cold entries") {
		err = c.lowerLast(ctx, streamid.ID{}, []string{"XTRIM", c.name, "MAXLEN", "0"})
	}
	if err != nil {
		return err
	}
	c.progress = progress{}
	// Only now the stream gets its origin. With a last ID that is too high, the next round would skip entries.
	commands := [][]string{{"PERSIST", c.name}}
	if c.lowered() {
		commands = append(commands, c.noteLowered())
	}
	return c.write(ctx, c.there.Number, commands...)
}

// followLowering rewinds a copy whose source has taken IDs back, so that the same turn can go on with it. Otherwise a source that
// does so before each round would never be copied.
func (c *copier) followLowering(ctx context.Context) error {
	if err := c.rewind(ctx, c.there.Added < c.here.Added); err != nil {
		return err
	}
	if !c.carries { // nothing counts the lowerings, so the next round copies
		return errBehind
	}
	rewound, err := c.Feed.head(ctx, c.here.Name)
	if err != nil {
		return err
	}
	isAnother := rewound.Number != c.here.Number
	sourceHasGrown := c.there.Last.Less(rewound.Last) // it has added equal entries again since its head was read
	if isAnother || sourceHasGrown {
		return errChanged
	}
	c.here = rewound
	return nil
}

// firstInDoubt returns the ID before which the stream here lacks no entry of the source. The source remembers only where its latest
// lowering went, so after two of them all entries are in doubt.
func (c *copier) firstInDoubt() streamid.ID {
	isCopy := c.here.Origin == protocol.Origin{Epoch: c.epoch, Number: c.there.Number} && !c.forgotten
	if !isCopy || !c.lowered() {
		return streamid.ID{}
	}
	if missedOne := c.there.State.Lowered == c.here.State.SourceLowered+1; !missedOne {
		return streamid.ID{}
	}
	return minID(c.there.State.LoweredTo, c.here.Last)
}

// lowered reports whether the source has lowered its last ID since the two sides were compared. It may have used the IDs again.
func (p *pair) lowered() bool {
	if !p.carries || p.there.State == nil {
		return false
	}
	var compared uint64
	if p.here.State != nil {
		compared = p.here.State.SourceLowered
	}
	return compared != p.there.State.Lowered
}

// noteLowered returns the command that ends pair.lowered. Its count was read before any entry, so the next round notices a later XSETID.
func (c *copier) noteLowered() []string {
	return []string{"_MIRRORLOWERED", c.name, fmt.Sprint(c.there.State.Lowered)}
}

// lowerLast runs commands, and sets the last ID in the same write.
func (c *copier) lowerLast(ctx context.Context, last streamid.ID, commands ...[]string) error {
	if c.here.IsPartition() {
		lower, err := c.lowerWatermark(ctx, last)
		if err != nil {
			return err
		}
		commands = append(commands, lower)
	}
	err := c.write(ctx, 0, append(commands, []string{"XSETID", c.name, last.String()})...)
	if err == nil {
		c.here.Last = last
	}
	return err
}

// lastCommon returns the last entry that both sides have, and before which this side lacks none. It returns 0-0 if there is none.
// Deadlines do not count, because an entry without its deadline is better than none.
func (c *copier) lastCommon(ctx context.Context) (streamid.ID, error) {
	gap, err := firstLacking(ctx, side{c.source, &c.there}, side{c.Feed, &c.here}, c.firstInDoubt(), c.here.Last, false)
	if err != nil {
		return streamid.ID{}, err
	}
	upTo := c.here.Last
	if !gap.IsZero() {
		upTo, _ = gap.Pred()
	}
	for page, err := range c.Feed.pages(ctx, &c.here, upTo, streamid.ID{}) {
		var own []protocol.FeedEntry
		if err == nil {
			own, err = c.source.lacks(ctx, &c.there, page, false)
		}
		if err != nil {
			return streamid.ID{}, err
		}
		for i, e := range page {
			if i == len(own) || own[i].ID != e.ID {
				return e.ID, nil
			}
		}
	}
	return streamid.ID{}, nil
}

// cut deletes the entries after an ID.
func (c *copier) cut(ctx context.Context, after streamid.ID, keep bool) error {
	from, _ := after.Succ() // the last ID is greater
	for page, err := range c.Feed.pages(ctx, &c.here, from, c.here.Last) {
		if err == nil && keep {
			err = c.setAside(ctx, page)
		}
		if err == nil {
			err = c.takeBack(ctx, page)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// refsAtOnce bounds the product of entries and groups in one call of takeBack.
const refsAtOnce = 4000

// takeBack deletes entries from the pending lists too, because other entries of the source may get their IDs.
func (c *copier) takeBack(ctx context.Context, entries []protocol.FeedEntry) error {
	for some := range slices.Chunk(entries, max(refsAtOnce/(len(c.here.Groups)+1), 1)) {
		words := []string{"XDELEX", c.name, "DELREF", "IDS", fmt.Sprint(len(some))}
		for _, e := range some {
			words = append(words, e.ID.String())
		}
		if err := c.write(ctx, 0, words); err != nil {
			return err
		}
	}
	return nil
}

func deletes(name string, entries []protocol.FeedEntry) []string {
	words := []string{"XDEL", name}
	for _, e := range entries {
		words = append(words, e.ID.String())
	}
	return words
}

// setAside adds the entries that the source lacks to another stream. It may be repeated, because they keep their IDs.
func (c *copier) setAside(ctx context.Context, page []protocol.FeedEntry) error {
	own, err := c.source.lacks(ctx, &c.there, page, false)
	if err != nil || len(own) == 0 {
		return err
	}
	return c.addAside(ctx, c.name, own)
}

// maxAsides bounds the streams to which a mirror moves the entries of one name.
const maxAsides = 100

var errAsides = errors.New("too many unmirrored: streams have its name; delete some")

// addAside adds entries of the stream to the one that has a name after its prefix. That one may have greater IDs from an earlier
// time. The entries that it refuses then go to the next one, whose time is a millisecond later.
func (c *copier) addAside(ctx context.Context, name string, own []protocol.FeedEntry) (err error) {
	if err := c.write(ctx, 0); err != nil { // after a promotion, they are the entries of clients
		return err
	}
	for i := range uint64(maxAsides) {
		aside := fmt.Sprintf("%s%d:%s", protocol.Unmirrored, c.epoch+i, name)
		if len(aside) > keyspace.MaxKeyLen {
			aside = fmt.Sprintf("%.200s:%x", aside, sha256.Sum256([]byte(name)))
		}
		if own, err = c.addTo(ctx, aside, own); err != nil || len(own) == 0 {
			return err
		}
	}
	return errAsides
}

// addTo adds entries to a stream of no mirror. It returns those that the stream still lacks, because it has greater IDs.
func (c *copier) addTo(ctx context.Context, name string, entries []protocol.FeedEntry) ([]protocol.FeedEntry, error) {
	replies, err := c.Write(ctx, name, appends(name, entries, false))
	if err != nil || refusalIn(replies) == nil {
		return nil, err
	}
	tooSmall := func(v resp.Value) bool { return bytes.Contains(v.Str, []byte("equal or smaller")) }
	if err := refusalIn(slices.DeleteFunc(replies, tooSmall)); err != nil {
		return nil, err
	}
	var first protocol.FeedEntries // for the number of the stream; HEAD needs level 3
	id := entries[0].ID.String()
	if err := c.Feed(ctx, &first, "ENTRIES", name, id, id); err != nil {
		return nil, err
	}
	return c.Feed.lacks(ctx, &protocol.FeedHead{Name: []byte(name), Number: first.Number}, entries, false)
}
