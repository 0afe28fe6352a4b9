package backup

import (
	"context"
	"fmt"

	"millrace/internal/objstore"

	"golang.org/x/sync/errgroup"
)

// listByClass lists the files below a directory, with those of cold storage classes apart. Only a bucket has any.
func (r *Repository) listByClass(ctx context.Context, dir string) (warm, cold map[string]objstore.File, err error) {
	if r.bucket != nil {
		return r.bucket.listByClass(ctx, dir)
	}
	warm, err = r.store.List(ctx, dir)
	return warm, nil, err
}

// checkThawed returns ErrDamaged unless each of some cold files has a copy that can be read now.
func (b *bucket) checkThawed(ctx context.Context, cold []string) error {
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(transfers)
	for _, name := range cold {
		asking.Go(func() error {
			thawed, err := b.Thawed(ctx, name)
			if err != nil || thawed {
				return err
			}
			why := fmt.Sprintf("it counts as missing, because it is in GLACIER or DEEP_ARCHIVE, with %d others: thaw them with restore-object, or take a new backup", len(cold)-1)
			return damaged(name, why)
		})
	}
	return asking.Wait()
}

// HarmfulRules describes each lifecycle rule of the bucket that deletes files of the repository, or moves them to cold storage. It
// returns none for a directory, and none if the bucket does not tell, because backups need no right to read the rules.
func (r *Repository) HarmfulRules(ctx context.Context) []string {
	if r.bucket == nil {
		return nil
	}
	return r.bucket.HarmfulRules(ctx, settingsFile, piecesDir+"/", layersDir+"/", coldDir+"/", backupsDir+"/", logsDir+"/")
}
