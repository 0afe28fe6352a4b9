package keeper

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
)

const (
	// markerInterval is the time between two reads of the marker, unless a failure raises doubts earlier.
	markerInterval = 5 * time.Second
	// markerRetry is the least time between two reads, and the time between two during an outage.
	markerRetry = 500 * time.Millisecond
	// markerTimeout limits one read. After it, the bucket counts as unreachable.
	markerTimeout = 5 * time.Second
)

// ErrNotReady is the error of Check in a node that cannot use tiered storage yet.
var ErrNotReady = errors.New("tiered storage needs a cluster at feature level 3")

// Check reads the cluster's marker from the bucket now, and returns nil if it is there. If the cluster has no marker yet,
// it takes that of the bucket, or creates one.
func (k *Keeper) Check(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	cluster := k.cfg.Cluster()
	if cluster.ID == "" {
		return ErrNotReady
	}
	if cluster.Marker == "" {
		id, err := k.cfg.Bucket.CreateMarker(limited)
		if err != nil {
			return k.noteMarker(ctx, err)
		}
		if err := k.cfg.SetMarker(limited, id); err != nil { // says nothing about the bucket
			return fmt.Errorf("record the marker of the bucket: %w", err)
		}
		cluster = k.cfg.Cluster()
	}
	k.cfg.Bucket.Expect(cluster.Marker)
	return k.noteMarker(ctx, k.cfg.Bucket.Check(limited))
}

// HasReached reports whether the keeper has ever found the marker, which proves that its bucket is the right one.
func (k *Keeper) HasReached() bool { return k.reached.Load() }

// noteMarker records and returns err, the result of a read of the marker, unless the caller has given up.
func (k *Keeper) noteMarker(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return err
	}
	if err == nil {
		k.reached.Store(true)
	}
	switch wasAway := k.stats.setUnreachable(err); {
	case err != nil && !wasAway:
		k.cfg.Logger.Warn("the bucket of tiered storage cannot be used, so uploads and deletions wait", "bucket", k.cfg.Bucket.Address(), "error", err)
	case err == nil && wasAway:
		k.queue.pardon()
		k.cfg.Logger.Info("the bucket of tiered storage can be used again", "bucket", k.cfg.Bucket.Address())
	}
	return err
}

// watchMarker reads the marker again and again until ctx ends. Every node does so, and tells of a wrong bucket before it leads a shard.
func (k *Keeper) watchMarker(ctx context.Context) {
	for ctx.Err() == nil {
		err := k.Check(ctx)
		if errors.Is(err, ErrNotReady) {
			tick.Sleep(ctx, tick.Until(pollInterval))
		} else if tick.Sleep(ctx, markerRetry) && err == nil {
			pause(ctx, markerInterval-markerRetry, k.recheck)
		}
	}
}

// pause returns after d, at a signal, or when ctx ends.
func pause(ctx context.Context, d time.Duration, signal wake.Signal) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-signal:
	}
}
