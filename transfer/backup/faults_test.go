package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/internal/objstore"
	"millrace/node/placement"
)

// hooked is a store whose operations pass through a function, which may call do.
type hooked struct {
	store Store
	hook  func(op, name string, do func() error) error
}

func (h hooked) Put(ctx context.Context, name string, content []byte) error {
	return h.hook("put", name, func() error { return h.store.Put(ctx, name, content) })
}

func (h hooked) Get(ctx context.Context, name string) (b []byte, err error) {
	err = h.hook("get", name, func() error { b, err = h.store.Get(ctx, name); return err })
	return b, err
}

func (h hooked) List(ctx context.Context, dir string) (files map[string]objstore.File, err error) {
	err = h.hook("list", dir, func() error { files, err = h.store.List(ctx, dir); return err })
	return files, err
}

func (h hooked) Delete(ctx context.Context, name string) error {
	return h.hook("delete", name, func() error { return h.store.Delete(ctx, name) })
}

// The faults at one operation of a store.
const (
	refused = "refused" // it fails
	inDoubt = "doubt"   // it is done, and fails
	killed  = "killed"  // it leaves a part of its file, and no later operation is done
)

// step is a repository in which one operation has a fault.
type step struct {
	*Repository             // with the fault
	sound       *Repository // the same files, without it
	store       directory
	fault       string
	left        atomic.Int64 // operations before the fault
	// manifests and segments count the files of these kinds that were written before the fault.
	manifests, segments atomic.Int64
}

func (s *step) struck() bool { return s.left.Load() < 0 }

func (s *step) hook(op, name string, do func() error) error {
	left := s.left.Add(-1)
	if left >= 0 && op == "put" && strings.HasSuffix(name, ".json") {
		if strings.HasPrefix(name, backupsDir) {
			s.manifests.Add(1)
		} else {
			s.segments.Add(1)
		}
	}
	switch {
	case left >= 0 || left < -1 && s.fault != killed:
		return do()
	case s.fault == inDoubt:
		do()
	case s.fault == killed && left == -1 && op == "put":
		s.store.Put(context.Background(), name+".1.part", []byte("half"))
	}
	return syscall.EIO
}

// eachStep runs work on a copy of a repository with a fault at the first operation, then with one at the second, and so on,
// until work returns false. After each run, all backups must be whole, and the next backup and prune must succeed and leave no waste.
func eachStep(t *testing.T, prepare func(*testing.T, *Repository, Source), work func(*testing.T, *step, Source, *admin.Conn) bool) {
	t.Parallel()
	for _, fault := range []string{refused, inDoubt, killed} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			source, c := startNode(t)
			original := t.TempDir()
			prepare(t, must(Init(t.Context(), directory(original), nil)), source)
			for n, more := int64(0), true; more; n++ {
				s := &step{store: directory(t.TempDir()), fault: fault}
				if err := os.CopyFS(string(s.store), os.DirFS(original)); err != nil {
					t.Fatal(err)
				}
				s.sound = must(Open(t.Context(), s.store))
				s.Repository = new(*s.sound)
				s.Repository.store = hooked{s.store, s.hook}
				s.left.Store(n)
				add(c, "b")
				more = work(t, s, source, c)
				if err := s.recover(t.Context(), source); err != nil || t.Failed() || !more && n < 8 {
					t.Fatalf("after a fault at operation %d: %v", n, err)
				}
			}
		})
	}
}

// recover checks the repository after a fault, takes a backup, and prunes all others.
func (s *step) recover(ctx context.Context, source Source) error {
	r := s.sound
	all, err := r.Backups(ctx)
	var ids []string
	for _, m := range all {
		ids = append(ids, m.ID)
		err = errors.Join(err, readAll(ctx, r, m))
	}
	for name := range must(s.store.List(ctx, locksDir)) {
		if s.fault == inDoubt {
			return fmt.Errorf("%s is left, although the store has done every operation", name)
		}
		os.Chtimes(s.store.path(name), time.Time{}, time.Now().Add(-lockLife-time.Minute))
	}
	if err != nil {
		return err
	}
	m, err := r.Create(ctx, source) // two views that were left open would refuse it
	if err != nil {
		return err
	}
	if _, err := r.Prune(ctx, ids); err != nil {
		return err
	}
	files := must(s.store.List(ctx, "."))
	for _, p := range append(m.pieces(), Piece{File: settingsFile}, Piece{File: manifestFile(m.ID)}, Piece{File: receiptOf(manifestFile(m.ID))}) {
		delete(files, p.File)
	}
	delete(files, settingsFile+".1.part") // at most once, when the format rises; a prune does not list the top
	if len(files) > 0 {
		return fmt.Errorf("a prune has left %v", files)
	}
	return readAll(ctx, r, m)
}

