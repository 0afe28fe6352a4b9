package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/internal/base/tick"
	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/node/internal/tiering/owner"
	"millrace/node/tier"
)

const (
	// The time between two collections in a shard is a quarter of the grace, within these bounds. Held garbage
	// costs a listing of the holds each time.
	minCollectInterval = 250 * time.Millisecond
	maxCollectInterval = time.Minute
	// collectTimeout limits the requests to the bucket for one page of garbage. After it, the next collection goes on.
	collectTimeout = time.Minute
	// deleters is the number of objects of one shard that are deleted at once.
	deleters = 4
)

// collect deletes the garbage of a shard until the leadership ends.
func (k *Keeper) collect(t *term) {
	defer k.stats.update(func(s *stats) { delete(s.spared, t); delete(s.refusals, t) })
	for {
		select {
		case <-t.ctx.Done():
			return
		case <-t.garbage:
		}
		if !k.stats.reachable() {
			continue
		}
		left, err := k.collectAll(t)
		if t.ctx.Err() != nil {
			return
		}
		if k.stats.noteCollection(t, left, err); err != nil {
			k.cfg.Logger.Warn("garbage stays in the bucket for now", "shard", t.shard, "error", err)
			k.recheck.Send()
		}
		k.awaitCollection(t.ctx)
	}
}

// awaitCollection returns when the next collection is due, or ctx ends. A shorter grace takes effect meanwhile.
func (k *Keeper) awaitCollection(ctx context.Context) {
	for start := time.Now(); ; {
		left := min(max(k.cfg.Cluster().Grace/4, minCollectInterval), maxCollectInterval) - time.Since(start)
		if left <= 0 || !tick.Sleep(ctx, min(left, time.Second)) {
			return
		}
	}
}

// bucketError is a failure of the bucket during a collection, as opposed to one of the shard.
type bucketError struct{ error }

func (e bucketError) Unwrap() error { return e.error }

// collection is one pass over the garbage list of a shard.
type collection struct {
	spared
	holds []tier.Hold // as last listed; they may spare an object, but never permit its deletion
	// refused is the first failure to delete an object. The pass goes on, because the next object may have no lock.
	refused error
	// unfinished says why CollectNow could not see the end of an upload.
	unfinished error

	heldSinceMS int64  // when the oldest held object became garbage
	holder      string // the name of a hold that covers it
}

// collectAll goes once over the garbage that is past its grace, by the shard's time.
func (k *Keeper) collectAll(t *term) (spared, error) {
	var c collection
	for cursor := []byte(nil); ; {
		cluster := k.cfg.Cluster()
		v, err := k.cfg.Do(t.ctx, t.shard, call.Read, cold.GarbageCommand(cluster.Grace.Milliseconds(), cursor))
		if err != nil {
			return c.spared, err
		}
		page, err := cold.ParseGarbage(v)
		if err == nil {
			err = k.collectPage(t, &c, c.owned(page.Objects, cluster))
		}
		if errors.Is(err, owner.ErrNotOwner) { // no failure, and the claimant reports it
			return c.spared, nil
		}
		if cursor = page.Next; err != nil || len(cursor) == 0 || !k.stats.reachable() {
			return c.spared, cmp.Or(err, c.refused)
		}
	}
}

// collectPage deletes the objects that no hold covers, and then takes them off the list. An object that
// cannot be deleted only sets c.refused.
func (k *Keeper) collectPage(t *term, c *collection, objects []cold.Garbage) (err error) {
	if objects = c.unheld(objects); len(objects) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(t.ctx, collectTimeout)
	defer cancel()
	// A backup writes its hold before it looks at the manifests. So the holds are listed after the garbage was read:
	// a backup that has seen one of these objects in use has its hold in the bucket by now.
	if c.holds, err = k.cfg.Bucket.Holds(ctx); err != nil {
		return bucketError{fmt.Errorf("read the holds: %w", err)}
	}
	if objects = c.unheld(objects); len(objects) == 0 {
		return nil
	}
	switch err := k.cfg.MayDelete(ctx); {
	case errors.Is(err, owner.ErrNotOwner):
		return err
	case err != nil:
		return bucketError{err}
	}
	deleted, err := k.deleteAll(ctx, objects)
	if err != nil && c.refused == nil {
		c.refused = bucketError{err}
	}
	if len(deleted) == 0 {
		return nil
	}
	keys, bytes := make([][]byte, len(deleted)), int64(0)
	for i, g := range deleted {
		keys[i], bytes = g.Key, bytes+g.Size
	}
	if err = k.write(t, cold.ForgetCommand(keys...)); err == nil {
		k.stats.update(func(s *stats) { s.counts.Deleted += uint64(len(keys)); s.counts.DeletedBytes += uint64(bytes) })
	}
	return err
}

// deleteAll returns the objects that it has deleted, and the first error. An object that fails does not hold up the others.
func (k *Keeper) deleteAll(ctx context.Context, objects []cold.Garbage) (deleted []cold.Garbage, err error) {
	// In a fixed order, the same few objects that fail slowly would use up the time of their page in every collection.
	rand.Shuffle(len(objects), func(i, j int) { objects[i], objects[j] = objects[j], objects[i] })
	var g errgroup.Group
	g.SetLimit(deleters)
	errs := make([]error, len(objects))
	for i := range objects {
		g.Go(func() error {
			errs[i] = k.cfg.Bucket.Delete(ctx, objects[i].Object)
			return errs[i]
		})
	}
	err = g.Wait()
	for i := range objects {
		if errs[i] == nil {
			deleted = append(deleted, objects[i])
		}
	}
	return deleted, err
}

// owned returns the objects of this cluster and of adopted ones, and counts the others.
func (c *collection) owned(objects []cold.Garbage, cluster Cluster) []cold.Garbage {
	own := slices.DeleteFunc(objects, func(g cold.Garbage) bool {
		uploader, _, _ := strings.Cut(g.Object, "/")
		return !cluster.Owns(uploader)
	})
	c.foreign += len(objects) - len(own)
	return own
}

// unheld returns the objects that none of c.holds covers, and counts the others.
func (c *collection) unheld(objects []cold.Garbage) []cold.Garbage {
	free := slices.DeleteFunc(objects, func(g cold.Garbage) bool {
		i := slices.IndexFunc(c.holds, func(h tier.Hold) bool { return h.Covers(uint64(g.BornMS), uint64(g.DiedMS)) })
		if isOldest := c.holder == "" || g.DiedMS < c.heldSinceMS; i >= 0 && isOldest {
			c.heldSinceMS, c.holder = g.DiedMS, c.holds[i].Name
		}
		return i >= 0
	})
	c.held += len(objects) - len(free)
	return free
}
