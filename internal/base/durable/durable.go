// Package durable writes files that are whole or absent after a crash.
package durable

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Write replaces the file at path by the output of fill. Only its owner may read it. Several processes may write
// the same path at once, and the last one wins. Each crash can leave a file beside it whose name ends with ".part".
func Write(path string, fill func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.part")
	if err != nil {
		return err
	}
	return replace(path, f, fill)
}

// WriteFile is [Write] for a path that has one writer at a time. A crash can leave only the file path+".new",
// which the next call removes.
func WriteFile(path string, content []byte) error {
	// The file is always a new one: somebody may have put a symbolic link to another file there.
	if err := os.Remove(path + ".new"); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return replace(path, f, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// replace fills, syncs and closes the empty file f, renames it to path, and syncs the directory.
// If f does not get that name, replace removes it.
func replace(path string, f *os.File, fill func(io.Writer) error) error {
	w := bufio.NewWriterSize(f, 64<<10)
	err := cmp.Or(fill(w), w.Flush(), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes creations, renames and removals in dir durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}
