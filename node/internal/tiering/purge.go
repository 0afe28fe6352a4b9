package tiering

import (
	"context"
	"fmt"
	"time"

	"millrace/admin"
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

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
	return o.Tier.Keeper.CollectNow(ctx, shard, grace, o.uploads)
}

// uploads is a [keeper.ListUploads] for all nodes. The error names those that do not answer.
func (o *Operator) uploads(ctx context.Context) (objects []string, err error) {
	v := gather.All(ctx, o.Gatherer, []string{"uploads"}, func(parts map[string][]string, missing []string) any {
		for _, part := range parts {
			objects = append(objects, part...)
		}
		if len(missing) > 0 {
			err = fmt.Errorf("the nodes %.8s do not answer; start them, or remove them from the cluster", missing)
		}
		return nil
	})
	if v.IsErr() {
		return nil, admin.Refusal(v.Str)
	}
	return objects, err
}

// uploadsPart answers the objects that this node may still write.
func (o *Operator) uploadsPart(context.Context, []string) resp.Value {
	objects := []string{}
	if o.Tier != nil {
		objects = append(objects, o.Tier.Keeper.Uploading()...)
	}
	return subcommand.Reply(objects, nil)
}

// Vacuum does this node's share of a vacuum, after the purges. It deletes all cold blocks on the disk, because the cache keeps blocks
// after their segment is gone, and does not know which ones those are. It also waits for the node's uploads, because no purge
// sees one that has outlasted tier-grace on the garbage list.
func (t *Storage) Vacuum(ctx context.Context) error {
	if err := t.Reader.EmptyDiskCache(ctx); err != nil {
		return fmt.Errorf("empty the cache of cold entries: %w", err)
	}
	return t.Keeper.AwaitUploads(ctx)
}
