package backup

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"millrace/internal/objstore"
)

// flipBit damages a file and keeps its size.
func flipBit(store directory, name string) {
	file := must(os.ReadFile(store.path(name)))
	file[len(file)/2] ^= 1
	must(0, os.WriteFile(store.path(name), file, 0o600))
}

// wantMended takes a backup without a private key. It must warn of one file, and be whole.
func wantMended(t *testing.T, r Repository, source Source, key age.Identity, file string) {
	t.Helper()
	var warnings []error
	source.Damaged = func(files []error) { warnings = files }
	next := createNext(t, &r, source).point()
	r.Identities = []age.Identity{key}
	if err := r.Verify(t.Context(), next); err != nil || len(warnings) != 1 || !strings.Contains(warnings[0].Error(), file) {
		t.Errorf("after damage to %s, the backup warns of %v, and has %v", file, warnings, err)
	}
}

func TestDamagedFilesAreStoredAgain(t *testing.T) {
	t.Parallel()
	n, source := tieredNode(t, t.TempDir())
	c := n.start()
	times(c, 20, 20, 1000, "XADD b * f @")
	addRandomCold(t, c, "a", 1)
	key := must(age.GenerateX25519Identity())
	for name, recipients := range map[string][]string{"plain": nil, "encrypted": {key.Recipient().String()}} {
		t.Run(name, func(t *testing.T) {
			store := directory(t.TempDir())
			r := must(Init(t.Context(), store, recipients))
			first := createNext(t, r, source)
			layer, copies := first.Spans[1][0].Layers[0], copiesIn(t, store)
			for _, file := range []string{layer.Data.File, layer.Names.File, copies[0]} {
				flipBit(store, file)
				wantMended(t, *r, source, key, file)
			}
			must(r.Prune(t.Context(), Expired(must(r.Backups(t.Context())), 1, 0)))
			if left := copiesIn(t, store); len(left) != len(copies) || left[0] == copies[0] {
				t.Errorf("a prune has left %q of %q", left, copies)
			}
		})
	}
}

// The ways in which a backup may come to share a damaged file, other than through the layers of the last one.
func TestOtherDamageIsNotShared(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	times(c, 20, 20, 1000, "XADD b * f @")
	key := must(age.GenerateX25519Identity())
	t.Run("a file of an interrupted backup", func(t *testing.T) {
		store := directory(t.TempDir())
		r := must(Init(t.Context(), store, []string{key.Recipient().String()}))
		first := createNext(t, r, source)
		must(0, os.RemoveAll(store.path(backupsDir)))
		file := first.Spans[1][0].Layers[0].Names.File
		flipBit(store, file)
		wantMended(t, *r, source, key, file)
	})
	t.Run("a bad sector", func(t *testing.T) {
		var bad sync.Map
		r := must(Init(t.Context(), hooked{store: directory(t.TempDir()), hook: func(verb, name string, do func() error) error {
			if verb == "put" {
				bad.Delete(name)
			}
			if _, isBad := bad.Load(name); isBad {
				return &fs.PathError{Op: "read", Path: name, Err: syscall.EIO}
			}
			return do()
		}}, nil))
		file := createNext(t, r, source).Spans[1][0].Layers[0].Data.File
		bad.Store(file, true)
		wantMended(t, *r, source, key, file)
	})
	t.Run("a whole piece", func(t *testing.T) {
		store := directory(t.TempDir())
		r := must(Init(t.Context(), store, nil))
		create := func() *Manifest { return must(r.create(t.Context(), source, func(b *run) { b.layered = false })) }
		flipBit(store, create().State[1][0].File)
		if err := r.Verify(t.Context(), create().point()); err != nil {
			t.Error(err)
		}
	})
}

// A damaged copy of cold entries cannot be replaced while their bucket lacks them. The backup says so, and the next one looks again.
func TestDamagedCopyOfLostSegment(t *testing.T) {
	t.Parallel()
	bucket, store := t.TempDir(), directory(t.TempDir())
	n, source := tieredNode(t, bucket)
	addRandomCold(t, n.start(), "a", 1)
	r := must(Init(t.Context(), store, nil))
	first := createNext(t, r, source)
	file := copiesIn(t, store)[0]
	flipBit(store, file)
	object := filepath.Join(bucket, coldFileName.FindStringSubmatch(file)[1])
	must(0, os.Rename(object, object+".away"))
	second := createNext(t, r, source)
	if second.point().HasCold() {
		t.Error("the backup vouches for its cold entries")
	}
	if last := (&run{earlier: []*Manifest{first, second}}).lastWithCold(); last != first {
		t.Error("the checks of a backup without its cold entries count")
	}
	must(0, os.Rename(object+".away", object))
	wantMended(t, *r, source, nil, file)
}

func TestBackupsReadEachFileOnceInACycle(t *testing.T) {
	start := time.Unix(1_800_000_000, 0)
	for _, every := range []time.Duration{time.Hour, 24 * time.Hour, checkCycle} {
		const files = 300
		reads, most := make(map[int]int), 0
		for since := start; since.Sub(start) < checkCycle; since = since.Add(every) {
			period, n := checkPeriod{since, since.Add(every)}, 0
			for i := range files {
				if period.includes(sumOf(fmt.Append(nil, i))) {
					reads[i]++
					n++
				}
			}
			most = max(most, n)
		}
		for i := range files {
			if reads[i] != 1 {
				t.Fatalf("every %v: file %d is read %d times", every, i, reads[i])
			}
		}
		if fair := files / int(checkCycle/every); most > 2*fair+5 {
			t.Errorf("every %v: one backup reads %d of %d files", every, most, files)
		}
	}
}

func TestWhenBackupsReadAllFiles(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for _, tc := range []struct {
		name   string
		bucket *bucket
		bytes  int64
		last   *Manifest
		want   bool
	}{
		{"a directory", nil, checkAllBytes, &Manifest{Time: now}, true},
		{"a large directory", nil, checkAllBytes + 1, &Manifest{Time: now}, false},
		{"a bucket", new(bucket), 1, &Manifest{Time: now}, false},
		{"no backup has checked the bucket", new(bucket), 1, nil, true},
		{"the clocks were set back", new(bucket), 1, &Manifest{Time: now.Add(time.Hour)}, true},
	} {
		b := &run{Repository: &Repository{bucket: tc.bucket}, m: Manifest{Time: now}}
		if got := b.periodSince(tc.last, map[string]objstore.File{"f": {Bytes: tc.bytes}}).includes("f"); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}
