package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"millrace/admin"
	"millrace/node/placement"
	"millrace/node/tier"
)

// The nodes keep a hold for each repository in the bucket of tiered storage. It protects the objects that a backup or an archive
// has yet to copy, and those of backups that have left them out. So it begins at the oldest backup, and has no end.

// holdFile has the name of the repository's hold. An address would not do, because two machines may have the same path.
const holdFile = "hold.json"

// releaseTimeout bounds ReleaseHold. After it, the error names the hold for the operator.
const releaseTimeout = 10 * time.Second

// holdPatience is how long a backup with Source.Unheld tries to get its hold written. It leaves time for a second node
// after one whose bucket hangs.
const holdPatience = 6 * time.Second

// errNotHeld is wrapped by the error of a hold that no node could write for now.
var errNotHeld = errors.New("no node can protect the cold entries of the backups")

// newHoldName returns a name that begins with kind, and that no other hold has.
func newHoldName(kind string) string { return kind + "-" + strings.ToLower(rand.Text()[:12]) }

// HoldPeriod protects the cold entries of a period with a new hold, whose name begins with kind. It returns that name.
func HoldPeriod(ctx context.Context, b *tier.Bucket, kind, note string, from, to time.Time) (string, error) {
	name := newHoldName(kind)
	return name, b.PutHold(ctx, tier.Hold{Name: name, Note: note, FromMS: uint64(from.UnixMilli()), ToMS: uint64(to.UnixMilli())})
}

// ReleaseHold releases a hold of HoldPeriod, also after ctx has ended.
func ReleaseHold(ctx context.Context, b *tier.Bucket, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if err := b.Release(ctx, name); err != nil {
		return fmt.Errorf("a hold is left in the bucket, so run millrace tier release %s: %w", name, err)
	}
	return nil
}

// hold makes the nodes write the hold, if the cluster has a bucket. The caller has the lock of a backup.
func (b *run) hold(ctx context.Context, cluster *placement.Map) error {
	if cluster.Tier.Marker == "" || b.Temporary {
		return nil
	}
	fromMS, err := b.oldestNeeded(ctx)
	if err == nil {
		err = b.holdFrom(ctx, fromMS)
	}
	return err
}

// holdBefore is hold for a backup that begins. With Source.Unheld, a bucket that is away does not stop the backup, which reads only the disks.
func (b *run) holdBefore(ctx context.Context, cluster *placement.Map) error {
	err := b.hold(ctx, cluster)
	if errors.Is(err, errNotHeld) && b.unheld != nil && ctx.Err() == nil {
		b.holdErr = err
		return nil
	}
	return err
}

// holdFrom makes the nodes write the hold with a start. Zero protects all objects.
func (b *run) holdFrom(ctx context.Context, fromMS int64) error {
	name, err := b.holdName(ctx)
	if err != nil {
		return fmt.Errorf("protect the cold entries of the backups: %w", err)
	}
	if b.unheld != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, holdPatience)
		defer cancel()
	}
	written, err := b.cluster.ask(ctx, "HOLD", name, fromMS, fmt.Sprintf("%.500s", b.address()))
	switch {
	case err != nil && (admin.Passing(err) || ctx.Err() != nil):
		return fmt.Errorf("%w: %w", errNotHeld, err)
	case err != nil:
		return fmt.Errorf("protect the cold entries of the backups: %w", err)
	}
	b.held.Store(len(written) > 0) // a node without --tier writes none, and other nodes may begin to upload
	return nil
}

// holdName returns the name of the repository's hold, and chooses one the first time.
func (r *Repository) holdName(ctx context.Context) (name string, err error) {
	err = r.getJSON(ctx, holdFile, &name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) { // a hold under a lost name stays until an operator releases it
		name = newHoldName("backup")
		err = r.putJSON(ctx, holdFile, name)
	}
	return name, err
}

// oldestNeeded returns the time of the oldest backup, even a damaged one. It returns zero if there is none, or if another
// backup is under way, because that one may have an earlier moment than all that are complete.
func (r *Repository) oldestNeeded(ctx context.Context) (ms int64, err error) {
	locks, err := r.store.List(ctx, locksDir) // first, because a backup writes its manifest before it gives up its lock
	if err != nil || len(locks) > 1 {
		return 0, err
	}
	ids, err := r.published(ctx, backupsDir)
	for _, id := range ids {
		if at, e := time.Parse(idLayout, id); e == nil {
			return at.UnixMilli(), err
		}
	}
	return 0, err
}

// holdAfterwards narrows the hold of a first backup to its moment. It also writes a hold that could not be written before
// the backup, because the cluster or the node that was asked had no bucket.
func (b *run) holdAfterwards(ctx context.Context) {
	if len(b.earlier) > 0 && b.held.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, keepEvery)
	defer cancel()
	if cluster, err := b.cluster.overview(ctx); err == nil {
		_ = b.hold(ctx, cluster.Map) // the backup is complete, and the next one writes the hold again
	}
	if b.holdErr != nil && !b.held.Load() && !b.m.point().HasCold() {
		b.unheld(b.holdErr)
	}
}
