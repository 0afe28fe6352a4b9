package writeback

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
)

// fataler is the part of testing.T and rapid.T that the helpers need.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

func must(t fataler, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatalf("%v", err)
	}
}

type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}

func openDB(t fataler, readOnly bool) *pebble.DB {
	fs := vfs.NewMem()
	db, err := pebble.Open("", &pebble.Options{FS: fs, DisableWAL: true, Logger: quiet{pebble.DefaultLogger}})
	must(t, err)
	if readOnly {
		must(t, db.Close())
		db, err = pebble.Open("", &pebble.Options{FS: fs, ReadOnly: true, Logger: quiet{pebble.DefaultLogger}})
		must(t, err)
	}
	return db
}

const maxBytes = 1 << 20

// newCache returns a cache for which the keys that begin with ! are urgent.
func newCache(db *pebble.DB, delay time.Duration, written func(time.Duration)) *Cache {
	return New(Config{DB: db, MaxBytes: func() int { return maxBytes }, Delay: delay, Urgent: func(key, _ []byte) bool { return key[0] == '!' }, Written: func(_, _ int, work time.Duration) { written(work) }, Waiting: func() {}})
}

func dump(t fataler, db *pebble.DB) string {
	it, err := db.NewIter(nil)
	must(t, err)
	var out strings.Builder
	for ok := it.First(); ok; ok = it.Next() {
		fmt.Fprintf(&out, "%s=%.8s(%d) ", it.Key(), it.Value(), len(it.Value()))
	}
	must(t, it.Close())
	return out.String()
}

// twins runs the same steps on a batch of a Cache and on a plain batch of another database.
type twins struct {
	db, plainDB *pebble.DB
	cache       *Cache
	batch       *Batch
	plain       pebblekv.Batch
	marks       []kv.Mark
	iters       [][2]kv.Iterator
	states      []string // of plainDB after each commit, from the one that db was last seen with
	views       []*View
	serial      int
}

const (
	valueA = "\x00\x01\xff\xfd\x00\x00\x00\x00\x00\x00\x00\xff"
	valueB = "\x00\x01\xff\xfd\x00\x00\x00\x00\x00\x00\x01\x00"
)

var (
	// prefixes are of two neighbouring values, of system keys, and none.
	prefixes = rapid.SampledFrom([]string{valueA, valueA, valueA, valueB, "\x00\x01\xff\xff", ""})
	rests    = rapid.StringMatching(`([a-d]\x00?[a-b]?|m[0-4][0-9])`)
	keys     = rapid.Custom(func(t *rapid.T) []byte { return []byte(prefixes.Draw(t, "prefix") + rests.Draw(t, "rest")) })
	// rarely keeps most batches small.
	rarely = rapid.Map(rapid.IntRange(0, 7), func(n int) bool { return n == 5 })
)

func bounds(t *rapid.T) (lo, hi []byte) {
	p := prefixes.Draw(t, "prefix")
	switch lo, hi = []byte(p+rests.Draw(t, "lo")), []byte(p+rests.Draw(t, "hi")); rapid.IntRange(0, 5).Draw(t, "reach") {
	case 1, 2:
		if len(p) == prefixLen {
			return []byte(p), prefix([]byte(p)).end()
		}
	case 3:
		hi = keys.Draw(t, "far")
	}
	if bytes.Compare(lo, hi) > 0 {
		lo, hi = hi, lo
	}
	return lo, append(hi, 0)
}

func (w *twins) begin(t *rapid.T) {
	var err error
	w.batch, err = w.cache.Begin(!rarely.Draw(t, "large"))
	must(t, err)
	w.plain, w.marks = pebblekv.NewBatch(w.plainDB.NewIndexedBatch()), nil
}

func (w *twins) closeIters(t *rapid.T) {
	for _, pair := range w.iters {
		must(t, pair[0].Close(), pair[1].Close())
	}
	w.iters = nil
}

func (w *twins) end(t *rapid.T, commit bool) {
	w.closeIters(t)
	if commit {
		must(t, w.batch.Commit(0), w.plain.B.Commit(pebble.NoSync))
		w.states = append(w.states, dump(t, w.plainDB))
	}
	w.batch.Close()
	must(t, w.plain.B.Close())
}

