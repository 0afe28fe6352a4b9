package backup

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/node/offline"
	"millrace/node/placement"
	"millrace/node/tier"
	"millrace/state"
)

// RestoreOptions says where a restore goes.
type RestoreOptions struct {
	Dir string // the data directory; see offline.Restore
	// WithoutTier permits a restore of a cluster with tiered storage although the repository has no Tier.
	WithoutTier bool
	Log         *slog.Logger
}

// Restored describes what a restored cluster needs from its operator, and from the bucket of tiered storage.
type Restored struct {
	OldCluster string // the ID of the cluster that was backed up
	// EarlierClusters are the IDs of further clusters with objects that the state needs, because OldCluster was restored too.
	EarlierClusters []string
	Objects         ColdObjects
	// NewBucket says that Tier is not the bucket of the old cluster.
	NewBucket bool
	// Hold protects Objects from the garbage collection of the old cluster. It is empty without Tier, and without objects.
	Hold string
	// RepositoryHold protects the backups of the old cluster. It is empty if Hold is, in a new bucket, or if its name is lost.
	RepositoryHold string
	// PausedMirrors are the sorted names of the mirrors that wait for a person to resume or promote them.
	PausedMirrors []string
}

// Restore fills a data directory with p, for the first node of a new cluster. If the state has cold entries, it writes
// those that Tier lacks into that bucket, and leaves a hold there. Without Tier, the error wraps ErrNoTier for a cluster that had a bucket,
// unless o.WithoutTier is set.
func (r *Repository) Restore(ctx context.Context, p *Point, o RestoreOptions) (done Restored, err error) {
	m, err := r.Map(ctx, p)
	if err == nil {
		err = r.hasFiles(ctx, p, p.needs()) // so that a missing file is found before the long work
	}
	var objects *coldRestore
	if err == nil {
		objects, err = r.newColdRestore(ctx, p, m)
	}
	if err != nil {
		return done, err
	}
	done.OldCluster, done.NewBucket = m.ClusterID, objects.newBucket
	unprotected := r.Tier == nil && !o.WithoutTier
	if unprotected && m.Tier.Marker != "" {
		return done, ErrNoTier
	}
	note := fmt.Sprintf("a cluster restored from backup %s of cluster %s", p.Backup.ID, m.ClusterID)
	if r.Tier != nil { // first, because a prune may end the repository's hold during a long restore
		if done.Hold, err = HoldPeriod(ctx, r.Tier, "restore", note, p.Time, p.Time); err != nil {
			return done, fmt.Errorf("protect the cold entries of the restored cluster: %w", err)
		}
	}
	err = offline.Restore(o.Dir, m, o.Log, func(db *pebble.DB) (err error) {
		var inherited map[string]int64
		if err = r.Rebuild(ctx, p, db); err == nil {
			inherited, err = inheritedObjects(p, m, db)
		}
		if done.EarlierClusters = slices.Sorted(maps.Keys(inherited)); err == nil && len(inherited) > 0 && r.Tier != nil {
			// An earlier cluster may still run, and have given its objects up before p, but not before it uploaded the last of them.
			fromMS := min(slices.Min(slices.Collect(maps.Values(inherited))), p.Time.UnixMilli())
			err = r.Tier.PutHold(ctx, tier.Hold{Name: done.Hold, Note: note, FromMS: uint64(fromMS), ToMS: uint64(p.Time.UnixMilli())})
		}
		if err == nil { // after the hold, so that no cluster deletes an object which the bucket is found to have
			done.Objects, err = objects.fillTier(ctx, p, m, db)
		}
		if err == nil && unprotected && done.Objects.Needed > 0 { // the bucket is newer than the backup that the archive begins with
			err = ErrNoTier
		}
		if err == nil {
			done.PausedMirrors, err = pauseMirrors(writerOf(db), m)
		}
		return err
	})
	switch {
	case done.Hold == "":
	case err == nil && done.Objects.Needed > 0:
		if !done.NewBucket {
			_ = r.getJSON(ctx, holdFile, &done.RepositoryHold) // only for advice
		}
	default:
		if left := ReleaseHold(ctx, r.Tier, done.Hold); left != nil {
			o.Log.Warn("the restore could not release its hold", "error", left)
		}
		done.Hold = ""
	}
	return done, err
}

// pauseMirrors pauses the mirrors of all shards, and returns their names. A mirror that followed its source would repeat
// the very deletion that the restore is meant to undo.
func pauseMirrors(write writer, m *placement.Map) (names []string, err error) {
	err = write(func(b kv.Batch) error {
		for _, s := range m.Shards {
			paused, err := state.PauseMirrors(b, s.First)
			if err != nil {
				return fmt.Errorf("pause the mirrors of shard %d: %w", s.ID, err)
			}
			names = append(names, paused...)
		}
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names), err
}
