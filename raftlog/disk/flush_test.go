package disk

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestFlusherShares asks for flushes while one is under way. All get the next one, because this one may lack their writes.
func TestFlusherShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flushes := 0
		f := &Flusher{flush: func() error { flushes++; time.Sleep(time.Second); return nil }}
		began := time.Now()
		f.Start()
		synctest.Wait()
		for range 5 {
			f.Start()
		}
		if err := f.Flush(); err != nil || flushes != 2 || time.Since(began) != 2*time.Second {
			t.Errorf("%d flushes in %v: %v", flushes, time.Since(began), err)
		}
		if err := errors.Join(f.Close(), f.Flush()); !errors.Is(err, pebble.ErrClosed) || flushes != 3 {
			t.Errorf("%d flushes: %v", flushes, err)
		}
	})
}

// TestFlusherBounds shows when flushes are forced.
func TestFlusherBounds(t *testing.T) {
	const half = maxUnflushedWork / 2
	for name, c := range map[string]struct {
		do   func(f *Flusher)
		want []time.Duration
	}{
		"no write":              {func(*Flusher) {}, nil},
		"a write":               {func(f *Flusher) { f.Worked(1) }, []time.Duration{maxFlushPause}},
		"much work":             {func(f *Flusher) { f.Worked(half); f.Worked(half) }, []time.Duration{0}},
		"many ranges":           {func(f *Flusher) { f.DeletedRanges(maxUnflushedRanges - 1); f.DeletedRanges(1) }, []time.Duration{0}},
		"flushed ranges":        {func(f *Flusher) { f.DeletedRanges(maxUnflushedRanges - 1); f.began(); f.DeletedRanges(1) }, nil},
		"Pebble flushes":        {func(f *Flusher) { f.Worked(half); time.Sleep(5 * time.Nanosecond); f.began(); f.Worked(half) }, []time.Duration{5 + maxFlushPause}},
		"Within is not delayed": {func(f *Flusher) { f.Worked(1); f.Within(9); time.Sleep(5 * time.Nanosecond); f.began(); f.Within(9) }, []time.Duration{9}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []time.Duration
			began := time.Now()
			f := &Flusher{flush: func() error { got = append(got, time.Since(began)); return nil }}
			c.do(f)
			time.Sleep(time.Hour)
			synctest.Wait()
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: flushes after %v, want %v", name, got, c.want)
			}
		})
	}
}

// TestNoWAL opens one database with and without a WAL in turn, after crashes and after Close. Each keeps
// what the one before has made durable, an old WAL never comes back, and the empty ones do not pile up.
func TestNoWAL(t *testing.T) {
	fs := vfs.NewCrashableMem()
	key, want := []byte("k"), ""
	for i, step := range []string{"sync", "flush", "lose", "lose", "close", "lose", "sync", "lose", "flush", "sync", "close", "lose"} {
		db := mustOpen(t, Options{FS: fs, NoWAL: step != "sync"})
		if got, closer, err := db.Get(key); string(got) != want {
			t.Fatalf("before step %d: %q, want %q: %v", i, got, want, err)
		} else if err == nil {
			closer.Close()
		}
		value := fmt.Sprint(i)
		err := db.Set(key, []byte(value), &pebble.WriteOptions{Sync: step == "sync"})
		if step == "flush" {
			err = errors.Join(err, db.Flusher.Flush())
		}
		if step != "close" {
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
		}
		if err := errors.Join(err, db.Close()); err != nil {
			t.Fatal(err)
		}
		if step != "lose" {
			want = value
		}
	}
	for range 5 {
		if err := mustOpen(t, Options{FS: fs, NoWAL: true}).Close(); err != nil {
			t.Fatal(err)
		}
	}
	names, err := fs.List("db")
	if logs := slices.DeleteFunc(names, func(name string) bool { return !isWAL(name) }); err != nil || len(logs) > 2 {
		t.Errorf("WALs: %v, %v", logs, err)
	}
}

// TestStopRetrying ends a process that waits for a flush on a full disk.
func TestStopRetrying(t *testing.T) {
	var full atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpCreate {
			return syscall.ENOSPC
		}
		return nil
	}))
	retried, fatal := make(chan struct{}, 1), make(chan Class, 1)
	db := mustOpen(t, Options{
		FS: fs, NoWAL: true, Fatal: func(c Class, _ error) { fatal <- c; select {} },
		Events: Events{BackgroundError: func(error) {
			select {
			case retried <- struct{}{}:
			default:
			}
		}},
	})
	if err := db.Set([]byte("k"), nil, pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	full.Store(true)
	db.Flusher.Start()
	<-retried
	db.StopRetrying()
	if c := <-fatal; c != Full {
		t.Errorf("the process ends with %v", c)
	}
}
