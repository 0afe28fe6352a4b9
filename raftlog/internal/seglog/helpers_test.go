package seglog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/raftlog/disk"
)

const testSegmentBytes = 16 << 10

// testLog is a Log with its database. It is tidied only when the test says so.
type testLog struct {
	*Log
	db  *disk.DB
	now time.Time
}

// failure is the panic of a testLog that would end the process.
type failure struct{ error }

func openLog(fs vfs.FS) (*testLog, error) {
	db, err := disk.Open("log", disk.Options{FS: fs, MemTableBytes: 256 << 10, Fatal: func(_ disk.Class, err error) { panic(failure{err}) }})
	if err != nil {
		return nil, err
	}
	l, err := Open(Options{FS: fs, Dir: "log", DB: db, SegmentBytes: testSegmentBytes})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	l.tidier.stop()
	l.tidier.stopped = nil
	return &testLog{Log: l, db: db}, nil
}

func mustOpen(t testing.TB, fs vfs.FS) *testLog {
	t.Helper()
	l, err := openLog(fs)
	check(t, err)
	return l
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l *testLog) close() error { return errors.Join(l.Close(), l.db.Close()) }

// record returns the bytes of a test's record. They have no zeros, so that every lost page shows.
func record(shard uint32, index uint64, version, size int) []byte {
	word := fmt.Appendf(nil, "%d/%d/%d;", shard, index, version)
	return bytes.Repeat(word, 1+size/len(word))
}

func (l *testLog) add(shard uint32, index uint64, b []byte) {
	l.Append(shard, index, len(b), func(to []byte) { copy(to, b) })
}

func (l *testLog) delete(shard uint32, lo, hi uint64, o *pebble.WriteOptions) {
	b := l.db.NewBatch()
	defer b.Close()
	l.Delete(shard, lo, hi, b, func() { l.Commit(b, o) })
}

// tidyAfter lets time pass, and tidies.
func (l *testLog) tidyAfter(d time.Duration) {
	l.now = l.now.Add(d)
	l.Tidy(l.now)
}

func readFile(t testing.TB, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	check(t, err)
	b, err := io.ReadAll(f)
	check(t, errors.Join(err, f.Close()))
	return b
}

func writeFile(t testing.TB, fs vfs.FS, path string, b []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	check(t, err)
	_, err = f.WriteAt(b, 0)
	check(t, errors.Join(err, f.Close()))
}
