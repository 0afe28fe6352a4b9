package mirror

import (
	"context"
	"errors"
	"fmt"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/state/streams"
)

// A mirror repeats a CONVERT at once, with the cut of the source. So its copy of the ordinary stream becomes the origin, and nothing is
// copied again. A new copy begins with an empty origin. The origin is then copied like any partition, and the others wait until it has
// reached the cut. Otherwise a promotion could leave the newer entries of a key without its older ones.

var errConvertedLevel = errors.New("it cannot be copied, because a converted stream needs feature level 4 in this cluster")

// isOrigin reports whether h describes the origin of a converted stream.
func isOrigin(h *streams.FeedHead) bool {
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
	if c.Level() < level.Four {
		return false, errConvertedLevel
	}
	origin, err := c.source.head(ctx, c.there.Part.Layout.OriginName())
	if err != nil || c.forgotten || c.here.Origin != (streams.Origin{Epoch: c.epoch, Number: origin.Number}) {
		return false, err
	}
	// After a failback the copy may have state that forbids it. Then it is set aside, like any stream that is in the way.
	if err = c.convert(ctx); admin.Refused(err, "ERR CONVERT is not possible") {
		return false, nil
	}
	return err == nil, err
}

// convert repeats the CONVERT of the source on the ordinary stream here, or on the free name.
func (c *copier) convert(ctx context.Context) (err error) {
	if c.Level() < level.Four {
		return errConvertedLevel
	}
	l := c.there.Part.Layout
	words := []string{"CONVERT", string(l.Field), cutOf(l).String(), fmt.Sprint(l.Origin.Tickets)}
	if err = c.alter(ctx, append(words, saltWords(l, sizes(l)[0])...)...); err == nil {
		c.here, err = c.Feed.head(ctx, c.there.Name)
	}
	switch {
	case err != nil:
		return err
	case !c.here.IsRoot():
		return errChanged
	}
	return c.change(ctx, c.name, &c.here, c.epoch, c.there.Number)
}

func cutOf(l *partition.Layout) streams.ID {
	return streams.ID{MS: l.Origin.CutMS, Seq: l.Origin.CutSeq}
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
