package objstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"millrace/internal/base/durable"
)

// PartSuffix ends the name of a file in a Dir that is being written, or whose writer was killed.
const PartSuffix = ".part"

// namesBatch is the number of names of a directory that Purge holds in memory.
const namesBatch = 256

// Dir is a directory with the methods of a Bucket. It cannot tell whether its file system is mounted.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// Address returns the absolute path of the directory.
func (d Dir) Address() string {
	if whole, err := filepath.Abs(string(d)); err == nil {
		return whole
	}
	return string(d)
}

// Put writes a file, and makes the directories above it.
func (d Dir) Put(ctx context.Context, name string, content []byte) error {
	return d.Write(ctx, name, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// Write is Put for the output of fill. It leaves no file if fill fails, or if ctx ends before fill returns.
func (d Dir) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	if err := makeDir(filepath.Dir(d.path(name))); err != nil {
		return err
	}
	return durable.Write(d.path(name), func(w io.Writer) error { return cmp.Or(fill(w), ctx.Err()) })
}

// makeDir is os.MkdirAll that survives a crash.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cmp.Or(makeDir(filepath.Dir(dir)), os.MkdirAll(dir, 0o700), durable.SyncDir(filepath.Dir(dir)))
}

// Get returns a file, or an error that wraps fs.ErrNotExist.
func (d Dir) Get(_ context.Context, name string) ([]byte, error) { return os.ReadFile(d.path(name)) }

// GetRange returns n bytes of a file from offset on, or fewer if the file ends before, and the size of the file.
func (d Dir) GetRange(_ context.Context, name string, offset, n int64) (content []byte, size int64, err error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	content = make([]byte, max(min(n, info.Size()-offset), 0))
	_, err = f.ReadAt(content, offset)
	return content, info.Size(), err
}

// List returns all files below a directory, or all files if dir is empty.
func (d Dir) List(ctx context.Context, dir string) (map[string]File, error) {
	files := make(map[string]File)
	return files, d.Walk(context.WithoutCancel(ctx), dir, func(name string, f File) { files[name] = f })
}

// Walk calls visit with each file of List, in no order. It reads a directory in batches, because that may have a million segments.
func (d Dir) Walk(ctx context.Context, dir string, visit func(name string, f File)) error {
	if dir == "lost+found" { // at the top of a file system, and only root may read it
		return nil
	}
	f, err := os.Open(d.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	for ctx.Err() == nil {
		entries, err := f.ReadDir(1024)
		for _, e := range entries {
			if err := d.walkEntry(ctx, path.Join(dir, e.Name()), e, visit); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (d Dir) walkEntry(ctx context.Context, name string, e fs.DirEntry, visit func(name string, f File)) error {
	if e.IsDir() {
		return d.Walk(ctx, name, visit)
	}
	info, err := e.Info()
	if err == nil {
		visit(name, File{Bytes: info.Size(), Time: info.ModTime()})
	}
	return err
}

// Purge deletes a file and the parts that unfinished calls of Write have left of it. A missing file is no error.
func (d Dir) Purge(_ context.Context, name string) error {
	dir, base := filepath.Split(d.path(name))
	err := os.Remove(d.path(name))
	if errors.Is(err, fs.ErrNotExist) { // a Write that has finished leaves no part, which spares most calls the list
		err = removeParts(dir, base)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.SyncDir(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeParts deletes the parts of the file base. It reads dir in batches, because that may have a million segments.
func removeParts(dir, base string) (failure error) {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	for err == nil {
		var names []string
		names, err = f.Readdirnames(namesBatch)
		for _, name := range names {
			if strings.HasSuffix(name, PartSuffix) && strings.HasPrefix(name, base+".") {
				failure = cmp.Or(failure, os.Remove(filepath.Join(dir, name)))
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return failure
	}
	return err
}
