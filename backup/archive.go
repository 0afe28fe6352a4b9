package backup

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
)

// Archive says how records are archived.
type Archive struct {
	Every       time.Duration // between two segments
	BackupEvery time.Duration // between two backups, which bounds the records that a restore applies
	Log         *slog.Logger
}

// Archive takes a backup, and then writes the records of all shards until ctx ends. It goes on with a new backup after a split, or if
// records were truncated before they were read. It returns an error only if the first backup fails.
func (r *Repository) Archive(ctx context.Context, source Source, a Archive) error {
	var followers sync.WaitGroup
	defer followers.Wait()
	stopEarlier := context.CancelFunc(func() {})
	var newest *run
	for first := true; ctx.Err() == nil; first = false {
		following, stop := context.WithCancel(ctx)
		m, err := r.create(ctx, source, func(b *run) {
			if newest != nil {
				b.leaps.Store(newest.leaps.Load())
			}
			newest = b
			b.m.Archived = true
			followers.Go(func() { // beside the copy of the state, which may take longer than logs keep their records
				defer stop()
				if err := b.follow(following, a); following.Err() == nil {
					a.Log.Warn("the archive has a gap until the next backup", "error", err)
				}
			})
		})
		if err != nil {
			stop()
			if first && !errors.Is(err, errViewsLost) {
				return err
			}
			a.Log.Warn("a backup failed, and is tried again", "error", err)
			tick.Sleep(ctx, a.Every)
			continue
		}
		a.Log.Info("the archive goes on from a new backup", "id", m.ID, "bytes", m.Bytes, "new_bytes", m.NewBytes)
		base := newest
		followers.Go(func() { base.tellNodes(following, a.Every) }) // not earlier, because segments are useless without their backup
		tick.Sleep(ctx, 2*a.Every)                                  // so that the earlier archive reaches this backup
		stopEarlier()
		stopEarlier = stop
		tick.Sleep(following, a.BackupEvery)
	}
	stopEarlier()
	return nil
}

// tellNodes reports how far the archive is, until ctx ends. It runs beside follow, so that a silent node delays no segment.
func (b *run) tellNodes(ctx context.Context, every time.Duration) {
	for tick.Sleep(ctx, every) {
		b.cluster.archived(ctx, max(b.archivedMS.Load(), b.m.Time.UnixMilli()), every)
	}
}

// errOtherCluster ends an archive.
var errOtherCluster = errors.New("another cluster answers at this address")

// follow writes segments until the cluster refuses its records. A segment that fails for another reason is tried
// again, because the logs keep their records for a while.
func (b *run) follow(ctx context.Context, a Archive) error {
	untilMS, failed, leapt := b.m.Time.UnixMilli(), false, false
	b.slips = b.slips.with(&b.m.Segment)
	for n := 1; tick.Sleep(ctx, a.Every); {
		read := maps.Clone(b.read)
		cluster, err := b.clusterTime(ctx)
		if err == nil {
			if !failed { // a second try ends at the same time, so that it writes the same pieces
				untilMS = max(untilMS, cluster.nowMS)
				leapt = b.noteTime(cluster)
			}
			err = b.addSegment(ctx, cluster, n, untilMS, leapt)
			failed = err != nil
		}
		switch {
		case err == nil:
			n++
		case errors.Is(err, errOtherCluster) || admin.Refused(err, "ERR") || ctx.Err() != nil:
			return err
		default:
			a.Log.Warn("a segment of the archive failed, and is tried again", "error", err)
			b.read = read
		}
	}
	return nil
}

// clusterTime returns the present according to a node, which must be of the backup's cluster.
func (b *run) clusterTime(ctx context.Context) (overview, error) {
	cluster, err := b.cluster.overview(ctx)
	if err == nil && cluster.ClusterID != b.m.Cluster {
		err = errOtherCluster
	}
	if err == nil && cluster.Tier.Marker != "" && !b.held.Load() { // it has got its bucket since the backup
		ctx, cancel := context.WithTimeout(ctx, time.Second) // the records must not wait for the bucket
		defer cancel()
		_ = b.holdFrom(ctx, 0) // otherwise before the next segment
	}
	return cluster, err
}

// addSegment writes the next records up to a time, as the segment with the number n.
func (b *run) addSegment(ctx context.Context, cluster overview, n int, untilMS int64, leapt bool) error {
	dir := logsDir + "/" + b.m.ID
	s, err := b.copySegment(ctx, dir, untilMS)
	if err != nil {
		return err
	}
	if s.Config, err = b.copyConfig(ctx, dir, cluster, s.Time); err != nil {
		return err
	}
	s.Taken, s.Leapt = cluster.taken(s.Time), leapt
	b.noteSlip(cluster, &s)
	if err := b.publish(ctx, segmentFile(b.m.ID, n), s); err != nil {
		return err
	}
	if s.Config != nil {
		b.config = cluster.Map
	}
	b.archivedMS.Store(untilMS)
	return nil
}
