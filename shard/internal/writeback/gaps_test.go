package writeback

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/state"
	"millrace/state/statetest"
)

// bury leaves enough tombstones for several gaps in valueA.
func bury(t fataler, db *pebble.DB) {
	b := db.NewBatch()
	for i := range 4 * gapSteps {
		must(t, b.Delete(fmt.Appendf(nil, "%sm%02d", valueA, i%50), nil))
	}
	must(t, b.Commit(pebble.NoSync), b.Close())
}

// hasKey reports whether valueA has a key. It looks twice, so that r finds the gap.
func hasKey(t *testing.T, r kv.Reader) (found bool) {
	for range 2 {
		it, err := r.Iter([]byte(valueA), []byte(valueA+"z"))
		must(t, err)
		found = it.First()
		must(t, it.Close())
	}
	return found
}

func TestGapsHideNoKey(t *testing.T) {
	key := valueA + "m25" + strings.Repeat("long", 100)
	look := func(c *Cache) bool {
		v := c.View()
		defer v.Close()
		return hasKey(t, v)
	}
	write := func(c *Cache) {
		commit(t, c, set(key, ""))
		must(t, c.WriteBack())
	}
	deleteAndLook := func(c *Cache) (*Batch, kv.Mark) {
		write(c)
		b, err := c.Begin(false)
		must(t, err)
		before := b.Mark()
		must(t, b.Delete([]byte(key)))
		hasKey(t, b)
		return b, before
	}
	for name, steps := range map[string]func(*Cache){
		"set later": func(c *Cache) { look(c); write(c) },
		"set beside the view": func(c *Cache) {
			v := c.View()
			write(c)
			hasKey(t, v)
			must(t, v.Close())
		},
		"view during the commit": func(c *Cache) {
			b := c.cfg.DB.NewBatch()
			must(t, b.Set([]byte(key), nil, nil))
			c.gaps.beginCommit(b)
			look(c)
			must(t, b.Commit(pebble.NoSync))
			c.gaps.endCommit()
		},
		"deletion dropped": func(c *Cache) { b, _ := deleteAndLook(c); b.Close() },
		"deletion undone": func(c *Cache) {
			b, before := deleteAndLook(c)
			must(t, b.Undo(before), b.Commit(0))
			b.Close()
		},
		"state replaced": func(c *Cache) {
			look(c)
			c.ForgetGaps()
			must(t, c.cfg.DB.Set([]byte(key), nil, pebble.NoSync))
		},
	} {
		db := openDB(t, false)
		bury(t, db)
		c := newCache(db, time.Hour, func(time.Duration) {})
		steps(c)
		if !look(c) {
			t.Errorf("%s: the key is hidden", name)
		}
		must(t, c.Release(), db.Close())
	}
}

// counted reads from reader, and adds up the tombstones and old versions that its iterators pass.
type counted struct {
	kv.Batch
	reader kv.Reader
	passed int
}

func (c *counted) Get(key []byte) ([]byte, bool, error) { return c.reader.Get(key) }

func (c *counted) Iter(lo, hi []byte) (kv.Iterator, error) {
	it, err := c.reader.Iter(lo, hi)
	return countedIter{it, c}, err
}

type countedIter struct {
	kv.Iterator
	of *counted
}

func (c countedIter) Close() error {
	switch it := c.Iterator.(type) {
	case *pebble.Iterator:
		c.of.passed += passed(it)
	case *watchedIter:
		c.of.passed += passed(it.Iterator)
	case *gapIter:
		c.of.passed += it.stored.steps
	case *valueIter:
		c.of.passed += it.stored.steps
	}
	return c.Iterator.Close()
}

