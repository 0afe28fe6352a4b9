package disk

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"
)

// rounds runs n rounds of r, each until Pebble has done the rewrites.
func (l *logs) rounds(r *reclaimer, n int) {
	for range n {
		must(l.tb, r.round(l.tb.Context()))
		eventually(l.tb, "rewrites end", func() bool {
			m := l.db.Metrics()
			return (l.db.rewrites.Load() <= 0 || m.BlobFiles.ValueSize == m.BlobFiles.ReferencedValueSize) && m.Compact.NumInProgress == 0
		})
	}
}

func eventually(tb testing.TB, what string, done func() bool) {
	tb.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			tb.Fatalf("not within a minute: %s", what)
		}
	}
}

// stored returns the bytes of the tables and blob files.
func (l *logs) stored() uint64 {
	m := l.db.Metrics()
	return m.Table.Local.LiveSize + m.BlobFiles.LiveSize
}

// The ways to delete the entries of a stream in [from, to).
func byRange(l *logs, s int, from, to uint64) {
	must(l.tb, l.db.DeleteRange(entryKey(s, from), entryKey(s, to), pebble.NoSync))
}

func byPoints(l *logs, s int, from, to uint64) {
	for id := from; id < to; id++ {
		must(l.tb, l.db.Delete(entryKey(s, id), pebble.NoSync))
	}
}

func byExcise(l *logs, s int, from, to uint64) {
	must(l.tb, l.db.Excise(l.tb.Context(), pebble.KeyRange{Start: entryKey(s, from), End: entryKey(s, to)}))
}

// TestReclaim deletes some of the streams that share all files, and then writes nothing. After four rounds the space is back.
func TestReclaim(t *testing.T) {
	for _, c := range []struct {
		name                   string
		streams, deleted, size int
		remove                 func(l *logs, s int, from, to uint64)
		compacted              bool // the entries are in the lowest level
	}{
		{"range", 4, 1, 32 << 10, byRange, false},
		{"range in the lowest level", 4, 1, 32 << 10, byRange, true},
		{"points", 4, 1, 32 << 10, byPoints, false},
		{"points in the lowest level", 4, 1, 32 << 10, byPoints, true},
		{"excise", 4, 1, 32 << 10, byExcise, true},
		{"a sixth of each file", 6, 1, 32 << 10, byRange, false},
		{"many short streams", 500, 300, 4 << 10, byPoints, true},
		{"values in tables", 4, 2, 500, byRange, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := openLogs(t, "db", Options{FS: vfs.NewMem(), MemTableBytes: 4 << 20})
			l.add(c.streams, min(30<<20/c.streams/c.size, 4000), c.size)
			must(t, l.db.Flush())
			if c.compacted {
				must(t, l.db.Compact(t.Context(), nil, []byte{0xFF}, false))
			}
			before := l.stored()
			for s := range c.deleted {
				c.remove(l, s+1, 0, l.next)
			}
			l.rounds(&reclaimer{db: l.db}, 4)
			if got, want := l.stored(), before/uint64(c.streams)*uint64(c.streams-c.deleted); got > want+before/25 {
				t.Errorf("%d of %d bytes are left, want %d", got, before, want)
			}
			must(t, l.db.VerifyTables())
		})
	}
}

// TestReclaimCapped trims streams to their length again and again. Their size stays flat, and their values are written once.
func TestReclaimCapped(t *testing.T) {
	const streams, size, length, step = 2, 32 << 10, 256, 24
	for name, remove := range map[string]func(l *logs, s int, from, to uint64){"range": byRange, "points": byPoints} {
		l := openLogs(t, "db", Options{FS: vfs.NewMem()})
		r := &reclaimer{db: l.db}
		l.add(streams, length, size)
		for range 30 {
			l.add(streams, step, size)
			for s := range streams {
				remove(l, s, l.next-length-step, l.next-length)
			}
			l.rounds(r, 1)
			if got := l.stored(); got > streams*length*size*3/2 {
				t.Fatalf("%s: %d bytes after %d entries", name, got, l.next)
			}
		}
		if got, payload := l.written.Load(), l.next*streams*size; got > payload*5/4 {
			t.Errorf("%s: %d bytes were written for %d", name, got, payload)
		}
	}
}

// TestReclaimSpares checks that few tombstones do not have a large table rewritten, and that an idle database writes nothing.
func TestReclaimSpares(t *testing.T) {
	l := openLogs(t, "db", Options{FS: vfs.NewMem()})
	l.add(1, 24_000, 500)
	must(t, l.db.Compact(t.Context(), nil, []byte{0xFF}, false))
	before, r := l.written.Load(), &reclaimer{db: l.db}
	byRange(l, 0, 0, 2400)
	l.rounds(r, 4)
	if n := l.written.Load() - before; n > 1<<20 {
		t.Errorf("%d bytes were written to free a tenth", n)
	}
	flushes := l.db.Metrics().Flush.Count
	if l.rounds(r, 4); l.db.Metrics().Flush.Count != flushes {
		t.Error("an idle database was flushed")
	}
}

// TestReclaimEvery checks that the rounds run by themselves, and end with Close.
func TestReclaimEvery(t *testing.T) {
	others := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, others) })
	l := openLogs(t, "db", Options{FS: vfs.NewMem(), ReclaimEvery: 5 * time.Millisecond})
	l.add(1, 512, 32<<10)
	must(t, l.db.Flush())
	byPoints(l, 0, 0, l.next)
	// A round may come between two deletions. The garbage that is left then can be too little for a compaction or a rewrite.
	eventually(t, "the space is back", func() bool { return l.stored() < minDeadBytes+minBlobGarbage+1<<20 })
}

// smallFS is a disk that always has 32 MiB free.
type smallFS struct{ vfs.FS }

func (smallFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 64 << 20, AvailBytes: 32 << 20}, nil
}

// TestReclaimEarly deletes entries on a small disk. Further writes bring the space back, although no round is due for an hour.
func TestReclaimEarly(t *testing.T) {
	const size = 32 << 10
	l := openLogs(t, "db", Options{FS: smallFS{vfs.NewMem()}, ReclaimEvery: time.Hour, Tune: func(p *pebble.Options) {
		p.DisableAutomaticCompactions = true
	}})
	l.add(1, 20<<20/size, size)
	must(t, l.db.Flush())
	byRange(l, 0, 0, l.next)
	l.add(1, 5<<20/size, size)
	must(t, l.db.Flush())
	eventually(t, "the space is back", func() bool { return l.stored() < 8<<20 })
}
