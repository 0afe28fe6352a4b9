package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A mirror repeats a CONVERT at once, with the cut of the source. So its copy of the ordinary stream becomes the origin, and nothing is
// copied again. A new copy begins with an empty origin. The origin is then copied like any partition, and the others wait until it has
// reached the cut. Otherwise a promotion could leave the newer entries of a key without its older ones.

var errConvertedLevel = errors.New("it cannot be copied, because a converted stream needs feature level 4 in this cluster")

// isOrigin reports whether h describes the origin of a converted stream.
func isOrigin(h *protocol.FeedHead) bool {
	_, p, _ := partition.ParseName(h.Name)
	return h.IsPartition() && p == partition.OriginNumber
}

// converted reports whether the source has an origin under this name, or a root with one.
func (p *pair) converted() bool {
	return isOrigin(&p.there) || p.there.IsRoot() && p.there.Part.Layout.HasOrigin()
}

// convertCopy converts the ordinary stream here if it is the copy of the source's origin, and reports whether it did.
func (c *copier) convertCopy(ctx context.Context) (done bool, err error) {
	if !c.there.IsRoot() || !c.converted() {
		return false, nil
	}
	if c.Level() < level.Conversions {
		return false, errConvertedLevel
	}
	origin, err := c.source.head(ctx, c.there.Part.Layout.OriginName())
	if err != nil || c.forgotten || c.here.Origin != (protocol.Origin{Epoch: c.epoch, Number: origin.Number}) {
		return false, err
	}
	for _, g := range c.here.Groups { // one that the source has destroyed may forbid the CONVERT
		if c.there.MoreGroups || slices.ContainsFunc(c.there.Groups, func(o protocol.FeedGroup) bool { return sameGroup(g, o) }) {
			continue
		}
		if err := c.write(ctx, 0, []string{"XGROUP", "DESTROY", c.name, string(g.Name)}); err != nil {
			return false, err
		}
	}
	if err := c.prepareConvert(ctx, &origin); err != nil {
		return false, err
	}
	// After a failback the copy may have state that forbids it. Then it is set aside, like any stream that is in the way.
	if err = c.convert(ctx); admin.Refused(err, "ERR CONVERT is not possible") {
		return false, nil
	}
	return err == nil, err
}

// prepareConvert takes from the ordinary stream here the state that would forbid a CONVERT. The source has done so too, so the state
// of its origin serves. Each stream is converted by itself, and its root then links it with its dead letters again.
func (c *copier) prepareConvert(ctx context.Context, origin *protocol.FeedHead) error {
	if !c.carries || origin.State == nil {
		return nil
	}
	ordinary := *c
	ordinary.there, ordinary.progress = *origin, progress{}
	page, err := c.source.state(ctx, origin, protocol.StateQuery{NoGroups: c.there.MoreGroups})
	if err != nil {
		return err
	}
	page.Complete = false // it has no items, so no group may move forward
	if _, err := ordinary.install(ctx, page); err != nil {
		return err
	}
	c.here = ordinary.here
	schedules, err := c.Feed.schedules(ctx, &c.here)
	if err != nil {
		return err
	}
	var commands [][]string
	for name := range schedules {
		commands = append(commands, []string{"XSCHED", "CANCEL", c.name, name})
	}
	for _, g := range page.Base.Stream.Groups {
		if slices.ContainsFunc(c.here.Groups, func(o protocol.FeedGroup) bool { return bytes.Equal(o.Name, g.Name) }) {
			commands = append(commands, []string{"XGROUP", "CFGSET", c.name, string(g.Name), "DEAD-LETTER", "OFF"})
		}
	}
	return c.write(ctx, 0, commands...)
}

// convert repeats the CONVERT of the source on the ordinary stream here, or on the free name.
func (c *copier) convert(ctx context.Context) (err error) {
	if c.Level() < level.Conversions {
		return errConvertedLevel
	}
	l := c.there.Part.Layout
	words := []string{"CONVERT", string(l.Field), cutOf(l).String(), fmt.Sprint(l.Origin.Tickets)}
	if err = c.alter(ctx, append(words, saltWords(l, sizes(l)[0])...)...); err == nil {
		c.here, err = c.Feed.head(ctx, c.there.Name)
	}
	switch {
	case c.awaitsSender(err):
		return errWaits
	case err != nil:
		return err
	case !c.here.IsRoot():
		return errChanged
	}
	return c.change(ctx, c.name, &c.here, c.epoch, c.there.Number)
}