func (w *twins) set(t *rapid.T) {
	w.serial++
	key, value := keys.Draw(t, "key"), fmt.Append(nil, w.serial)
	switch rapid.IntRange(0, 30).Draw(t, "size") {
	case 7:
		value = nil
	case 9:
		value = append(value, make([]byte, SmallBytes/2)...)
	}
	must(t, w.batch.Set(key, value), w.plain.Set(key, value))
	clear(key)
	clear(value)
}

// sweep writes or deletes a run of keys, which is long enough to leave a span behind.
func (w *twins) sweep(t *rapid.T) {
	p, from, deletes := prefixes.Draw(t, "prefix"), rapid.IntRange(0, 30).Draw(t, "from"), rapid.Bool().Draw(t, "deletes")
	for i := range rapid.IntRange(longWay, 50-from).Draw(t, "n") {
		if key := fmt.Appendf(nil, "%sm%02d", p, from+i); deletes {
			must(t, w.batch.Delete(key), w.plain.Delete(key))
		} else {
			must(t, w.batch.Set(key, key), w.plain.Set(key, key))
		}
	}
}

// note tells the batch of a key and of a value, if they are missing.
func (w *twins) note(t *rapid.T) {
	key := keys.Draw(t, "key")
	if _, found, err := w.plain.Get(key); err == nil && !found {
		w.batch.NoteNewKey(key)
	}
	if !isOfValue(key) {
		return
	}
	it, err := w.plain.Iter(key[:prefixLen], prefix(key).end())
	if must(t, err); !it.First() {
		w.batch.NoteNewValue(key[:prefixLen])
	}
	must(t, it.Close())
}

// scan compares all keys of a range in one direction, with an iterator that is closed at once.
func (w *twins) scan(t *rapid.T) { sameScan(t, w.batch, w.plain) }

func sameScan(t *rapid.T, got, want kv.Reader) {
	lo, hi := bounds(t)
	backward := rapid.Bool().Draw(t, "backward")
	var shown [2][]string
	for i, r := range []kv.Reader{got, want} {
		it, err := r.Iter(lo, hi)
		must(t, err)
		first, next := it.First, it.Next
		if backward {
			first, next = it.Last, it.Prev
		}
		for ok := first(); ok; ok = next() {
			shown[i] = append(shown[i], fmt.Sprintf("%q=%.20q", it.Key(), it.Value()))
		}
		must(t, it.Error(), it.Close())
	}
	if !slices.Equal(shown[0], shown[1]) {
		t.Fatalf("from %q to %q: %s, want %s", lo, hi, shown[0], shown[1])
	}
}

// view scans a new or an old view, with gaps and without, and may close it.
func (w *twins) view(t *rapid.T) {
	if len(w.views) == 0 || rapid.Bool().Draw(t, "new") {
		w.views = append(w.views, w.cache.View())
	}
	i := rapid.IntRange(0, len(w.views)-1).Draw(t, "view")
	v := w.views[i]
	for range 3 {
		sameScan(t, v, v.Reader)
	}
	if rapid.Bool().Draw(t, "close") {
		must(t, v.Close())
		w.views = slices.Delete(w.views, i, i+1)
	}
}

func (w *twins) get(t *rapid.T) {
	key := keys.Draw(t, "key")
	got, found, err := w.batch.Get(key)
	want, exists, err2 := w.plain.Get(key)
	must(t, err, err2)
	if found != exists || !bytes.Equal(got, want) || (got == nil) != (want == nil) {
		t.Fatalf("Get(%q) = %.8q, %v; want %.8q, %v", key, got, found, want, exists)
	}
	clear(got)
}

// move moves an iterator, which later writes must not have changed.
func (w *twins) move(t *rapid.T) {
	if len(w.iters) == 0 || rapid.Bool().Draw(t, "new") {
		lo, hi := bounds(t)
		got, err := w.batch.Iter(lo, hi)
		want, err2 := w.plain.Iter(lo, hi)
		must(t, err, err2)
		clear(lo)
		clear(hi)
		w.iters = append(w.iters, [2]kv.Iterator{got, want})
	}
	pair := rapid.SampledFrom(w.iters).Draw(t, "iterator")
	for _, name := range rapid.SliceOfN(rapid.SampledFrom([]string{"Next", "Prev", "First", "Last", "SeekGE", "SeekLT"}), 1, 12).Draw(t, "moves") {
		key := keys.Draw(t, "key")
		var shown [2]string
		for i, it := range pair {
			ok := map[string]func() bool{
				"First": it.First, "Last": it.Last, "Next": it.Next, "Prev": it.Prev,
				"SeekGE": func() bool { return it.SeekGE(key) }, "SeekLT": func() bool { return it.SeekLT(key) },
			}[name]()
			if shown[i] = fmt.Sprint(ok, it.Valid(), it.Error()); ok {
				shown[i] += fmt.Sprintf(" %q=%.8q", it.Key(), it.Value())
			}
		}
		if shown[0] != shown[1] {
			t.Fatalf("%s %q: %s, want %s", name, key, shown[0], shown[1])
		}
	}
}

