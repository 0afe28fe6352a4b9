package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"millrace/internal/durable"
)

// Store keeps files. Names have slashes. Its methods are safe for concurrent use.
type Store interface {
	// Put writes a file whole or not at all, and returns when it is durable.
	Put(ctx context.Context, name string, content []byte) error
	// Get returns a file, or an error that wraps fs.ErrNotExist.
	Get(ctx context.Context, name string) ([]byte, error)
	// List returns all files below a directory, with the times at which they were written.
	List(ctx context.Context, dir string) (map[string]time.Time, error)
	Delete(ctx context.Context, name string) error
}

// OpenStore returns the store at a path, at file:///PATH, or at s3://BUCKET/PREFIX?endpoint=URL&region=NAME. Endpoint and region
// default to the environment variables of AWS. Credentials come from the environment, the shared files of AWS, or the role of
// the machine, unless the address has anonymous=true.
func OpenStore(address string) (Store, error) { return openStore(address, maxStall) }

func openStore(address string, stall time.Duration) (Store, error) {
	if !strings.Contains(address, "://") {
		return directory(address), nil
	}
	u, err := url.Parse(address)
	switch {
	case err == nil && u.Scheme == "file" && u.Host == "":
		return directory(u.Path), nil
	case err != nil || u.Scheme != "s3" || u.User != nil:
		return nil, errors.New("a repository is a path, file:///PATH or s3://BUCKET/PREFIX")
	}
	at, err := locate(u)
	if err != nil {
		return nil, err
	}
	transport, err := watchedTransport(at.secure(), stall)
	if err != nil {
		return nil, err
	}
	return openBucket(at, transport, retryTime(stall))
}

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
	if err := makeDir(filepath.Dir(d.path(name))); err != nil {
		return err
	}
	return durable.Write(d.path(name), func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// makeDir is os.MkdirAll that survives a crash.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cmp.Or(makeDir(filepath.Dir(dir)), os.MkdirAll(dir, 0o700), durable.SyncDir(filepath.Dir(dir)))
}

func (d directory) Get(_ context.Context, name string) ([]byte, error) {
	return os.ReadFile(d.path(name))
}

func (d directory) List(_ context.Context, dir string) (map[string]time.Time, error) {
	files := make(map[string]time.Time)
	return files, fs.WalkDir(os.DirFS(string(d)), dir, func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			var info fs.FileInfo
			if info, err = e.Info(); err == nil {
				files[name] = info.ModTime()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func (d directory) Delete(_ context.Context, name string) error {
	err := os.Remove(d.path(name))
	if err == nil && path.Dir(name) == backupsDir { // otherwise a power cut could bring back a manifest without its pieces
		return durable.SyncDir(d.path(backupsDir))
	}
	for dir := path.Dir(name); strings.HasPrefix(dir, logsDir+"/"); dir = path.Dir(dir) {
		_ = os.Remove(d.path(dir)) // only if it is empty
	}
	return err
}