// awaitsSender reports whether a CONVERT was refused because a copy sends its dead letters here. That one takes its link back when it is converted itself.
func (c *copier) awaitsSender(err error) bool {
	if !admin.Refused(err, "ERR CONVERT is not possible") {
		return false
	}
	_, sender, found := strings.Cut(err.Error(), "takes the dead letters of '")
	return found && c.covered([]byte(strings.TrimSuffix(sender, "'")))
}

func cutOf(l *partition.Layout) streamid.ID {
	return streamid.ID{MS: l.Origin.CutMS, Seq: l.Origin.CutSeq}
}

// retire removes the origin here, because that of the source has retired. It keeps an origin with its own delayed entries, which come after a
// promotion, and only empties it. Its count of entries goes too, because partition 0 of the source has inherited that.
// It does the same, and returns errWaits, while the partitions here cannot take the delayed entries that the origin has handed over.
func (c *copier) retire(ctx context.Context) (kept bool, err error) {
	l := c.here.Part.Layout
	h, err := c.Feed.head(ctx, l.OriginName())
	if err != nil {
		return false, err
	}
	if !h.IsPartition() || h.Scheduled == 0 {
		return false, c.alter(ctx, "RETIRE")
	}
	origin := copier{here: h, Target: c.Target, source: c.source, name: string(h.Name), epoch: c.epoch, mayCopyOthers: true}
	var waits error
	if !origin.ownsDelayed(h.Part.Epoch) {
		switch waits = origin.dropHandedOver(ctx); {
		case waits == nil:
			return false, c.alter(ctx, "RETIRE")
		case !errors.Is(waits, errWaits):
			return false, waits
		}
	}
	if h.Added > 0 {
		err = origin.write(ctx, 0, []string{"XTRIM", origin.name, "MAXLEN", "0"}, []string{"XSETID", origin.name, h.Last.String(), "ENTRIESADDED", "0"})
	}
	var end protocol.FeedEnd
	if err == nil {
		err = c.source(ctx, &end, "CLOSE", c.name)
	}
	if err != nil {
		return true, err
	}
	// The partitions wait for its watermark to reach the cut, and readers stop there.
	return true, cmp.Or(origin.raiseWatermark(ctx, streamid.Greater(cutOf(l), end.Readable)), waits)
}

// dropHandedOver removes the delayed entries of an origin that has retired at the source. It installs the origin's own pages without
// their items, so that each job goes only after its receiver is copied.
func (c *copier) dropHandedOver(ctx context.Context) error {
	c.there = protocol.FeedHead{Number: c.here.Origin.Number, State: new(protocol.FeedState)}
	for page, err := range c.Feed.scheduled(ctx, &c.here) {
		if err != nil {
			return err
		}
		page.Base.Stream.Scheduled, page.Complete = nil, false
		if _, err := c.install(ctx, page); err != nil {
			return err
		}
	}
	return nil
}

// skipEmptyOrigin lets the origin of the source count as retired if it has no entries, and the same one has retired here. It may stay
// for years for its delayed entries, which the copy then lacks.
func (p *pair) skipEmptyOrigin(ctx context.Context, source Feed) error {
	if !p.here.IsRoot() || !p.there.IsRoot() || !p.converted() {
		return nil
	}
	l, ours := *p.there.Part.Layout, p.here.Part.Layout.Origin
	retired := *l.Origin
	if retired.Gone = true; ours == nil || *ours != retired {
		return nil
	}
	origin, err := source.head(ctx, l.OriginName())
	if err == nil && origin.Length == 0 {
		part := *p.there.Part
		l.Origin, part.Layout, p.there.Part = &retired, &l, &part
	}
	return err
}

// awaitOrigin returns errWaits if a partition of the stream root would get its first entry before the origin has reached the cut.
func (c *copier) awaitOrigin(ctx context.Context, root []byte) error {
	if c.here.Added > 0 || c.there.Added == 0 || isOrigin(&c.here) {
		return nil
	}
	h, err := c.Feed.head(ctx, root)
	if err != nil || !h.IsRoot() || !h.Part.Layout.HasOrigin() {
		return err
	}
	origin, err := c.Feed.head(ctx, h.Part.Layout.OriginName())
	if err == nil && origin.IsPartition() && origin.Part.Closed.Less(cutOf(h.Part.Layout)) {
		return errWaits
	}
	return err
}