func (w *twins) undo(t *rapid.T) {
	if len(w.marks) == 0 || !rarely.Draw(t, "undo") {
		return
	}
	w.closeIters(t)
	i := rapid.IntRange(0, len(w.marks)-1).Draw(t, "mark")
	must(t, w.batch.Undo(w.marks[i]), w.plain.Undo(w.marks[i]))
	w.marks = w.marks[:i+1]
}

// check fails unless Pebble has the state after some commit, and no older one than before.
func (w *twins) check(t *rapid.T) {
	got := dump(t, w.db)
	i := slices.Index(w.states, got)
	if i < 0 {
		t.Fatalf("Pebble has %q, which is none of %q", got, w.states)
	}
	w.states = w.states[i:]
	if got, want := w.batch.Mark(), w.plain.Mark(); got != want {
		t.Fatalf("the mark is %v, want %v", got, want)
	}
}

func (w *twins) writeBack(t *rapid.T) {
	must(t, w.cache.WriteBack())
	w.states = w.states[len(w.states)-1:]
}

func TestLikePlainBatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &twins{db: openDB(t, false), plainDB: openDB(t, false), states: []string{""}}
		w.cache = newCache(w.db, time.Hour, func(time.Duration) {})
		bury(t, w.db)
		w.begin(t)
		steps := map[string]func(*rapid.T){
			"": w.check, "set": w.set, "set again": w.set, "get": w.get, "move": w.move, "undo": w.undo,
			"sweep": w.sweep, "note": w.note, "scan": w.scan, "close": w.closeIters, "view": w.view,
			"mark":   func(*rapid.T) { w.marks = append(w.marks, w.batch.Mark()) },
			"commit": func(t *rapid.T) { w.end(t, !rarely.Draw(t, "drop")); w.begin(t) },
			"delete": func(t *rapid.T) {
				key := keys.Draw(t, "key")
				must(t, w.batch.Delete(key), w.plain.Delete(key))
			},
			"delete a range": func(t *rapid.T) {
				if lo, hi := bounds(t); rarely.Draw(t, "really") || isOneValue(lo, hi) && rapid.Bool().Draw(t, "of one value") {
					must(t, w.batch.DeleteRange(lo, hi), w.plain.DeleteRange(lo, hi))
				}
			},
			"write back": func(t *rapid.T) {
				if rapid.Bool().Draw(t, "really") {
					w.writeBack(t)
				}
			},
		}
		for range 5 {
			t.Repeat(steps)
		}
		w.writeBack(t)
		w.check(t)
		w.end(t, false)
		for _, v := range w.views {
			must(t, v.Close())
		}
		must(t, w.cache.Release(), w.db.Close(), w.plainDB.Close())
	})
}

// commit runs f on a small batch, and commits it with a millisecond of work.
func commit(t fataler, c *Cache, f func(b *Batch) error) {
	t.Helper()
	b, err := c.Begin(true)
	must(t, err)
	defer b.Close()
	must(t, f(b), b.Commit(time.Millisecond))
}

func set(key, value string) func(*Batch) error {
	return func(b *Batch) error { return b.Set([]byte(key), []byte(value)) }
}

