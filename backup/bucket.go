package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/service/objstore"
)

// bucket is a Store in S3.
type bucket struct{ *objstore.Bucket }

// Get reports a file in cold storage as ErrDamaged.
func (b *bucket) Get(ctx context.Context, name string) ([]byte, error) {
	content, err := b.Bucket.Get(ctx, name)
	if errors.Is(err, objstore.ErrArchived) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return content, err
}

func (b *bucket) List(ctx context.Context, dir string) (map[string]time.Time, error) {
	return timesOf(b.Bucket.List(ctx, dir))
}

// listByClass is List, with the files of cold storage classes apart.
func (b *bucket) listByClass(ctx context.Context, dir string) (warm, cold map[string]time.Time, err error) {
	files, err := b.Bucket.List(ctx, dir)
	warm, cold = make(map[string]time.Time), make(map[string]time.Time)
	for name, f := range files {
		if f.Archived {
			cold[name] = f.Time
		} else {
			warm[name] = f.Time
		}
	}
	return warm, cold, err
}
