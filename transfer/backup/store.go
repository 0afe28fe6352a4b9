package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"millrace/internal/base/durable"
	"millrace/internal/objstore"
)

// Store keeps files. Names have slashes. Its methods are safe for concurrent use.
type Store interface {
	// Put writes a file whole or not at all, and returns when it is durable.
	Put(ctx context.Context, name string, content []byte) error
	// Get returns a file, or an error that wraps fs.ErrNotExist.
	Get(ctx context.Context, name string) ([]byte, error)
	// List returns all files below a directory.
	List(ctx context.Context, dir string) (map[string]objstore.File, error)
	Delete(ctx context.Context, name string) error
}

// OpenStore returns the store at a path, at file:///PATH, or at s3://BUCKET/PREFIX?endpoint=URL&region=NAME. Endpoint and region
// default to the environment variables of AWS. Credentials come from the environment, the shared files of AWS, or the role of
// the machine, unless the address has anonymous=true.
func OpenStore(address string) (Store, error) {
	dir, b, err := objstore.Open(address, maxStall)
	switch {
	case errors.Is(err, objstore.ErrAddress):
		return nil, errors.New("a repository is a path, file:///PATH or s3://BUCKET/PREFIX")
	case err != nil:
		return nil, err
	case b != nil:
		return &bucket{b}, nil
	}
	return directory(dir), nil
}

// directory is a Store in a file system.
type directory string

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

func (d directory) Put(ctx context.Context, name string, content []byte) error {
	if err := ctx.Err(); err != nil { // a backup that has lost its lock must not write its manifest
		return err
	}
	// While a file system is not mounted, the file would land on the disk below, and be missing afterwards.
	if _, err := os.Stat(d.path(settingsFile)); err != nil && name != settingsFile {
		return fmt.Errorf("the repository is away: %w", err)
	}
	return objstore.Dir(d).Put(ctx, name, content)
}

func (d directory) Get(_ context.Context, name string) ([]byte, error) {
	return os.ReadFile(d.path(name))
}

func (d directory) List(ctx context.Context, dir string) (map[string]objstore.File, error) {
	return objstore.Dir(d).List(ctx, dir)
}

func (d directory) Delete(_ context.Context, name string) error {
	err := os.Remove(d.path(name))
	if err == nil && path.Dir(name) == backupsDir { // otherwise a power cut could bring back a manifest without its pieces
		return durable.SyncDir(d.path(backupsDir))
	}
	for dir := path.Dir(name); strings.HasPrefix(dir, logsDir+"/") || strings.HasPrefix(dir, coldDir+"/"); dir = path.Dir(dir) {
		_ = os.Remove(d.path(dir)) // only if it is empty
	}
	return err
}