// readAll reads each piece of a backup and its archive.
func readAll(ctx context.Context, r *Repository, m *Manifest) error {
	until, err := r.ArchivedUntil(ctx, m)
	if err != nil {
		return err
	}
	p, err := r.PointOf(ctx, m, until)
	if err != nil {
		return err
	}
	for _, piece := range p.pieces() {
		if _, err := r.getPiece(ctx, piece); err != nil {
			return err
		}
	}
	return nil
}

func TestCreateAtEachStep(t *testing.T) {
	eachStep(t, func(t *testing.T, r *Repository, source Source) {
		must(r.Create(t.Context(), source))
	}, func(t *testing.T, s *step, source Source, _ *admin.Conn) bool {
		if m, err := s.Create(t.Context(), source); err == nil {
			must(s.sound.Find(t.Context(), m.ID))
		} else if !errors.Is(err, syscall.EIO) {
			t.Errorf("the error does not have its cause: %v", err)
		}
		return s.struck()
	})
}

func TestPruneAtEachStep(t *testing.T) {
	eachStep(t, func(t *testing.T, r *Repository, source Source) {
		var base *run
		m := must(r.create(t.Context(), source, func(b *run) { base = b }))
		if err := base.addSegment(t.Context(), overview{Map: new(placement.Map)}, 1, m.Time.UnixMilli()+1, false); err != nil {
			t.Fatal(err)
		}
		must(r.Create(t.Context(), source))
	}, func(t *testing.T, s *step, _ Source, _ *admin.Conn) bool {
		all := must(s.sound.Backups(t.Context()))
		if _, err := s.Prune(t.Context(), []string{all[0].ID}); err != nil && !errors.Is(err, syscall.EIO) {
			t.Errorf("the error does not have its cause: %v", err)
		}
		must(s.sound.Find(t.Context(), all[1].ID))
		return s.struck()
	})
}

// The steps of an archive are those of its first backup and three segments. It outlives a fault after that backup, and has no gap.
func TestArchiveAtEachStep(t *testing.T) {
	eachStep(t, func(*testing.T, *Repository, Source) {}, func(t *testing.T, s *step, source Source, c *admin.Conn) bool {
		a := startArchive(t, s.Repository, source)
		eventually(t, "the fault strikes", func() bool {
			add(c, "b") // so that the segment that fails has entries to lose
			return s.struck()
		})
		more := s.manifests.Load() == 0 || s.segments.Load() < 3
		if s.fault == killed {
			a.stop()
			return more
		}
		entries, at := must(c.Do("XLEN", "b")).Int+1, add(c, "b")
		eventually(t, "the archive goes on or ends", func() bool {
			p, err := s.sound.Find(t.Context(), "latest")
			if err == nil && !p.Time.Before(at) {
				at = p.Time
				return true
			}
			return a.done.Load()
		})
		if a.done.Load() {
			if err := a.stop(); !errors.Is(err, syscall.EIO) || a.log.has("goes on from a new backup") {
				t.Errorf("the archive has ended with %v:\n%s", err, a.log.text)
			}
			return true
		}
		a.stop()
		if got, err := entriesAt(t, s.sound, at); got != entries || err != nil || a.log.has("gap") {
			t.Errorf("%d of %d entries, %v:\n%s", got, entries, err, a.log.text)
		}
		return more
	})
}

// fullStore has no room for a byte.
type fullStore struct{ Store }

func (f fullStore) Put(ctx context.Context, name string, content []byte) error {
	if len(content) > 0 {
		return syscall.ENOSPC
	}
	return f.Store.Put(ctx, name, content)
}

