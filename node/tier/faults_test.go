//go:build unix

package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"millrace/internal/objstore"
)

// A proxy that has lost its route to S3 answers with a page of its own. Whichever request gets the page, it must not
// pass for a missing object, an empty list, or a write or deletion that was done.
func TestPageOfProxy(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNotFound} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			ctx, s3, s := t.Context(), startS3(t), newSegment("c/one", 1, 1000)
			var untilPage atomic.Int64
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if untilPage.Add(-1) != 0 {
					s3.ServeHTTP(w, r)
					return
				}
				w.Header().Set("Last-Modified", "Mon, 01 Jan 2024 00:00:00 GMT")
				w.WriteHeader(status)
				io.WriteString(w, "<html><body>Back soon</body></html>")
			}))
			defer proxy.Close()
			b := openMarked(t, strings.Replace(s3.URL(), "http://"+s3.Addr(), proxy.URL, 1), "")
			must(0, b.PutHold(ctx, Hold{Name: "h"}))
			for name, operation := range map[string]func() (right bool, err error){
				"holds": func() (bool, error) {
					holds, err := b.Holds(ctx)
					return len(holds) == 1, err
				},
				"put": func() (bool, error) {
					s3.Remove("c/one")
					err := s.put(ctx, b)
					return s3.Read("c/one") != nil, err
				},
				"get": func() (bool, error) {
					stored, err := b.Get(ctx, s.refs[0])
					return bytes.Equal(stored, s.content), err
				},
				"delete": func() (bool, error) {
					err := b.Delete(ctx, "c/one")
					return s3.Read("c/one") == nil, err
				},
			} {
				for request, met := int64(1), true; met; request++ {
					s3.Write("c/one", s.content)
					untilPage.Store(request)
					if right, err := operation(); !right || err != nil {
						t.Errorf("%s with the page for request %d: right %v, error %v", name, request, right, err)
					}
					met = untilPage.Load() <= 0
				}
			}
		})
	}
}

// listHook is a store that calls after when a list is complete.
type listHook struct {
	store
	after func()
}

func (l listHook) List(ctx context.Context, dir string) (map[string]objstore.File, error) {
	defer l.after()
	return l.store.List(ctx, dir)
}

// A restore writes its hold, and then the operator releases that of the repository. A reader in between must see one of them.
func TestHoldIsHandedOver(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	tool, node := openMarked(t, dir, ""), openMarked(t, dir, "")
	must(0, tool.PutHold(ctx, Hold{Name: "backup"}))
	node.store = listHook{node.store, func() {
		must(0, tool.PutHold(ctx, Hold{Name: "restore"}))
		must(0, tool.store.Purge(ctx, "holds/backup"))
	}}
	if holds, err := node.Holds(ctx); err != nil || len(holds) != 1 {
		t.Errorf("%v, %v", holds, err)
	}
	must(0, os.Symlink("nowhere", filepath.Join(dir, holdsDir, "listed")))
	if holds, err := node.Holds(ctx); !strings.Contains(fmt.Sprint(err), "hold listed") || len(holds) != 1 {
		t.Errorf("with a hold that is listed and cannot be read: %v, %v", holds, err)
	}
}

// A pipe in the place of the marker blocks each open, like a mount whose server is away.
func TestMountHangs(t *testing.T) {
	dir := t.TempDir()
	b, s := openMarked(t, dir, ""), newSegment("c/one", 1, 10)
	marker := filepath.Join(dir, markersDir, *b.marker.Load())
	must(0, errors.Join(os.Rename(marker, marker+".away"), syscall.Mkfifo(marker, 0o600)))
	for name, operation := range map[string]func(context.Context) error{
		"check":  b.Check,
		"put":    func(ctx context.Context) error { return s.put(ctx, b) },
		"delete": func(ctx context.Context) error { return b.Delete(ctx, "c/one") },
		"get":    func(ctx context.Context) error { _, err := b.Get(ctx, s.refs[0]); return err },
		"holds":  func(ctx context.Context) error { _, err := b.Holds(ctx); return err },
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		done := make(chan error, 1)
		go func() { done <- operation(ctx) }()
		select {
		case err := <-done:
			if !errors.Is(err, context.DeadlineExceeded) || isLost(err) {
				t.Errorf("%s: %v", name, err)
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("%s outlasts its context", name)
		}
		cancel()
	}
	writer := must(os.OpenFile(marker, os.O_RDWR, 0)) // ends the calls that hang
	defer writer.Close()
	must(0, os.Rename(marker+".away", marker))
	must(0, b.Check(t.Context()))
}