func TestWritesThatReachPebble(t *testing.T) {
	lease := []byte("lease")
	get := func(b *Batch) error { _, _, err := b.Get(lease); return err }
	del := func(b *Batch) error { return b.Delete(lease) }
	var many, scattered, missing []func(*Batch) error
	const maxDirty = 1024
	for i := range maxDirty {
		many = append(many, set(fmt.Sprint(i), "v"), set("0", "v"))
	}
	for i := range maxDirty + bypassBatches + 1 {
		scattered = append(scattered, set(fmt.Sprint(i), "v"))
		missing = append(missing, get, set(fmt.Sprint(i), "v"))
	}
	for _, c := range []struct {
		name          string
		batches       []func(*Batch) error
		before, after pebble.SeqNum // writes in Pebble, before and after a write-back
	}{
		{"rewritten", []func(*Batch) error{set("k", "1"), set("k", "2"), set("k", "3")}, 0, 1},
		{"known to be new, and deleted", []func(*Batch) error{get, set("lease", "1"), del}, 0, 0},
		{"perhaps old, and deleted", []func(*Batch) error{set("lease", "1"), del}, 0, 1},
		{"a new value that is deleted", []func(*Batch) error{func(b *Batch) error { b.NoteNewValue([]byte(valueA)); return nil },
			set(valueA+"f", "1"), func(b *Batch) error { return b.Delete([]byte(valueA + "f")) }}, 0, 0},
		{"a range of a value", []func(*Batch) error{func(b *Batch) error { return b.DeleteRange([]byte(valueA), prefix([]byte(valueA)).end()) }}, 0, 1},
		{"a range with a cached key", []func(*Batch) error{set(valueA+"f", "1"), func(b *Batch) error { return b.DeleteRange([]byte(valueA), []byte(valueA+"g")) }}, 0, 1},
		{"urgent", []func(*Batch) error{set("k", "1"), set("!", "1"), set("k", "2")}, 2, 3},
		{"large", []func(*Batch) error{set("k", "1"), set("l", strings.Repeat("v", SmallBytes))}, 2, 2},
		{"many", many, maxDirty, maxDirty + 1},
		{"scattered", scattered, maxDirty + bypassBatches, maxDirty + bypassBatches + 1},
		{"scattered, between reads of a missing key", missing, maxDirty, maxDirty + bypassBatches + 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := openDB(t, false)
			seq := func() pebble.SeqNum {
				b := db.NewBatch()
				defer b.Close()
				must(t, b.Set([]byte("probe"), nil, nil), b.Commit(pebble.NoSync))
				return b.SeqNum()
			}
			var work time.Duration
			cache, start := newCache(db, time.Hour, func(d time.Duration) { work += d }), seq()
			for _, f := range c.batches {
				commit(t, cache, f)
			}
			before := seq() - start - 1
			must(t, cache.Release())
			if after := seq() - start - 2; before != c.before || after != c.after {
				t.Errorf("%d writes, then %d; want %d, then %d", before, after, c.before, c.after)
			}
			if want := time.Duration(len(c.batches)) * time.Millisecond; work != want {
				t.Errorf("work of %v was reported, want %v", work, want)
			}
			must(t, db.Close())
		})
	}
}

// The timer writes back beside a batch that stays open, and frees the memory once none is.
func TestDelay(t *testing.T) {
	db, written := openDB(t, false), make(chan struct{}, 1)
	c := newCache(db, time.Millisecond, func(time.Duration) { written <- struct{}{} })
	commit(t, c, set("k", "1"))
	b, err := c.Begin(true)
	must(t, err, set("k", "2")(b))
	<-written
	if got := dump(t, db); got != "k=1(1) " {
		t.Errorf("Pebble has %q", got)
	}
	must(t, b.Commit(0))
	b.Close()
	<-written
	for empty := false; !empty; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		empty = c.entries == nil && c.timer == nil
		c.mu.Unlock()
	}
	must(t, db.Close())
}

func TestMemoryIsBounded(t *testing.T) {
	db := openDB(t, false)
	c := newCache(db, time.Hour, func(time.Duration) {})
	for i := range 20 {
		commit(t, c, func(b *Batch) (err error) {
			for j := 0; j < 1000 && err == nil; j++ {
				_, _, err = b.Get(fmt.Append(nil, i, j))
			}
			return errors.Join(err, b.Set(fmt.Append(nil, i), make([]byte, SmallBytes/2)))
		})
		if n := len(c.entries); n > maxBytes/entryBytes {
			t.Fatalf("%d entries", n)
		}
	}
	must(t, c.Release(), db.Close())
}

