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
	"millrace/internal/format/cold"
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
			if first && !lostViews(err) {
				return err
			}
			a.Log.Warn("a backup failed, and is tried again", "error", err)
			tick.Sleep(ctx, a.Every)
			continue
		}
		a.Log.Info("the archive goes on from a new backup", "id", m.ID, "bytes", m.Size(), "new_bytes", m.NewBytes)
		if m.Cold != nil && m.Cold.Lacks != "" {
			warnOfLack(a.Log, m.Cold)
		}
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

// maxUnpublished bounds the segments that wait for their cold entries. Beyond it, no records are read, so the archive gets a gap.
const maxUnpublished = 1024

// maxUncopiedBlocks bounds the blocks of the objects that an archive remembers while it cannot copy them, and so their
// rows in memory. Full blocks reach it after 256 GiB of uploads between two backups.
const maxUncopiedBlocks = 1 << 20

// uncopied is the queue of the objects that an archive copies once the bucket is back.
type uncopied struct {
	objects []cold.Segment
	blocks  int // of all objects
}

// push adds objects, or reports false and adds none if they exceed maxUncopiedBlocks. The archive then never copies them.
// That is safe, because its published segments list them as lacking, and the hold keeps them in the bucket.
func (u *uncopied) push(objects ...cold.Segment) bool {
	blocks := u.blocks
	for i := range objects {
		blocks += len(objects[i].Rows)
	}
	if blocks > maxUncopiedBlocks {
		return false
	}
	u.objects, u.blocks = append(u.objects, objects...), blocks
	return true
}

// pop removes the oldest object, and returns it.
func (u *uncopied) pop() cold.Segment {
	oldest := u.objects[0]
	u.objects = u.objects[1:]
	u.blocks -= len(oldest.Rows)
	return oldest
}

func warnOfRetry(log *slog.Logger, err error) {
	log.Warn("a segment of the archive failed, and is tried again", "error", err)
}

func warnOfLack(log *slog.Logger, c *Cold) {
	log.Warn("the repository lacks cold entries of the archive", "error", c.Lacks)
}

// errOtherCluster ends an archive.
var errOtherCluster = errors.New("another cluster answers at this address")

// follow writes segments until the cluster refuses its records. A segment that fails for another reason is tried
// again, because the logs keep their records for a while.
func (b *run) follow(ctx context.Context, a Archive) error {
	unpublished, published := make(chan Segment, maxUnpublished), make(chan struct{})
	go func() { // beside this loop, because cold entries may take longer than logs keep their records
		defer close(published)
		b.publishSegments(ctx, a, unpublished)
	}()
	defer func() { close(unpublished); <-published }()
	untilMS, failed, leapt := b.m.Time.UnixMilli(), false, false
	b.slips = b.slips.with(&b.m.Segment)
	for tick.Sleep(ctx, a.Every) {
		var s Segment
		read := maps.Clone(b.read)
		cluster, err := b.clusterTime(ctx)
		if err == nil {
			if !failed { // a second try ends at the same time, so that it writes the same pieces
				untilMS = max(untilMS, cluster.nowMS)
				leapt = b.noteTime(cluster)
			}
			s, err = b.nextSegment(ctx, cluster, untilMS, leapt)
			failed = err != nil
		}
		switch {
		case err == nil:
			select {
			case unpublished <- s:
			case <-ctx.Done():
			}
		case errors.Is(err, errOtherCluster) || admin.Refused(err, "ERR") || ctx.Err() != nil:
			return err
		default:
			warnOfRetry(a.Log, err)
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

// nextSegment writes the next records up to a time, and returns their segment.
func (b *run) nextSegment(ctx context.Context, cluster overview, untilMS int64, leapt bool) (Segment, error) {
	dir := logsDir + "/" + b.m.ID
	s, err := b.copySegment(ctx, dir, untilMS)
	if err != nil {
		return s, err
	}
	if s.Config, err = b.copyConfig(ctx, dir, cluster, s.Time); err != nil {
		return s, err
	}
	s.Taken, s.Leapt = cluster.taken(s.Time), leapt
	b.noteSlip(cluster, &s)
	if s.Config != nil {
		b.config = cluster.Map
	}
	return s, nil
}

// publishSegments publishes segments in their order, until the channel is closed or ctx ends. Each waits for the copy of its
// cold entries, so that a moment which is listed can be restored. But none waits for a bucket that is away: its
// objects are copied afterwards, whenever no segment waits.
func (b *run) publishSegments(ctx context.Context, a Archive, segments <-chan Segment) {
	var left uncopied
	var unread error // why the last try has failed; nil if none is left
	n := 0
	for s := range segments {
		n++
		c, err := b.publishSegment(ctx, n, &s, unread)
		for ; err != nil; c, err = b.publishSegment(ctx, n, &s, unread) {
			if ctx.Err() != nil {
				return
			}
			warnOfRetry(a.Log, err)
			tick.Sleep(ctx, a.Every)
		}
		if s.Cold != nil && s.Cold.Lacks != "" {
			warnOfLack(a.Log, s.Cold)
		}
		if unread = c.unread; unread != nil && b.copiesCold {
			if queued := left.push(s.commits...); !queued {
				warnOfLack(a.Log, &Cold{Lacks: "too many objects wait for their copy, so the archive leaves the newest ones in the bucket"})
			}
		}
		for len(left.objects) > 0 && len(segments) == 0 {
			next, again := left.pop(), b.newColdCopier(nil, true)
			if again.copyCommits(ctx, []cold.Segment{next}) != nil || again.unread != nil {
				left.push(next) // at the end, so that it holds no other one up
				break
			}
		}
		if len(left.objects) == 0 {
			unread = nil
		}
	}
}

// publishSegment copies the objects of s, and publishes s with the number n. With a reason in unread, it only lists the objects.
func (b *run) publishSegment(ctx context.Context, n int, s *Segment, unread error) (c *coldCopier, err error) {
	c = b.newColdCopier(nil, false)
	c.unread = unread
	if b.copiesCold && len(s.commits) > 0 {
		if err := c.copyCommits(ctx, s.commits); err != nil {
			return c, err
		}
		if s.Cold, err = c.list(ctx); err != nil {
			return c, err
		}
	}
	if err := b.publish(ctx, segmentFile(b.m.ID, n), s); err != nil {
		return c, err
	}
	b.archivedMS.Store(s.Time.UnixMilli())
	return c, nil
}
