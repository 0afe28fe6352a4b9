package space

import (
	"bytes"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// reservingFS is a file system whose reservations take real blocks, or are accepted and ignored.
type reservingFS struct {
	vfs.FS
	ignores bool
}

type reservingFile struct {
	vfs.File
	ignores bool
}

func (fs reservingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return reservingFile{f, fs.ignores}, err
}

func (f reservingFile) Preallocate(_, length int64) error {
	if f.ignores {
		return nil
	}
	noise := make([]byte, length) // zeros might be compressed
	rand.Read(noise)
	if _, err := f.Write(noise); err != nil {
		return err
	}
	return f.Sync()
}

func TestBallastWithoutBlocks(t *testing.T) {
	const size, none, again = 256 << 10, "has no blocks", "was made again"
	dir := t.TempDir()
	path := filepath.Join(dir, ballastFile)
	for _, step := range []struct {
		name    string
		length  int64 // of a file without blocks that is there before; -1 leaves that of the last step
		bytes   int64
		ignores bool
		want    string
	}{
		{"the file system reserves nothing", -1, size, true, none},
		{"nor at the next start", -1, size, true, none},
		{"a copy is empty", 0, size, false, again},
		{"a copy is sparse", size, size, false, again},
		{"it has its blocks", -1, size, true, ""},
		{"the setting has grown", -1, 8 * size, true, ""},
		{"no ballast is wanted", 0, 0, true, ""},
	} {
		if step.length >= 0 {
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, step.length)); err != nil {
				t.Fatal(err)
			}
		}
		var log bytes.Buffer
		s := &Disk{Dir: dir, Log: slog.New(slog.NewTextHandler(&log, nil))}
		s.FS = &sizedFS{reservingFS{vfs.Default, step.ignores}, 1 << 40, 1 << 39}
		s.LayBallast(step.bytes)
		if got := log.String(); !strings.Contains(got, step.want) || step.want == "" && got != "" {
			t.Errorf("%s: the log has %q, want %q", step.name, got, step.want)
		}
	}
}

// countedFlusher has unflushed bytes, and counts the flushes that are asked for.
type countedFlusher struct {
	bytes   uint64
	flushes int
}

func (f *countedFlusher) Unflushed() uint64 { return f.bytes }

func (f *countedFlusher) Start() (<-chan struct{}, func() error) {
	f.flushes++
	return nil, nil
}

// The disk has a reserve of 128 MiB, and 12 MiB are not flushed.
func TestRoomForFlush(t *testing.T) {
	const mib = 1 << 20
	fs, f := &sizedFS{FS: vfs.Default, total: 1024 * mib, free: 900 * mib}, &countedFlusher{bytes: 12 * mib}
	s := &Disk{FS: fs, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Flusher: f, BallastBytes: mib}
	s.LayBallast(mib)
	for _, step := range []struct {
		freeMiB uint64
		flushes int
		ballast bool
	}{{900, 0, true}, {100, 0, true}, {60, 1, true}, {0, 1, true}, {8, 1, false}, {200, 1, false}, {300, 1, true}} {
		fs.free = step.freeMiB * mib
		s.Check(time.Now())
		if _, err := os.Stat(filepath.Join(s.Dir, ballastFile)); f.flushes != step.flushes || (err == nil) != step.ballast {
			t.Errorf("with %d MiB free: %d flushes, and the ballast: %v", step.freeMiB, f.flushes, err)
		}
	}
}

// A start writes the unflushed state again, so the advice for a full disk must include its room.
func TestHintCountsUnflushedState(t *testing.T) {
	s := Disk{Dir: t.TempDir(), Flusher: &countedFlusher{bytes: 200 << 20}}
	if got, want := s.Hint(), "make 264 MiB of room on the disk of "+s.Dir; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
