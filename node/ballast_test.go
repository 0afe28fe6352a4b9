package node

import (
	"bytes"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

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
	c := testConfig(t.TempDir())
	path := filepath.Join(c.DataDir, ballastFile)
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
		s := &space{dir: c.DataDir, log: slog.New(slog.NewTextHandler(&log, nil))}
		s.fs = &sizedFS{reservingFS{vfs.Default, step.ignores}, 1 << 40, 1 << 39}
		s.layBallast(step.bytes)
		if got := log.String(); !strings.Contains(got, step.want) || step.want == "" && got != "" {
			t.Errorf("%s: the log has %q, want %q", step.name, got, step.want)
		}
	}
}
