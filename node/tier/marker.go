package tier

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"
)

// A marker is named by its ID, so that nodes and clusters that create one at the same time overwrite nothing.
const (
	markersDir = "markers"
	markerText = "Millrace keeps the cold entries of streams here. Without this object it neither writes nor deletes.\n"
)

// ErrNoMarker means that the bucket answers, but is not the one that the cluster has used.
var ErrNoMarker = errors.New("the bucket is the wrong one, or is not mounted")

// CreateMarker returns the ID of a marker, which it writes unless the bucket has one. It makes a missing directory.
func (b *Bucket) CreateMarker(ctx context.Context) (id string, err error) {
	if id, err = b.anyMarker(ctx); err != nil || id != "" {
		return id, err
	}
	id = rand.Text()
	if err := b.store.Put(ctx, markersDir+"/"+id, []byte(markerText)); err != nil {
		return "", err
	}
	return id, nil
}

// anyMarker returns the least ID of a marker, or "" if there is none.
func (b *Bucket) anyMarker(ctx context.Context) (least string, err error) {
	files, err := b.store.List(ctx, markersDir)
	if err != nil {
		return "", fmt.Errorf("list the markers in %s: %w", b.Address(), err)
	}
	for name := range files {
		if id := strings.TrimPrefix(name, markersDir+"/"); validName(id) && (least == "" || id < least) {
			least = id
		}
	}
	return least, nil
}

// Expect names the marker that the bucket must have. Until then, or with an empty id, any marker passes.
func (b *Bucket) Expect(id string) { b.marker.Store(&id) }

// Check reads the marker. The error wraps ErrNoMarker if the bucket answers and does not have it.
func (b *Bucket) Check(ctx context.Context) error {
	if id := b.marker.Load(); id != nil && *id != "" {
		_, _, err := b.store.GetRange(ctx, markersDir+"/"+*id, 0, 1)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %s has no %s/%s", ErrNoMarker, b.Address(), markersDir, *id)
		}
		return err
	}
	id, err := b.anyMarker(ctx)
	if err == nil && id == "" {
		return fmt.Errorf("%w: %s has no marker", ErrNoMarker, b.Address())
	}
	return err
}

// guarded calls do if the bucket has its marker. A directory is checked again afterwards, because a file system that
// is unmounted meanwhile leaves an empty directory, in which every operation succeeds.
func (b *Bucket) guarded(ctx context.Context, do func() error) error {
	if err := b.Check(ctx); err != nil {
		return err
	}
	err := do()
	if _, isDir := b.store.(mount); isDir && err == nil {
		return b.Check(ctx)
	}
	return err
}