// Two keys are equal after every batch, so they must be equal in every view. Each batch also counts on from what it reads.
func TestWriteBackBesideBatches(t *testing.T) {
	db := openDB(t, false)
	c := newCache(db, 50*time.Microsecond, func(time.Duration) {})
	const batches = 3000
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := range batches {
			commit(t, c, func(b *Batch) error {
				it, err := b.Iter([]byte("a"), []byte("b"))
				if err != nil {
					return err
				}
				if i > 0 && (!it.First() || string(it.Value()) != fmt.Sprint(i-1)) {
					t.Errorf("batch %d does not see the one before", i)
				}
				return errors.Join(it.Close(), set("a", fmt.Sprint(i))(b), set("b", fmt.Sprint(i))(b))
			})
		}
	})
	for a := ""; a != fmt.Sprint(batches-1) && !t.Failed(); {
		must(t, c.WriteBack())
		snap := db.NewSnapshot()
		x, _, err := pebblekv.Reader{R: snap}.Get([]byte("a"))
		y, _, err2 := pebblekv.Reader{R: snap}.Get([]byte("b"))
		must(t, err, err2, snap.Close())
		if a = string(x); a != string(y) {
			t.Errorf("a view shows %q and %q", x, y)
		}
	}
	writer.Wait()
	must(t, c.Release(), db.Close())
}

// After a failed write-back Pebble lacks a batch, so nothing may be read or written any more.
func TestFailureStays(t *testing.T) {
	db := openDB(t, true)
	c := newCache(db, time.Hour, func(time.Duration) { t.Error("a write was reported") })
	commit(t, c, set("k", "1"))
	first, second := c.WriteBack(), c.WriteBack()
	_, third := c.Begin(true)
	for i, err := range []error{first, second, third, c.Release()} {
		if !errors.Is(err, pebble.ErrReadOnly) {
			t.Errorf("step %d: %v", i, err)
		}
	}
	must(t, db.Close())
}

// While a write-back waits, the goroutine of the batches can read, and sees the keys that are on their way.
func TestReadBesideStalledWriteBack(t *testing.T) {
	db, stalled := openDB(t, false), make(chan struct{})
	c := newCache(db, time.Hour, func(time.Duration) { stalled <- struct{}{}; <-stalled })
	commit(t, c, set("k", "1"))
	done := make(chan error)
	go func() { done <- c.WriteBack() }()
	<-stalled
	must(t, c.Read(func(v kv.Reader) error {
		for range 2 * maxIterators {
			it, err := v.Iter([]byte("a"), []byte("z"))
			must(t, err)
			if !it.First() || string(it.Value()) != "1" {
				t.Error("the key is missing")
			}
			must(t, it.Close())
		}
		return nil
	}))
	close(stalled)
	must(t, <-done, c.Release(), db.Close())
}

// A queue gets an urgent member now and then, so that each pop begins before the tombstones of all earlier ones.
func TestPopsCrossFewTombstones(t *testing.T) {
	db := openDB(t, false)
	c := newCache(db, time.Hour, func(time.Duration) {})
	const pops = 3000
	for i := range pops {
		must(t, db.Set(fmt.Appendf(nil, "%slow%05d", valueA, i), nil, pebble.NoSync))
	}
	crossed := 0
	for i := range pops {
		commit(t, c, func(b *Batch) error {
			if i%20 == 0 {
				must(t, set(fmt.Sprintf("%shigh%05d", valueA, i), "")(b))
			}
			it, err := b.Iter([]byte(valueA), prefix([]byte(valueA)).end())
			if must(t, err); !it.First() {
				t.Fatal("the queue is empty")
			}
			v, ok := it.(*valueIter)
			if !ok {
				t.Fatal("the cache is off")
			}
			key := bytes.Clone(it.Key())
			crossed += v.stored.steps + v.i
			return errors.Join(it.Close(), b.Delete(key))
		})
	}
	if crossed > 4*longWay*pops {
		t.Errorf("a pop crosses %d keys", crossed/pops)
	}
	must(t, c.Release(), db.Close())
}

func TestRangeDeletionReachesWhatWasRead(t *testing.T) {
	db, key := openDB(t, false), []byte(valueA+"f")
	must(t, db.Set(key, nil, pebble.NoSync))
	c := newCache(db, time.Hour, func(time.Duration) {})
	commit(t, c, func(b *Batch) error {
		_, before, err := b.Get(key)
		must(t, err, b.DeleteRange([]byte(valueA), successor(key)))
		_, after, err := b.Get(key)
		if !before || after || b.isLarge() {
			t.Errorf("found before: %t, after: %t, large: %t", before, after, b.isLarge())
		}
		return err
	})
	must(t, c.Release(), db.Close())
}
