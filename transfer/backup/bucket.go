package backup

import (
	"context"
	"errors"
	"fmt"

	"millrace/internal/objstore"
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

// listByClass is List, with the files of cold storage classes apart.
func (b *bucket) listByClass(ctx context.Context, dir string) (warm, cold map[string]objstore.File, err error) {
	files, err := b.List(ctx, dir)
	warm, cold = make(map[string]objstore.File), make(map[string]objstore.File)
	for name, f := range files {
		if f.Archived {
			cold[name] = f
		} else {
			warm[name] = f
		}
	}
	return warm, cold, err
}
