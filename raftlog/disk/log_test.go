package disk

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// logs appends to streams with keys like those of streams: each append sets a new entry and the stream's head.
type logs struct {
	tb      testing.TB
	db      *DB
	rng     *rand.Rand
	letters []byte         // values are cut from them
	written *atomic.Uint64 // bytes, to all files
	next    uint64         // the ID of the next entry of each stream
}

// openLogs opens a database in BlobFormat, without a WAL.
func openLogs(tb testing.TB, dir string, o Options) *logs {
	tb.Helper()
	written := new(atomic.Uint64)
	o.FS = countingFS{o.FS, written}
	o.Tune = func(p *pebble.Options) { p.DisableWAL = true }
	db, err := Open(dir, o)
	must(tb, err)
	tb.Cleanup(func() { must(tb, db.Close()) })
	must(tb, db.SeparateValues())
	l := &logs{tb: tb, db: db, written: written, rng: rand.New(rand.NewPCG(1, 2)), letters: make([]byte, 4<<20)}
	for i := range l.letters {
		l.letters[i] = 'a' + byte(l.rng.IntN(26))
	}
	return l
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func headKey(stream int) []byte {
	return fmt.Appendf(binary.BigEndian.AppendUint16(nil, uint16(stream*7919%16384)), "\x00\x0cstream-%05d", stream)
}

func entryKey(stream int, id uint64) []byte {
	key := binary.BigEndian.AppendUint64(append(headKey(stream)[:2], 0xFF, 0xFD), uint64(stream))
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(append(key, 'e'), 1<<40+id), 0)
}

func (l *logs) value(size int) []byte { return l.letters[l.rng.IntN(len(l.letters)-size):][:size] }

// add appends n values of size bytes to each of the streams from 0 to streams-1, in turn.
func (l *logs) add(streams, n, size int) {
	for range n {
		for s := range streams {
			b := l.db.NewBatch()
			must(l.tb, b.Set(entryKey(s, l.next), l.value(size), nil))
			must(l.tb, b.Set(headKey(s), l.value(60), nil))
			must(l.tb, b.Commit(pebble.NoSync))
			must(l.tb, b.Close())
		}
		l.next++
	}
}

// countingFS counts the bytes written to its files. Pebble's metrics count some blob files twice, and rewrites not at all.
type countingFS struct {
	vfs.FS
	bytes *atomic.Uint64
}

func (c countingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := c.FS.Create(name, category)
	return countingFile{f, c.bytes}, err
}

type countingFile struct {
	vfs.File
	bytes *atomic.Uint64
}

func (c countingFile) Write(p []byte) (int, error) {
	c.bytes.Add(uint64(len(p)))
	return c.File.Write(p)
}

func processorNS(tb testing.TB) int64 {
	var u syscall.Rusage
	must(tb, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return u.Utime.Nano() + u.Stime.Nano()
}

// BenchmarkLog appends a MiB of random letters in each operation, and reports the bytes written for each of its bytes.
// Compactions count only in long runs: -benchtime 1000x.
func BenchmarkLog(b *testing.B) {
	for _, c := range []struct{ streams, size int }{{1, 32 << 10}, {16, 32 << 10}, {50, 1600}, {16, 1 << 10}, {20_000, 1 << 10}, {20_000, 100}} {
		b.Run(fmt.Sprintf("streams=%d/value=%d", c.streams, c.size), func(b *testing.B) {
			l := openLogs(b, b.TempDir(), Options{FS: vfs.Default, MemTableBytes: 16 << 20})
			rounds := b.N<<20/c.streams/c.size + 1
			before := processorNS(b)
			b.ResetTimer()
			l.add(c.streams, rounds, c.size)
			must(b, l.db.Flush())
			payload := float64(rounds * c.streams * c.size)
			b.ReportMetric(float64(l.written.Load())/payload, "written/B")
			b.ReportMetric(float64(processorNS(b)-before)/payload, "cpu-ns/B")
		})
	}
}