// A prune makes room in a repository that is full.
func TestPruneWhenFull(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	source, _ := startNode(t)
	m := must(must(Init(ctx, store, nil)).Create(ctx, source))
	if n, err := must(Open(ctx, fullStore{store})).Prune(ctx, []string{m.ID}); n == 0 || err != nil {
		t.Errorf("%d files were deleted: %v", n, err)
	}
}

// A directory takes no file while its file system is not mounted, and none for a backup that has lost its lock.
func TestDirectoryRefuses(t *testing.T) {
	store := directory(t.TempDir())
	if err := store.Put(t.Context(), segmentFile("id", 1), nil); err == nil || len(filesIn(string(store))) > 0 {
		t.Errorf("an empty mount point has got %v: %v", filesIn(string(store)), err)
	}
	must(Init(t.Context(), store, nil))
	lost, lose := context.WithCancel(t.Context())
	lose()
	if store.Put(lost, manifestFile("id"), nil) == nil {
		t.Error("a manifest was written after the end of its context")
	}
}

// A backup does not read ahead of a slow store, so that it holds only a few spans in memory.
func TestSlowStore(t *testing.T) {
	t.Parallel()
	const mostAhead = (spanWriters + 3) * spanBytes * 5 / 4 // also the span that waits for a writer, and the two that are described
	source, c := startNode(t)
	for range 2 * mostAhead / (1 << 20) {
		must(c.Do("XADD", "b", "*", "f", strings.Repeat(rand.Text(), 40_000))) // a piece of its own
	}
	var read, written atomic.Int64
	r := must(Init(t.Context(), hooked{directory(t.TempDir()), func(op, name string, do func() error) error {
		if op == "put" && strings.HasPrefix(name, layersDir) {
			time.Sleep(300 * time.Millisecond)
			defer written.Add(spanBytes * 5 / 4 / 2) // a span without names has two files of its own
		}
		return do()
	}}, nil))
	r.Progress = func(done, _ int64) {
		if read.Store(done); done-written.Load() > mostAhead {
			t.Errorf("%d bytes wait for the store", done-written.Load())
		}
	}
	must(r.Create(t.Context(), source))
	if read.Load() < mostAhead*3/2 {
		t.Errorf("only %d bytes", read.Load())
	}
}

// hangingStore takes one file, and lists none. Later writes hang until their context ends.
type hangingStore struct {
	Store
	puts atomic.Int64
}

func (h *hangingStore) List(context.Context, string) (map[string]objstore.File, error) {
	return nil, nil
}

func (h *hangingStore) Put(ctx context.Context, name string, _ []byte) error {
	if h.puts.Add(1) == 1 {
		return nil
	}
	return h.Delete(ctx, name)
}

func (h *hangingStore) Delete(ctx context.Context, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// Work on a store that hangs ends before its lock is void, and says why.
func TestHangingStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := &Repository{store: &hangingStore{}}, time.Now()
		err := r.locked(t.Context(), lockBackup, lockPrune, func(ctx context.Context) error { return r.store.Put(ctx, "piece", nil) })
		if took := time.Since(began); !errors.Is(err, errLockLost) || took >= lockLife {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// Views are renewed while the store takes any file, and not for long after the last one.
func TestViewsOfSilentStore(t *testing.T) {
	store := directory(t.TempDir())
	must(Init(t.Context(), store, nil))
	synctest.Test(t, func(t *testing.T) {
		var renewed time.Time
		b := (&Repository{store: store}).newRun(Source{Nodes: []Dialer{func(context.Context) (*admin.Conn, error) {
			renewed = time.Now()
			return nil, errors.New("no node")
		}}})
		stop := every(t.Context(), keepEvery, b.keepViews)
		time.Sleep(time.Minute)
		if err := b.store.Put(t.Context(), "piece", nil); err != nil {
			t.Error(err)
		}
		took := time.Now()
		time.Sleep(time.Hour)
		stop()
		if after := renewed.Sub(took); after < 15*time.Second || after > 25*time.Second {
			t.Errorf("the last renewal is %v after the last file", after)
		}
	})
}
