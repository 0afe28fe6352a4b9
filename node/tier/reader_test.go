package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/objstore/s3test"
)

func newReader(t *testing.T, b *Bucket, config ReaderConfig) *Reader {
	r := must(NewReader(b, config))
	t.Cleanup(r.Close)
	return r
}

// A scan in either direction fetches each block once, and several with each request, also without a disk cache.
func TestScan(t *testing.T) {
	s3, s := startS3(t), newSegment("c/one", 48, cold.BlockBytes)
	b := openMarked(t, s3.URL(), "")
	must(0, s.put(t.Context(), b))
	backwards := slices.Clone(s.refs)
	slices.Reverse(backwards)
	for dir, refs := range map[string][]cold.Ref{t.TempDir(): s.refs, "": backwards} {
		r, before := newReader(t, b, ReaderConfig{Dir: dir, CacheBytes: 64 << 20}), s3.Counts()
		for range 2 {
			for i, ref := range refs {
				r.Prefetch(refs[i+1 : min(i+33, len(refs))])
				if !bytes.HasSuffix(s.stored(int(ref.First.MS-1)), must(r.Fetch(t.Context(), ref)).Values[0]) {
					t.Fatalf("block %d differs", i)
				}
			}
		}
		after := s3.Counts()
		if gets, out := after.Gets-before.Gets, after.BytesOut-before.BytesOut; gets > 14 || out != int64(len(s.content)) {
			t.Errorf("%d requests with %d of %d bytes", gets, out, len(s.content))
		}
		if stats := r.Stats(); stats.Fetched != 48 || stats.Hits+stats.Misses != 96 || (stats.CacheBytes > 0) != (dir != "") {
			t.Errorf("%+v", stats)
		}
	}
}

// gated is a store whose reads wait until open is closed.
type gated struct {
	store
	open chan struct{}
}

func (g gated) GetRange(ctx context.Context, name string, offset, n int64) ([]byte, int64, error) {
	select {
	case <-g.open:
		return g.store.GetRange(ctx, name, offset, n)
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

// Equal fetches share a request, which outlives the caller that began it. Requests are bounded in number and time.
func TestStalledRequests(t *testing.T) {
	b, s := openMarked(t, t.TempDir(), ""), newSegment("c/one", 40, 100)
	must(0, s.put(t.Context(), b))
	synctest.Test(t, func(t *testing.T) {
		gate := gated{b.store, make(chan struct{})}
		b.store = gate
		r, began := newReader(t, b, ReaderConfig{}), time.Now()
		if _, err := r.Fetch(t.Context(), s.refs[0]); err == nil || isLost(err) || time.Since(began) != requestTimeout {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		synctest.Wait()
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := r.Fetch(impatient, s.refs[0]); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		for i := 2; i < len(s.refs); i += 2 {
			r.Prefetch(s.refs[i : i+1])
		}
		if len(r.slots) != maxAheadRequests {
			t.Errorf("%d requests read ahead", len(r.slots))
		}
		var callers sync.WaitGroup
		for _, ref := range slices.Repeat(s.refs, 3) {
			callers.Go(func() { must(r.Fetch(t.Context(), ref)) })
		}
		synctest.Wait()
		if len(r.flights) != maxRequests {
			t.Errorf("%d requests", len(r.flights))
		}
		close(gate.open)
		callers.Wait()
		if gets := b.Stats().Gets; gets != 40 || r.Stats().Failures != 1 {
			t.Errorf("%d requests for 40 blocks, %+v", gets, r.Stats())
		}
	})
}

func TestOutage(t *testing.T) {
	t.Parallel()
	s3, s := startS3(t), newSegment("c/one", 3, 100)
	b := openMarked(t, s3.URL(), "")
	must(0, s.put(t.Context(), b))
	r := newReader(t, b, ReaderConfig{})
	for i, faults := range []s3test.Faults{{Down: true}, {Stall: true}} {
		s3.SetFaults(faults)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if _, err := r.Fetch(ctx, s.refs[i]); err == nil || isLost(err) {
			t.Errorf("%+v: %v", faults, err)
		}
		cancel()
		s3.SetFaults(s3test.Faults{})
		must(r.Fetch(t.Context(), s.refs[i]))
	}
	r.Close()
	if _, err := r.Fetch(t.Context(), s.refs[2]); !errors.Is(err, errClosed) {
		t.Error(err)
	}
}

func TestLostObjects(t *testing.T) {
	b := openMarked(t, t.TempDir(), "")
	synctest.Test(t, func(t *testing.T) {
		ctx, r := t.Context(), newReader(t, b, ReaderConfig{})
		for i := range maxLost + 1 {
			if _, err := r.Fetch(ctx, newSegment(fmt.Sprint("c/", i), 1, 10).refs[0]); !isLost(err) {
				t.Fatal(err)
			}
		}
		repaired := newSegment("c/0", 1, 10)
		must(0, repaired.put(ctx, b))
		must(r.Fetch(ctx, repaired.refs[0]))
		if lost := r.Lost(); len(lost) != maxLost-1 || lost[0].Ref.Object != "c/1" || r.Stats().Lost != maxLost+1 {
			t.Errorf("%d objects, %+v", len(lost), r.Stats())
		}
		time.Sleep(lostFor + time.Second)
		if len(r.Lost()) > 0 {
			t.Error("old failures are named")
		}
	})
}

func TestDiskCache(t *testing.T) {
	dir, s := t.TempDir(), newSegment("c/one", 4, 100)
	files := func() []string { return must(filepath.Glob(dir + "/*")) }
	c := newDiskCache(dir, 3*minFileBytes)
	for _, i := range []int{0, 1, 2, 0, 3} {
		if c.get(s.refs[i], nil) == nil && !c.put(s.refs[i], s.stored(i)) {
			t.Errorf("block %d was refused", i)
		}
	}
	if c.get(s.refs[1], nil) != nil || c.get(s.refs[0], nil) == nil || len(files()) != 3 {
		t.Errorf("the cache has %v", files())
	}
	must(0, os.WriteFile(files()[0], s.stored(2), 0o600))
	if c.get(s.refs[0], nil) != nil || len(files()) != 2 || c.files.size() != 2*minFileBytes {
		t.Error("a damaged file is kept")
	}
	must(0, os.WriteFile(dir+"/foreign", nil, 0o600))
	newReader(t, nil, ReaderConfig{Dir: dir}).running.Wait()
	if len(files()) != 1 {
		t.Errorf("a start has left %v", files())
	}
}

func TestFailingDiskCache(t *testing.T) {
	b, s, dir := openMarked(t, t.TempDir(), ""), newSegment("c/one", 1, 100), filepath.Join(t.TempDir(), "cache")
	must(0, s.put(t.Context(), b))
	r := newReader(t, b, ReaderConfig{Dir: dir, CacheBytes: 1 << 30})
	must(0, os.Remove(dir))
	for range 2 {
		if !bytes.Equal(must(r.Stored(t.Context(), s.refs[0])), s.content) || b.Stats().Gets != 1 {
			t.Errorf("%+v", b.Stats())
		}
	}
}
