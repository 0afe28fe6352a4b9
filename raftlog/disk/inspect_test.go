package disk

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/raftlog/disk/crashfs"
)

// TestLostFlush cuts the manifest of a database at each record. Pebble alone would
// open it with the writes of the WALs that are left, and delete the tables of the others.
func TestLostFlush(t *testing.T) {
	mem := vfs.NewCrashableMem()
	db := mustOpen(t, Options{FS: mem, Synced: true})
	for i := range 5 {
		if i > 0 {
			if err := db.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if err := db.Set(fmt.Append(nil, i), nil, pebble.Sync); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	desc, err := pebble.Peek("db", mem)
	if err != nil {
		t.Fatal(err)
	}
	f, err := mem.Open(desc.ManifestFilename)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content, _ := io.ReadAll(f)
	for _, at := range recordStarts(t, content) {
		fs := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
		overwrite(t, fs, desc.ManifestFilename, content[:at])
		db, err := Open("db", Options{FS: fs, Synced: true})
		if err == nil { // the WAL of the last flush waits to be reused, and is replayed
			for i := range 5 {
				_, closer, err := db.Get(fmt.Append(nil, i))
				if err != nil {
					t.Fatalf("cut at %d of %d: key %d: %v", at, len(content), i, err)
				}
				closer.Close()
			}
			db.Close()
		} else if Classify(err) != Corrupt {
			t.Errorf("cut at %d of %d: %v", at, len(content), err)
		}
	}
}

// TestPowerCutAtMarkers cuts the power at each sync while a database is created and opened again, which
// moves its markers. Each cut keeps a random half of the names that were not synced.
func TestPowerCutAtMarkers(t *testing.T) {
	mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 1))
	var mu sync.Mutex
	fs := crashfs.Wrap(mem, func(path string) {
		mu.Lock()
		defer mu.Unlock()
		for range 3 {
			db, err := Open("db", Options{FS: mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rng}), Synced: true, MemTableBytes: 64 << 10})
			if err == nil {
				err = db.Close()
			}
			if err != nil {
				t.Errorf("at a sync of %s: %v", path, err)
			}
		}
	})
	for range 3 {
		if err := mustOpen(t, Options{FS: fs, Synced: true}).Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// removeFS calls removing before it removes a file.
type removeFS struct {
	vfs.FS
	removing func(name string)
}

func (r removeFS) Remove(name string) error {
	r.removing(name)
	return r.FS.Remove(name)
}

// TestMarkerOutlivesRemoval checks that the new marker is on disk before the old one is removed. A crash
// clone cannot show that, because it never keeps a removal that was not synced.
func TestMarkerOutlivesRemoval(t *testing.T) {
	mem, removed := vfs.NewCrashableMem(), 0
	fs := removeFS{mem, func(name string) {
		if old := mem.PathBase(name); strings.HasPrefix(old, markerPrefix) {
			removed++
			kind := strings.Join(strings.Split(old, ".")[:2], ".")
			names, _ := mem.CrashClone(vfs.CrashCloneCfg{}).List("db")
			if !slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, kind) && n > old }) {
				t.Errorf("%s is removed, and the disk has %v", old, names)
			}
		}
	}}
	if err := mustOpen(t, Options{FS: fs}).Close(); err != nil || removed == 0 {
		t.Fatalf("%d markers were removed: %v", removed, err)
	}
}
