package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/objstore"
	"millrace/raftlog/disk"
)

// A backup relies on pieces that no manifest names yet, so it must not run beside a prune. Each writes a file, and then
// looks for one of the other kind. So at least one of them sees the other. A file that is not renewed for lockLife is void.
const (
	lockBackup, lockPrune = locksDir + "/backup-", locksDir + "/prune-"
	lockLife              = 5 * time.Minute
)

var errLockLost = fmt.Errorf("the repository has not taken the renewal of a lock for %v", lockLife/2)

// locked calls do while it holds a lock. The context of do ends if the lock cannot be renewed in time.
func (r *Repository) locked(ctx context.Context, own, other string, do func(context.Context) error) error {
	own += rand.Text()
	renew := func(ctx context.Context) error {
		err := r.store.Put(ctx, own, []byte("locked\n"))
		if disk.Classify(err) == disk.Full { // an empty file needs no block, so that a prune can make room
			err = r.store.Put(ctx, own, nil)
		}
		return err
	}
	defer func() { // also after a failed Put, which may have written the file
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
		defer cancel()
		_ = r.store.Delete(ctx, own) // otherwise it becomes void
	}()
	if err := renew(ctx); err != nil {
		return err
	}
	locks, err := r.store.List(ctx, locksDir)
	if err != nil {
		return err
	}
	for name, lock := range locks {
		if locks[own].Time.Sub(lock.Time) > lockLife { // both times are by the store's clock
			_ = r.store.Delete(ctx, name)
		} else if strings.HasPrefix(name, other) {
			return fmt.Errorf("%s is under way, or was killed less than %v ago", name, lockLife)
		}
	}
	held, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	lost := time.AfterFunc(lockLife/2, func() { lose(errLockLost) })
	defer lost.Stop()
	stopRenewing := every(held, keepEvery, func(ctx context.Context) {
		if renew(ctx) == nil {
			lost.Reset(lockLife / 2)
		}
	})
	defer stopRenewing()
	if err = do(held); err != nil && errors.Is(context.Cause(held), errLockLost) {
		return errLockLost // err says only that something was canceled
	}
	return err
}

// every calls f after each pause, until stop is called. stop waits for f.
func every(ctx context.Context, pause time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick.Sleep(ctx, pause) {
			f(ctx)
		}
	})
	return func() { cancel(); wg.Wait() }
}

// Expired returns the IDs of the backups that are neither among the last ones, nor the last of one of the last days that have a
// backup. Days are in UTC. The newest backup never expires, nor does the newest one with an archive.
func Expired(all []*Manifest, last, days int) (ids []string) {
	day := ""
	for i, m := range slices.Backward(all) {
		keep := len(all)-i <= max(last, 1) || m == lastArchived(all)
		if d := m.byClocks().Format(time.DateOnly); d != day && days > 0 {
			day, days, keep = d, days-1, true
		}
		if !keep {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Prune deletes some backups with their archives, and all pieces and cold entries that no other backup has. It returns the number
// of files. It deletes nothing if a manifest cannot be read.
func (r *Repository) Prune(ctx context.Context, ids []string) (deleted int, err error) {
	err = r.locked(ctx, lockPrune, lockBackup, func(ctx context.Context) error {
		all, err := r.Backups(ctx)
		if err != nil {
			return err
		}
		pieces, err := r.store.List(ctx, piecesDir)
		if err != nil {
			return err
		}
		layers, err := r.store.List(ctx, layersDir)
		if err != nil {
			return err
		}
		maps.Copy(pieces, layers)
		unneeded, err := r.unneededCold(ctx, slices.DeleteFunc(slices.Clone(all), func(m *Manifest) bool { return slices.Contains(ids, m.ID) }))
		if err != nil {
			return err
		}
		maps.Copy(pieces, unneeded)
		logs, err := r.store.List(ctx, logsDir)
		if err != nil {
			return err
		}
		beside, err := r.store.List(ctx, backupsDir) // beside the manifests: receipts, and parts that a killed backup has left
		if err != nil {
			return err
		}
		var files []string // a manifest goes after its receipt and before its pieces, so that nothing looks lost
		for _, m := range all {
			if slices.Contains(ids, m.ID) {
				if receipt := receiptOf(manifestFile(m.ID)); !beside[receipt].Time.IsZero() {
					files = append(files, receipt)
				}
				files = append(files, manifestFile(m.ID))
				continue
			}
			whole, err := r.manifest(ctx, m.ID)
			if err != nil {
				return err
			}
			for _, p := range whole.pieces() {
				delete(pieces, p.File)
			}
			maps.DeleteFunc(logs, func(name string, _ objstore.File) bool { return strings.HasPrefix(name, logsDir+"/"+m.ID+"/") })
		}
		maps.DeleteFunc(beside, func(name string, _ objstore.File) bool { return !strings.HasSuffix(name, ".part") })
		maps.Copy(pieces, logs)
		maps.Copy(pieces, beside)
		if deleted, err = deleteInOrder(ctx, r.store, files); err != nil {
			return err
		}
		more, err := r.deleteAll(ctx, slices.Collect(maps.Keys(pieces)))
		deleted += more
		return err
	})
	return deleted, err
}

// deleteAll deletes files in any order, and returns how many are gone.
func (r *Repository) deleteAll(ctx context.Context, names []string) (int, error) {
	if r.bucket != nil {
		return r.bucket.DeleteAll(ctx, names)
	}
	return deleteInOrder(ctx, r.store, names)
}

// deleteInOrder deletes one file after the other up to the first failure, and returns how many are gone.
func deleteInOrder(ctx context.Context, store Store, names []string) (int, error) {
	for i, name := range names {
		if err := ctx.Err(); err != nil {
			return i, err
		}
		if err := store.Delete(ctx, name); err != nil {
			return i, err
		}
	}
	return len(names), nil
}
