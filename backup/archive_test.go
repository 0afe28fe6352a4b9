package backup

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"millrace/admin"
)

// flaky is a store that refuses the fifth, the tenth and the fifteenth file of the archive.
type flaky struct {
	Store
	puts atomic.Int64
}

func (f *flaky) Put(ctx context.Context, name string, content []byte) error {
	if strings.HasPrefix(name, logsDir) && slices.Contains([]int64{5, 10, 15}, f.puts.Add(1)) {
		return syscall.EIO
	}
	return f.Store.Put(ctx, name, content)
}

// An archive whose store fails now and then has no gap, and needs no second backup.
func TestArchiveTriesAgain(t *testing.T) {
	t.Parallel()
	store := &flaky{Store: directory(t.TempDir())}
	r := must(Init(t.Context(), store, nil))
	source, c := startNode(t)
	ctx, stop := context.WithCancel(t.Context())
	var archiving sync.WaitGroup
	archiving.Go(func() {
		if err := r.Archive(ctx, source, Archive{Every: 20 * time.Millisecond, BackupEvery: time.Hour, Log: slog.New(slog.DiscardHandler)}); err != nil {
			t.Error(err)
		}
	})
	for began := time.Now(); store.puts.Load() < 30 || len(must(r.Backups(ctx))) == 0; {
		if time.Since(began) > time.Minute {
			t.Errorf("only %d files were written", store.puts.Load())
			break
		}
		must(c.Do("XADD", "s", "*", "f", "v"))
	}
	stop()
	archiving.Wait()
	backups, p := must(r.Backups(t.Context())), must(r.Find(t.Context(), "latest"))
	if err := r.VerifyDeep(t.Context(), p); err != nil || len(backups) != 1 || !p.Time.After(backups[0].Time) {
		t.Errorf("%d backups, the latest moment is %v: %v", len(backups), p.Time, err)
	}
}

// The views of tools that were killed are closed after 30 s. Until then they keep a third backup out.
func TestViewsExpire(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 30 s")
	}
	t.Parallel()
	_, c := startNode(t)
	open := func(token int) error {
		_, err := c.Do("MILLRACE", "BACKUP", "OPEN", fmt.Sprint(token), "1")
		return err
	}
	began := time.Now()
	if a, b, third := open(1), open(2), open(3); a != nil || b != nil || !admin.Refused(third, "OVERLOADED") {
		t.Fatal(a, b, third)
	}
	for open(3) != nil && time.Since(began) < time.Minute {
		time.Sleep(time.Second)
	}
	if took := time.Since(began); took < 30*time.Second || took >= time.Minute {
		t.Errorf("the views were open for %v", took)
	}
}
