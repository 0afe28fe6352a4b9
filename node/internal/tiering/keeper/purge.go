package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/node/internal/tiering/owner"
)

// awaitTimeout limits the wait for uploads. They end earlier, unless a file system hangs.
const awaitTimeout = uploadTimeout + time.Minute

// objectSet has the objects of the uploads under way, so at most one for each uploader.
type objectSet struct {
	mu    sync.Mutex
	names []string // guarded by mu
}

func (s *objectSet) add(object string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.names = append(s.names, object)
}

func (s *objectSet) remove(object string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.names = slices.DeleteFunc(s.names, func(name string) bool { return name == object })
}

// Uploading returns the objects that this node may still write, also for a shard that it no longer leads.
func (k *Keeper) Uploading() []string {
	k.writing.mu.Lock()
	defer k.writing.mu.Unlock()
	return slices.Clone(k.writing.names)
}

// AwaitUploads returns nil once the uploads that this node has begun before the call have ended.
func (k *Keeper) AwaitUploads(ctx context.Context) error {
	return awaitUploads(ctx, k.Uploading(), func(context.Context) ([]string, error) { return k.Uploading(), nil })
}

// ListUploads returns the objects that some nodes may still write.
type ListUploads func(ctx context.Context) ([]string, error)

// awaitUploads returns nil once list names none of the objects.
func awaitUploads(ctx context.Context, objects []string, list ListUploads) error {
	for began := time.Now(); len(objects) > 0; {
		uploading, err := list(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(uploading, func(object string) bool { return slices.Contains(objects, object) })
		if i < 0 {
			break
		}
		if time.Since(began) > awaitTimeout {
			return fmt.Errorf("the upload of %s does not end; check the bucket, and repeat the vacuum", uploading[i])
		}
		if !tick.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// CollectNow deletes the objects that have been on the garbage list of a shard for grace, which replaces the cluster's. This node need
// not lead the shard. It returns nil only if all of them are gone. Otherwise the error tells an operator what keeps them.
// uploads must cover all nodes. It is called only if the list has an object that was never committed.
func (k *Keeper) CollectNow(ctx context.Context, shard uint32, grace time.Duration, uploads ListUploads) error {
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
		objects := c.owned(page.Objects, k.cfg.Cluster())
		err = k.collectPage(t, &c, c.written(ctx, objects, uploads))
		if errors.Is(err, owner.ErrNotOwner) {
			return fmt.Errorf("%w, so it deletes nothing there; millrace tier status says why", err)
		}
		if cursor = page.Next; err != nil || len(cursor) == 0 {
			return cmp.Or(err, c.whyLeft())
		}
	}
}

// written waits for the uploads of the objects, and returns those that no node can write any more. The deletion of any other object
// would succeed before it arrives, and its name would be forgotten.
func (c *collection) written(ctx context.Context, objects []cold.Garbage, uploads ListUploads) []cold.Garbage {
	isAbandoned := func(g cold.Garbage) bool { return g.Size == 0 }
	var abandoned []string
	for _, g := range objects {
		if isAbandoned(g) {
			abandoned = append(abandoned, g.Object)
		}
	}
	if c.unfinished == nil {
		c.unfinished = awaitUploads(ctx, abandoned, uploads)
	}
	if c.unfinished != nil {
		return slices.DeleteFunc(objects, isAbandoned)
	}
	return objects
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
	if c.unfinished != nil {
		reasons = append(reasons, fmt.Errorf("a node may still be uploading one of them: %w", c.unfinished))
	}
	if c.refused != nil {
		reasons = append(reasons, fmt.Errorf("the bucket refuses a deletion: %w", c.refused))
	}
	return errors.Join(reasons...)
}
