package disk

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"millrace/raftlog/disk/crashfs"
)

// TestSeparateValues checks that only SeparateValues raises the format, that it lasts, and that sizes count blob files.
func TestSeparateValues(t *testing.T) {
	o := Options{FS: vfs.NewMem()}
	value := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	for i, want := range []uint64{0, 0, 1, 2} { // blob files
		db := mustOpen(t, o)
		if i == 2 {
			must(t, errors.Join(db.SeparateValues(), db.SeparateValues()))
		}
		must(t, errors.Join(db.Set([]byte{byte(i)}, value, nil), db.Flush()))
		if got := db.Metrics().BlobFiles.LiveCount; got != want || (db.FormatMajorVersion() == Format) != (want == 0) {
			t.Errorf("opening %d: %d blob files in format %v, want %d", i, got, db.FormatMajorVersion(), want)
		}
		if size, err := db.EstimateDiskUsage(nil, []byte{0xFF}); err != nil || size>>20 != uint64(i+1) {
			t.Errorf("opening %d: an estimate of %d bytes, %v", i, size, err)
		}
		if size := Usage(db.Metrics()); size>>20 < uint64(i+1) {
			t.Errorf("opening %d: a usage of %d bytes", i, size)
		}
		must(t, db.Close())
	}
}

// withBlobFile returns a closed database with one blob file, half of whose values are garbage, and the path of that file.
func withBlobFile(t *testing.T) (dir, path string) {
	dir = t.TempDir()
	db := mustOpenIn(t, dir, Options{})
	must(t, db.SeparateValues())
	for _, key := range []string{"a", "b"} {
		must(t, db.Set([]byte(key), bytes.Repeat([]byte(key+"xyz"), 4096), nil))
	}
	must(t, errors.Join(db.Flush(), db.Delete([]byte("b"), nil), db.Compact(t.Context(), nil, []byte("z"), false), db.Close()))
	paths, err := filepath.Glob(filepath.Join(dir, "*"+blobSuffix))
	if err != nil || len(paths) != 1 {
		t.Fatalf("blob files %q, %v", paths, err)
	}
	return dir, paths[0]
}

// TestBlobFileAtOpen checks that Open refuses a blob file that is missing or short.
func TestBlobFileAtOpen(t *testing.T) {
	dir, path := withBlobFile(t)
	for _, spoil := range []func() error{func() error { return os.Truncate(path, 100) }, func() error { return os.Remove(path) }} {
		must(t, spoil())
		for _, readOnly := range []bool{true, false} {
			if _, err := Open(dir, Options{ReadOnly: readOnly}); Classify(err) != Corrupt || !strings.Contains(err.Error(), path) {
				t.Errorf("read only %v: %v", readOnly, err)
			}
		}
	}
}

// TestVerifyBlobFile flips a bit in each byte of a blob file, also of the values that no key refers to.
func TestVerifyBlobFile(t *testing.T) {
	dir, path := withBlobFile(t)
	db := mustOpenIn(t, dir, Options{ReadOnly: true})
	defer db.Close()
	must(t, db.VerifyTables())
	b, err := os.ReadFile(path)
	must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	for i := range b {
		_, err := f.WriteAt([]byte{b[i] ^ 1<<(i%8)}, int64(i))
		must(t, err)
		if err := db.VerifyTables(); Classify(err) != Corrupt || !strings.Contains(err.Error(), path) {
			t.Fatalf("byte %d of %d: %v", i, len(b), err)
		}
		_, err = f.WriteAt(b[i:i+1], int64(i))
		must(t, err)
	}
}

// TestDamagedBlobFile damages the blob file of an open database. Each way to read it must end in Fatal, and not in an
// empty value or a panic.
func TestDamagedBlobFile(t *testing.T) {
	flip := func(at func(size int) int) func(string) error {
		return func(path string) error {
			b, err := os.ReadFile(path)
			must(t, err)
			b[at(len(b))] ^= 1
			return os.WriteFile(path, b, 0o600)
		}
	}
	for damage, spoil := range map[string]func(path string) error{
		"value": flip(func(int) int { return 20 }), "index": flip(func(n int) int { return n - blobFooter - 8 }), "footer": flip(func(n int) int { return n - 1 }),
		"short": func(path string) error { return os.Truncate(path, 500) }, "empty": func(path string) error { return os.Truncate(path, 0) }, "missing": os.Remove,
	} {
		for way, read := range map[string]func(*DB){
			"Get": func(db *DB) { _, _, _ = db.Get([]byte("a")) },
			"Value": func(db *DB) {
				it, _ := db.NewIter(nil)
				it.First()
				it.Value()
			},
			"rewrite": func(db *DB) {
				db.rewrites.Store(1)
				_ = db.Flush()
				select {}
			},
		} {
			dir, path := withBlobFile(t)
			ended := make(chan failure, 1)
			db := mustOpenIn(t, dir, Options{MemTableBytes: 1 << 20, Fatal: func(c Class, err error) { ended <- failure{c, err}; select {} }})
			must(t, spoil(path))
			go func() { read(db); ended <- failure{} }()
			if f := <-ended; f.class != Corrupt || !strings.Contains(f.err.Error(), path) {
				t.Errorf("%s, %s: %v, %v", damage, way, f.class, f.err)
			}
		}
	}
}

