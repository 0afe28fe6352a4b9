package backup

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/node"
	"millrace/shard"
	"millrace/state"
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

// archiving is an archive that runs beside a test.
type archiving struct {
	*Repository
	t    *testing.T
	stop func() error // returns the result of Archive
	done atomic.Bool  // Archive has returned
	log  lockedBuffer
}

type lockedBuffer struct {
	mu   sync.Mutex
	text []byte // guarded by mu
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (b *lockedBuffer) has(text string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Contains(string(b.text), text)
}

// startArchive writes a segment every 10 ms, until stop is called or the test ends.
func startArchive(t *testing.T, r *Repository, source Source) *archiving {
	a, result := &archiving{Repository: r, t: t}, make(chan error)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		err := r.Archive(ctx, source, Archive{Every: 10 * time.Millisecond, BackupEvery: time.Hour, Log: slog.New(slog.NewTextHandler(&a.log, nil))})
		a.done.Store(true)
		result <- err
	}()
	a.stop = sync.OnceValue(func() error { cancel(); return <-result })
	t.Cleanup(func() { a.stop() })
	return a
}

// reach waits until the archive has a moment.
func (a *archiving) reach(at time.Time) {
	a.t.Helper()
	eventually(a.t, "the archive reaches "+at.String(), func() bool {
		p, err := a.Find(a.t.Context(), "latest")
		return err == nil && !p.Time.Before(at)
	})
}

// add adds an entry to a stream, and returns the time of its record. The next record has a later one.
func add(c *admin.Conn, key string) time.Time {
	ms, _, _ := strings.Cut(string(must(c.Do("XADD", key, "*", "f", "v")).Str), "-")
	at := time.UnixMilli(must(strconv.ParseInt(ms, 10, 64)))
	time.Sleep(time.Until(at.Add(time.Millisecond)))
	return at
}

// entriesAt restores a moment, and returns the length of the stream "b" in it.
func entriesAt(t *testing.T, r *Repository, at time.Time) (n int64, err error) {
	p, err := r.Find(t.Context(), at.Format(time.RFC3339Nano))
	if err != nil {
		return 0, err
	}
	err = r.Visit(t.Context(), p, func(view kv.Reader, first, last uint16) error {
		if first > 0 {
			return nil
		}
		replies, _, err := state.New(first, last).Read(view, at.UnixMilli(), [][][]byte{{[]byte("XLEN"), []byte("b")}})
		if err == nil {
			n = replies[0].Int
		}
		return err
	})
	return n, err
}

// An archive has no gap after its cluster was away. Meanwhile it turns to its second address, where
// a node answers that has not joined yet.
func TestClusterAway(t *testing.T) {
	t.Parallel()
	n, empty := newTestNode(t), newTestNode(t)
	empty.config.BootstrapExpect = 3
	empty.launch()
	c := n.start()
	var turns atomic.Int64
	a := startArchive(t, must(Init(t.Context(), directory(t.TempDir()), nil)), Source{Nodes: []Dialer{n.dial, func(ctx context.Context) (*admin.Conn, error) {
		turns.Add(1)
		return empty.dial(ctx)
	}}})
	a.reach(time.Now())
	add(c, "b")
	n.stop()
	away := time.Now()
	eventually(t, "the archive asks the other node", func() bool { return turns.Load() >= 3 })
	back := add(n.start(), "b")
	a.reach(back)
	a.stop()
	for at, want := range map[time.Time]int64{away: 1, back: 2} {
		if got, err := entriesAt(t, a.Repository, at); got != want || err != nil {
			t.Errorf("%d entries, want %d: %v", got, want, err)
		}
	}
	if all := must(a.Backups(t.Context())); len(all) != 1 || a.log.has("gap") {
		t.Errorf("%d backups:\n%s", len(all), a.log.text)
	}
	for _, words := range [][]string{{"MILLRACE", "BACKUP", "OPEN", "token", "1"}, {"MILLRACE", "BACKUP", "LOG", "1", "0", "0"}} {
		if _, err := must(empty.dial(t.Context())).Do(words...); !admin.Passing(err) { // the archive may turn to it within a segment
			t.Errorf("%v: %v", words, err)
		}
	}
}

// While the store hangs, a log is truncated. The archive reports the gap and goes on from a new
// backup. Moments before and after the gap are restored, and one inside it is refused.
func TestGap(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	n.config.LogRecords = node.MinLogRecords
	c := n.start()
	var hang, hung atomic.Bool
	goOn := make(chan struct{})
	store := hooked{directory(t.TempDir()), func(op, name string, do func() error) error {
		hasRecords := strings.HasPrefix(name, logsDir) && strings.Count(name, "/") == 3
		if op == "put" && hasRecords && hang.Load() {
			hung.Store(true)
			select {
			case <-goOn:
			case <-t.Context().Done():
			}
		}
		return do()
	}}
	a := startArchive(t, must(Init(t.Context(), store, nil)), Source{Nodes: []Dialer{n.dial}})
	a.reach(time.Now())
	before := add(c, "b")
	a.reach(before)
	hang.Store(true)
	eventually(t, "the store hangs", hung.Load)
	inside, entries := add(c, "b"), int64(2)
	unread := fmt.Sprint(must(c.Do("MILLRACE", "BACKUP", "OPEN", "token", "1")).Elems[1].Int)
	eventually(t, "the log is truncated", func() bool {
		n.stop() // otherwise the node keeps the records for 30 s, for the archive and for the look below
		c = n.start()
		for range 3 * node.MinLogRecords {
			add(c, "b")
			entries++
		}
		_, err := c.Do("MILLRACE", "BACKUP", "LOG", "1", unread, "0")
		return strings.Contains(fmt.Sprint(err), shard.ErrGap.Error())
	})
	close(goOn)
	after := time.Now()
	a.reach(after)
	after = must(a.Find(t.Context(), "latest")).Time
	a.stop()
	if !a.log.has("the archive has a gap") || !a.log.has(shard.ErrGap.Error()) {
		t.Errorf("the log does not report the gap:\n%s", a.log.text)
	}
	for at, want := range map[time.Time]int64{before: 1, after: entries} {
		if got, err := entriesAt(t, a.Repository, at); got != want || err != nil {
			t.Errorf("%d entries, want %d: %v", got, want, err)
		}
	}
	if got, err := entriesAt(t, a.Repository, inside); !strings.Contains(fmt.Sprint(err), "no backup or archive has") {
		t.Errorf("a moment in the gap has %d entries: %v", got, err)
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