// passedBy runs a command with an empty cache, and returns the number of dead keys that it has passed.
func passedBy(t *testing.T, r *statetest.Rig, c *Cache, small bool, line string) int {
	must(t, c.Release())
	cmds := statetest.Commands(line)
	if cmd, _ := state.Lookup(cmds[0]); !cmd.Is(command.Write) {
		v := c.View()
		n := &counted{reader: v}
		replies, _, err := r.State.Read(n, r.NowMS, cmds)
		must(t, err, v.Close())
		if replies[0].IsErr() {
			t.Fatalf("%s: %s", line, replies[0].Str)
		}
		return n.passed
	}
	b, err := c.Begin(small)
	must(t, err)
	defer b.Close()
	n := &counted{Batch: b, reader: b}
	if shown := applyRecord(t, r, n, r.NowMS, cmds)[0]; strings.Contains(shown, `: "-`) {
		t.Fatal(shown)
	}
	must(t, b.Commit(0))
	r.State.Committed()
	return n.passed
}

// Two entries stay in a queue and in two groups, while the others are acknowledged and deleted.
func TestCommandsBehindStuckEntries(t *testing.T) {
	const entries = 1200
	r := statetest.NewLargeRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	r.Do("XGROUP CREATE s retried 0")
	if got := r.Show("XGROUP CFGSET s retried ACK-TIMEOUT 1s BACKOFF 1s"); strings.HasPrefix(got, "-") {
		t.Fatal(got)
	}
	for i := 1; i <= entries; i++ {
		r.NowMS++
		r.Apply(statetest.Commands(fmt.Sprintf("XADD s %d f v", i), "XREADGROUP GROUP g c STREAMS s >", "XREADGROUP GROUP retried c STREAMS s >")...)
		if done := i - 1; done%(entries/2) != 1 {
			r.Apply(statetest.Commands(fmt.Sprint("XACK s g ", done), fmt.Sprint("XACK s retried ", done), fmt.Sprint("XDEL s ", done))...)
		}
	}
	if n := r.Passed("XPENDING s g - + 10"); n < entries {
		t.Fatalf("only %d tombstones are in the way", n)
	}
	for _, line := range []string{
		"XPENDING s g", "XPENDING s g - + 10", "XPENDING s g IDLE 1 - + 10", "XPENDING s g - + 10 c", "XPENDING s retried - + 10",
		"XINFO STREAM s", "XINFO STREAM s FULL", "XINFO GROUPS s", "XINFO CONSUMERS s g", "MEMORY USAGE s", "DUMP s",
		"XRANGE s - +", "XREVRANGE s + -", "XREAD STREAMS s 1", "XTRIM s MAXLEN 1 ACKED", "_CENSUSSTREAMS s", "_CENSUSGROUPS s g",
		"XAUTOCLAIM s g c 100000 0", "XAUTOCLAIM s g c 0 0", "XREADGROUP GROUP g c STREAMS s 0",
		"XREADGROUP GROUP g c CLAIM 0 STREAMS s >", "XREADGROUP GROUP retried c STREAMS s >",
	} {
		for _, small := range []bool{true, false} {
			c := newCache(r.DB, time.Hour, func(time.Duration) {})
			var n [3]int // the first call suspects the stream, and the second finds its gaps
			for i := range n {
				r.NowMS++
				n[i] = passedBy(t, r, c, small, line)
			}
			if n[2] > entries/4 {
				t.Errorf("%s (small batch: %t) passes %v keys", line, small, n)
			}
			must(t, c.Release())
		}
	}
}

// One key moves about among tombstones, so each view and each batch must find a key.
func TestGapsBesideCommits(t *testing.T) {
	db := openDB(t, false)
	bury(t, db)
	key := func(i int) []byte { return fmt.Appendf(nil, "%sm%02d", valueA, i*7%50) }
	must(t, db.Set(key(0), nil, pebble.NoSync))
	c := newCache(db, time.Hour, func(time.Duration) {})
	var done atomic.Bool
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for !done.Load() && !t.Failed() {
				v := c.View()
				if !hasKey(t, v) {
					t.Error("a view finds no key")
				}
				must(t, v.Close(), c.WriteBack())
			}
		})
	}
	for i := range 500 {
		b, err := c.Begin(i%4 > 0)
		must(t, err, b.Delete(key(i)), b.Set(key(i+1), nil))
		if !hasKey(t, b) {
			t.Errorf("batch %d finds no key", i)
		}
		must(t, b.Commit(0))
		b.Close()
	}
	done.Store(true)
	readers.Wait()
	must(t, c.Release(), db.Close())
}