// TestBlobFilesOnFullDisk checks that a flush waits for room, that a failed rewrite is reported, and that a failed sync is fatal.
func TestBlobFilesOnFullDisk(t *testing.T) {
	var failing atomic.Pointer[[]errorfs.OpKind]
	var reports atomic.Int64
	fail := func(ops ...errorfs.OpKind) { reports.Store(0); failing.Store(&ops) }
	ended := make(chan Class, 1)
	fail()
	db := mustOpen(t, Options{
		Events: Events{BackgroundError: func(error) { reports.Add(1) }}, Fatal: func(c Class, _ error) { ended <- c; select {} },
		FS: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if slices.Contains(*failing.Load(), op.Kind) && strings.HasSuffix(op.Path, blobSuffix) {
				return syscall.ENOSPC
			}
			return nil
		})),
	})
	value := bytes.Repeat([]byte("v"), minSeparated)
	must(t, errors.Join(db.SeparateValues(), db.Set([]byte("a"), value, nil), db.Set([]byte("b"), value, nil)))
	fail(errorfs.OpFileWrite)
	flushed, err := db.AsyncFlush()
	must(t, err)
	eventually(t, "writes fail", func() bool { return reports.Load() > 2 })
	fail()
	<-flushed
	must(t, errors.Join(db.VerifyTables(), db.Delete([]byte("b"), nil), db.Compact(t.Context(), nil, []byte("z"), false)))

	fail(errorfs.OpCreate)
	db.rewrites.Store(1)
	must(t, db.Flush())
	eventually(t, "the rewrite fails", func() bool { return reports.Load() == 1 })

	fail(errorfs.OpFileSync, errorfs.OpFileSyncData)
	must(t, db.Set([]byte("c"), value, nil))
	_, err = db.AsyncFlush()
	if c := <-ended; c != Full || err != nil {
		t.Errorf("a failed sync: %v, %v", c, err)
	}
}

// model is the content that a database must have.
type model map[string]string

func contentOf(t *testing.T, db *DB) model {
	it, err := db.NewIter(nil)
	must(t, err)
	m := model{}
	for ok := it.First(); ok; ok = it.Next() {
		m[string(it.Key())] = string(it.Value())
	}
	must(t, it.Close())
	return m
}

// change makes one random change to the database and to m, which is atomic and durable.
func (m model) change(l *logs, fs vfs.FS) {
	s, from := l.rng.IntN(4), l.rng.Uint64N(30)
	keys := pebble.KeyRange{Start: entryKey(s, from), End: entryKey(s, from+10)}
	kind := l.rng.IntN(8)
	if kind < 3 {
		maps.DeleteFunc(m, func(k, _ string) bool { return string(keys.Start) <= k && k < string(keys.End) })
	}
	switch kind {
	case 0:
		must(l.tb, l.db.DeleteRange(keys.Start, keys.End, pebble.NoSync))
	case 1:
		must(l.tb, l.db.Excise(l.tb.Context(), keys))
	case 2: // as a snapshot is installed
		f, err := fs.Create("in.sst", vfs.WriteCategoryUnspecified)
		must(l.tb, err)
		w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), sstable.WriterOptions{TableFormat: Format.MaxTableFormat()})
		m[string(keys.Start)] = string(l.value(2000))
		must(l.tb, errors.Join(w.Set(keys.Start, []byte(m[string(keys.Start)])), w.Close()))
		_, err = l.db.IngestAndExcise(l.tb.Context(), []string{"in.sst"}, nil, nil, keys)
		must(l.tb, err)
	default:
		b := l.db.NewBatch()
		for range 20 {
			key, value := entryKey(l.rng.IntN(4), l.rng.Uint64N(40)), l.value(l.rng.IntN(3000))
			m[string(key)] = string(value)
			must(l.tb, b.Set(key, value, nil))
		}
		must(l.tb, errors.Join(b.Commit(pebble.NoSync), b.Close()))
	}
	must(l.tb, l.db.Flush())
}

// TestBlobCrashes mixes writes, ingests, excises, compactions and rewrites of blob files, and cuts the power at each sync.
// The database must then have the content from before or after the change that was under way.
func TestBlobCrashes(t *testing.T) {
	mem := vfs.NewCrashableMem()
	var mu sync.Mutex
	var clones []*vfs.MemFS
	var rng *rand.Rand // nil: no clones yet
	fs := crashfs.Wrap(mem, func(string) {
		mu.Lock()
		defer mu.Unlock()
		if rng != nil {
			clones = append(clones, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(2) * 50, RNG: rng}))
		}
	})
	l := openLogs(t, "db", Options{FS: fs, MemTableBytes: 1 << 20})
	r, after := &reclaimer{db: l.db}, model{}
	mu.Lock()
	rng = rand.New(rand.NewPCG(3, 4))
	mu.Unlock()
	for step := range 40 {
		before := maps.Clone(after)
		after.change(l, fs)
		if step%3 == 0 {
			must(t, l.db.Compact(t.Context(), nil, []byte{0xFF}, false))
		}
		l.db.rewrites.Store(2) // also of files that virtual tables refer to
		must(t, l.db.Flush())
		l.rounds(r, 1)
		mu.Lock()
		crashed := clones
		clones = nil
		mu.Unlock()
		for _, clone := range crashed {
			db := mustOpen(t, Options{FS: clone, ReadOnly: true, MemTableBytes: 1 << 20})
			if got := contentOf(t, db); !maps.Equal(got, before) && !maps.Equal(got, after) {
				t.Fatalf("step %d: %d keys after a crash, want the %d from before or the %d from after", step, len(got), len(before), len(after))
			}
			must(t, db.Close())
		}
	}
	must(t, errors.Join(l.db.VerifyTables(), l.db.CheckLevels(nil)))
	if n := l.db.Metrics().Compact.BlobFileRewriteCount; n < 10 || !maps.Equal(contentOf(t, l.db), after) {
		t.Errorf("after %d rewrites, the content differs or there were too few", n)
	}
}
