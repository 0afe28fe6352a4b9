package legacy

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/node/datadir"
	"millrace/raftlog"
	"millrace/raftlog/disk"
)

// damaged returns an error that wraps disk.ErrCorrupt.
func damaged(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), disk.ErrCorrupt)
}

// directory is the data directory of one stopped node.
type directory struct {
	datadir.LevelOneIdentity
	path  string
	lock  *os.File // nil if the directory has no lock file
	log   *raftlog.DB
	state *disk.DB
	parts []raftlog.Part
}

// identify reads node.json.
func (d *directory) identify() error {
	b, err := os.ReadFile(filepath.Join(d.path, "node.json"))
	if err != nil {
		return fmt.Errorf("it is not the data directory of a node: %w", err)
	}
	switch err := json.Unmarshal(b, &d.LevelOneIdentity); {
	case err == nil && d.Format > 1:
		return fmt.Errorf("it is of level %d, and dir: reads only level 1: start millrace server on it", d.Format)
	case err != nil || !d.Intact():
		return damaged("node.json cannot be read or has a wrong checksum")
	case d.ClusterID == "":
		return errors.New("its node never joined a cluster, and has no data: leave it out")
	}
	if _, err := os.Stat(filepath.Join(d.path, "recovery.json")); err == nil {
		return errors.New("a recovery was cut short in it: run millrace recover apply of the old version again")
	}
	return nil
}

// open locks the directory, opens its databases, and reads the whole log.
func (d *directory) open(fatal func(disk.Class, error)) (err error) {
	if err := d.share(); err != nil {
		return err
	}
	files := unlockedFS{vfs.Default}
	if d.log, err = raftlog.OpenReadOnly(filepath.Join(d.path, "raftlog"), raftlog.Options{FS: files, Fatal: fatal, CacheBytes: -1}); err != nil {
		return err
	}
	if d.state, err = disk.Open(filepath.Join(d.path, "state"), disk.Options{Name: "state", FS: files, ReadOnly: true, Fatal: fatal}); err != nil {
		return err
	}
	var problem error
	d.parts, err = d.log.Check(func(shard uint32, text string) { problem = damaged("the log of shard %d: %s", shard, text) }, nil)
	return errors.Join(err, problem)
}

// share takes a shared lock, which fails while a node runs and keeps a node from starting.
func (d *directory) share() (err error) {
	switch d.lock, err = os.Open(filepath.Join(d.path, "LOCK")); {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	err = syscall.Flock(int(d.lock.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return errors.New("it is in use by another process: stop all nodes of the old cluster first")
	}
	return err
}

// retiring reports whether the node was removing its replica of a shard, of which parts may be gone.
func (d *directory) retiring(shard uint32) bool {
	_, err := os.Stat(filepath.Join(d.path, fmt.Sprint("retiring-", shard)))
	return err == nil
}

func (d *directory) close() error {
	var errs []error
	if d.state != nil {
		errs = append(errs, d.state.Close())
	}
	if d.log != nil {
		errs = append(errs, d.log.Close())
	}
	if d.lock != nil {
		errs = append(errs, d.lock.Close())
	}
	return errors.Join(errs...)
}

// unlockedFS keeps Pebble from writing its lock files, so that the directory may be mounted read-only.
type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
