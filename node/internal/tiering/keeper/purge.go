package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/node/internal/tiering/owner"
)

// CollectNow deletes the objects that have been on the garbage list of a shard for grace, which replaces the cluster's. This node need
// not lead the shard. It returns nil only if all of them are gone. Otherwise the error tells an operator what keeps them.
func (k *Keeper) CollectNow(ctx context.Context, shard uint32, grace time.Duration) error {
	if err := k.Check(ctx); err != nil {
		return fmt.Errorf("the bucket cannot be used: %w", err)
	}
	t := newTerm(ctx, shard)
	defer t.end()
	var c collection
	for cursor := []byte(nil); ; {
		v, err := k.cfg.Do(ctx, shard, call.Read, cold.GarbageCommand(grace.Milliseconds(), cursor))
		if err != nil {
			return err
		}
		page, err := cold.ParseGarbage(v)
		if err != nil {
			return err
		}
		err = k.collectPage(t, &c, c.owned(page.Objects, k.cfg.Cluster()))
		if errors.Is(err, owner.ErrNotOwner) {
			return fmt.Errorf("%w, so it deletes nothing there; millrace tier status says why", err)
		}
		if cursor = page.Next; err != nil || len(cursor) == 0 {
			return cmp.Or(err, c.whyLeft())
		}
	}
}

// whyLeft returns the reasons for which a collection has left objects in the bucket, or nil.
func (c *collection) whyLeft() error {
	var reasons []error
	if c.held > 0 {
		reasons = append(reasons, fmt.Errorf("backups or restored clusters hold %d of them, the oldest of which has been garbage since %s; "+
			"take a backup and prune all older ones, or drop the hold %s with millrace tier release if nothing needs it",
			c.held, time.UnixMilli(c.heldSinceMS).UTC().Format(time.RFC3339), c.holder))
	}
	if c.foreign > 0 {
		reasons = append(reasons, fmt.Errorf("%d of them belong to the cluster from which this one was restored; "+
			"if that cluster is gone for good, run millrace tier adopt", c.foreign))
	}
	if c.refused != nil {
		reasons = append(reasons, fmt.Errorf("the bucket refuses a deletion: %w", c.refused))
	}
	return errors.Join(reasons...)
}
