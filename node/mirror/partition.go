package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

const cancelDelayed = "list them with XSCHED LIST, and cancel them with XSCHED CANCEL (below feature level 4, drop the mirror first)"

var (
	// errWaits says that a root waits for its partitions, or a partition for its root. Another leader may copy them.
	errWaits = errors.New("it waits for other parts of its partitioned stream")

	errPartitionedLevel = errors.New("it cannot be copied, because a partitioned stream needs feature level 3 in this cluster")
	errDelayed          = errors.New("the source has another stream with this name, and this one has delayed entries; " +
		cancelDelayed)
	errDelayedScale = errors.New("the source has scaled it, and it has delayed entries here; " + cancelDelayed)
)

// runPartitioned is run for a name that is a root or a partition on one side at least.
func (c *copier) runPartitioned(ctx context.Context) error {
	switch {
	case c.Level() < level.MirrorsCarryPartitions:
		return errPartitionedLevel
	case c.here.Number != 0 && c.here.Part == nil: // an ordinary stream is in the way, unless the source has converted it
		if done, err := c.convertCopy(ctx); done || err != nil {
			return cmp.Or(err, errBehind)
		}
		c.there = protocol.FeedHead{}
		if err := c.giveUpDelayed(ctx); err != nil {
			return err
		}
		return cmp.Or(c.rewind(ctx, true), errBehind)
	case c.here.IsRoot() || c.there.IsRoot() && c.here.Number == 0:
		return c.runRoot(ctx)
	case c.there.Number == 0: // its root deletes it
		return nil
	case !c.there.IsPartition():
		return errWaits
	}
	return c.runPartition(ctx)
}

// giveUpDelayed prepares the deletion of the stream here, which the source lacks. It returns errDelayed if that would lose delayed entries.
func (c *copier) giveUpDelayed(ctx context.Context) error {
	switch {
	case !c.ownsDelayed(c.epoch):
		return nil
	case c.carries:
		return c.setDelayedAside(ctx)
	}
	return errDelayed
}

// runPartition brings the copy of a partition up to date, as far as the layout here allows.
func (c *copier) runPartition(ctx context.Context) error {
	name, _, _ := partition.ParseName(c.there.Name)
	switch {
	case c.here.Number == 0 && isOrigin(&c.there) && c.there.Length == 0: // its root creates it, unless it has retired here
		return nil
	case c.here.Number == 0:
		root, err := c.source.head(ctx, name)
		if err == nil && root.Number == c.there.Part.Root { // otherwise a FLUSHALL has left the partition behind
			return errWaits
		}
		return err
	case c.here.Part.Busy || c.there.Part.Busy:
		return errWaits
	case c.here.Origin.Epoch != c.epoch, c.forgotten:
		root, err := c.Feed.head(ctx, name)
		if err == nil && (!root.IsCopy(c.there.Part.Root) || root.Number != c.here.Part.Root) {
			return errWaits
		}
		if err == nil {
			err = c.rewind(ctx, true)
		}
		return cmp.Or(err, errBehind)
	case c.here.Origin.Number != c.there.Number || !hasPrefix(c.there.Part.Cuts, c.here.Part.Cuts): // the root replaces the stream
		return errWaits
	}
	if err := c.awaitOrigin(ctx, name); err != nil {
		return err
	}
	cut, scaled := c.nextCut()
	if !scaled {
		return c.runStream(ctx)
	}
	// Behind the cut, a reader of the copy would pass the entries of the children, which are not here yet.
	err := c.copyTail(ctx)
	if err == nil {
		err = c.raiseWatermark(ctx, cut)
	}
	if err != nil && !errors.Is(err, errBehind) {
		return err
	}
	return cmp.Or(c.copyGroups(ctx, false), err, errWaits)
}

// nextCut returns the cut of the first SCALE that the source of a partition has made and its copy has not.
func (p *pair) nextCut() (cut streamid.ID, ok bool) {
	if !p.here.IsPartition() || !p.there.IsPartition() || len(p.there.Part.Cuts) <= len(p.here.Part.Cuts) {
		return streamid.Max, false
	}
	return p.there.Part.Cuts[len(p.here.Part.Cuts)], true
}

// raiseWatermark tells the readers of a partition that all its entries up to id are here.
func (c *copier) raiseWatermark(ctx context.Context, id streamid.ID) error {
	if !c.here.Part.Closed.Less(id) || !c.here.Last.Less(id) {
		return nil
	}
	return c.write(ctx, 0, append(op.XClose(id.Append(nil)).Strings(), c.name))
}

// lowerWatermark returns the command that lowers the watermark of a partition to an ID up to which it lacks no entry of the source.
// common is its last entry that the source has too.
func (c *copier) lowerWatermark(ctx context.Context, common streamid.ID) ([]string, error) {
	cut, _ := c.nextCut()
	watermark := minID(minID(c.here.Part.Closed, c.there.Part.Closed), cut)
	if from, _ := common.Succ(); common.Less(watermark) {
		for _, err := range c.source.pages(ctx, &c.there, from, watermark) {
			if err != nil {
				return nil, err
			}
			watermark = common
			break
		}
	}
	return append(guard(c.name, &c.here, c.epoch, 0), fmt.Sprint(watermark)), nil
}
