package tiering

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/admin"
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

// emptyingTime is how long a node deletes the files of its cache before it answers that there are more.
const emptyingTime = gather.Timeout / 2

// CheckBucket returns nil if this node finds the cluster's marker in its bucket now.
func (o *Operator) CheckBucket(ctx context.Context) error {
	if err := o.lacksBucket(); err != nil {
		return err
	}
	return o.Tier.Keeper.Check(ctx)
}

// CollectNow is [keeper.Keeper.CollectNow], or an error on a node without a bucket.
func (o *Operator) CollectNow(ctx context.Context, shard uint32, grace time.Duration) error {
	if err := o.lacksBucket(); err != nil {
		return err
	}
	return o.Tier.Keeper.CollectNow(ctx, shard, grace)
}

// EmptyCaches deletes the cold blocks that all nodes have on their disks. A cache keeps blocks after their segment is gone, and no node
// knows which ones those are. The error names the nodes that do not answer.
func (o *Operator) EmptyCaches(ctx context.Context) error {
	for {
		empty, silent := true, []string(nil)
		v := gather.All(ctx, o.Gatherer, []string{"emptycache"}, func(parts map[string]bool, missing []string) any {
			for _, done := range parts {
				empty = empty && done
			}
			silent = missing
			return nil
		})
		switch {
		case v.IsErr():
			return admin.Refusal(v.Str)
		case ctx.Err() != nil:
			return ctx.Err()
		case len(silent) > 0:
			return fmt.Errorf("the nodes %.8s do not answer; start them, or remove them from the cluster", silent)
		case empty:
			return nil
		}
	}
}

// emptyCachePart deletes files of this node's cache, and answers whether that was all.
func (o *Operator) emptyCachePart(ctx context.Context, _ []string) resp.Value {
	if o.Tier == nil {
		return subcommand.Reply(true, nil)
	}
	ctx, cancel := context.WithTimeout(ctx, emptyingTime)
	defer cancel()
	switch err := o.Tier.Reader.EmptyDiskCache(ctx); {
	case errors.Is(err, context.DeadlineExceeded):
		return subcommand.Reply(false, nil)
	case err != nil:
		return subcommand.Reply(nil, fmt.Errorf("node %.8s: %w", o.Members.ID, err))
	}
	return subcommand.Reply(true, nil)
}
