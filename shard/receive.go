package shard

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/kv"
	"millrace/shard/internal/format"
)

// headerName is the file in which a staged snapshot keeps its header.
const headerName = "header"

// syncBytes is the number of bytes of a received table after which they are sent to the disk. Otherwise a sync of the whole
// table would hold up those of the log.
const syncBytes = 1 << 20

func tableName(i int) string { return fmt.Sprintf("%06d.sst", i) }

// stageFiles takes a snapshot apart into files in dir, checks every byte, and makes the files durable. The caller removes dir after a failure.
func stageFiles(cfg *Config, dir string, from io.Reader) (*format.SnapshotHeader, error) {
	in, err := format.NewSnapshotReader(from)
	if err != nil {
		return nil, err
	}
	if err := checkOwner(&in.Header, cfg); err != nil {
		return nil, err
	}
	if err := cfg.FS.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lo, hi := kv.SlotBounds(cfg.FirstSlot, cfg.LastSlot)
	for i := 0; ; i++ {
		more, err := in.Next()
		if err != nil {
			return nil, err
		}
		if !more {
			break
		}
		path := cfg.FS.PathJoin(dir, tableName(i))
		if err := writeSynced(cfg.FS, path, in); err != nil {
			return nil, err
		}
		if err := checkTable(cfg.FS, path, lo, hi); err != nil {
			return nil, err
		}
	}
	if err := writeSynced(cfg.FS, cfg.FS.PathJoin(dir, headerName), bytes.NewBuffer(in.Header.Encode())); err != nil {
		return nil, err
	}
	// The names of the files, and that of their directory in the one above.
	if err := syncDir(cfg.FS, dir); err != nil {
		return nil, err
	}
	return &in.Header, syncDir(cfg.FS, cfg.FS.PathDir(dir))
}

// checkOwner refuses a snapshot of another shard.
func checkOwner(h *format.SnapshotHeader, cfg *Config) error {
	if h.Shard != cfg.ID || h.FirstSlot != cfg.FirstSlot || h.LastSlot != cfg.LastSlot {
		return fmt.Errorf("%w: %v, wanted shard %d, slots %d-%d", ErrSnapshot, h, cfg.ID, cfg.FirstSlot, cfg.LastSlot)
	}
	return nil
}

// checkStaged reads a staged snapshot's header. With content it also checks all of its
// files.
func checkStaged(cfg *Config, dir string, content bool) (format.SnapshotHeader, error) {
	b, err := readFile(cfg.FS, cfg.FS.PathJoin(dir, headerName))
	if err != nil {
		return format.SnapshotHeader{}, err
	}
	h, err := format.DecodeSnapshotHeader(b)
	if err == nil {
		err = checkOwner(&h, cfg)
	}
	if err != nil || !content {
		return h, err
	}
	for i, want := range h.Files {
		f, err := cfg.FS.Open(cfg.FS.PathJoin(dir, tableName(i)))
		if err != nil {
			return h, err
		}
		sum := sha256.New()
		n, err := io.Copy(sum, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return h, err
		}
		if uint64(n) != want.Size || !bytes.Equal(sum.Sum(nil), want.Sum[:]) {
			return h, fmt.Errorf("%w: staged file %d has changed", ErrSnapshot, i)
		}
	}
	return h, nil
}

// checkTable makes sure that a table's keys lie in [lo, hi). Keys beyond that would
// become part of other shards.
func checkTable(fs vfs.FS, path string, lo, hi []byte) (err error) {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	t, err := sstable.NewReader(context.Background(), readable, sstable.ReaderOptions{})
	if err != nil {
		return errors.Join(fmt.Errorf("%w: %s: %w", ErrSnapshot, fs.PathBase(path), err), readable.Close())
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	props, err := t.ReadPropertiesBlock(context.Background(), nil)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrSnapshot, fs.PathBase(path), err)
	}
	if props.NumRangeDeletions > 0 || props.NumRangeKeys() > 0 {
		return fmt.Errorf("%w: %s holds ranges", ErrSnapshot, fs.PathBase(path))
	}
	it, err := t.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrSnapshot, fs.PathBase(path), err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	first := it.First()
	if first == nil {
		return errors.Join(fmt.Errorf("%w: %s is empty", ErrSnapshot, fs.PathBase(path)), it.Error())
	}
	if bytes.Compare(first.K.UserKey, lo) < 0 {
		return fmt.Errorf("%w: %s begins at %x", ErrSnapshot, fs.PathBase(path), first.K.UserKey)
	}
	last := it.Last()
	if last == nil || bytes.Compare(last.K.UserKey, hi) >= 0 {
		return errors.Join(fmt.Errorf("%w: %s ends beyond the shard", ErrSnapshot, fs.PathBase(path)), it.Error())
	}
	return nil
}

func writeSynced(fs vfs.FS, path string, content io.Reader) error {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: syncBytes})
	out := bufio.NewWriterSize(f, pieceBytes)
	_, err = io.Copy(out, content)
	if err == nil {
		err = out.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func readFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
