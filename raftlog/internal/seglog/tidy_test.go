package seglog

import (
	"bytes"
	"math"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// segmentFiles returns the size of all files of segments.
func segmentFiles(t *testing.T, fs vfs.FS) (n int64) {
	t.Helper()
	names, err := fs.List("log")
	check(t, err)
	for _, name := range names {
		if _, ok := parseName(name); ok {
			n += int64(len(readFile(t, fs, "log/"+name)))
		}
	}
	return n
}

// TestSpaceIsBounded writes a busy shard, and a slow one that has a record in every segment and never
// truncates. The files stay small, also while no time passes, and shrink when it does.
func TestSpaceIsBounded(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, fs)
	const records = 1500
	for i := uint64(1); i <= records; i++ {
		if l.add(0, i, record(0, i, 0, 1000)); i%10 == 0 {
			l.add(1, i/10, record(1, i/10, 0, 10))
			l.delete(0, 0, i-5, pebble.NoSync)
			l.tidyAfter(0)
		}
		if n := l.DiskBytes(); n > (slackSegments+maxSpares+4)*testSegmentBytes {
			t.Fatalf("%d bytes after %d records", n, i)
		}
	}
	for range 3 {
		l.tidyAfter(settleTime)
	}
	l.Sync()
	if n := segmentFiles(t, fs); n != l.DiskBytes() || n > 3*testSegmentBytes {
		t.Errorf("%d bytes at rest, DiskBytes says %d", n, l.DiskBytes())
	}
	check(t, l.close())
	l = mustOpen(t, fs)
	s, err := readState(l)
	if check(t, err); len(s.records[0]) != 5 || len(s.records[1]) != records/10 || len(l.cuts[0]) != 1 {
		t.Errorf("%d and %d records, %d cuts", len(s.records[0]), len(s.records[1]), len(l.cuts[0]))
	}
	check(t, l.close())
}

// TestNearlyFullDisk leaves room for the live records of one sparse segment, but not for those of all.
func TestNearlyFullDisk(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, fs)
	for i := uint64(1); i <= 400; i++ {
		if l.add(0, i, record(0, i, 0, 1000)); i%16 == 0 {
			l.add(1, i/16, record(1, i/16, 0, 1000))
		}
	}
	l.delete(0, 0, math.MaxUint64, pebble.Sync)
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 2 * (fillBytes + 2500)})
	for range 3 {
		l.tidyAfter(settleTime)
	}
	if n := l.DiskBytes(); n > 5*testSegmentBytes {
		t.Errorf("%d bytes for 25 records of 1,000", n)
	}
	check(t, l.close())
}

// TestDenseSegmentsStay checks that the large log of an idle shard is not copied, and keeps no younger segment.
func TestDenseSegmentsStay(t *testing.T) {
	l := mustOpen(t, vfs.NewMem())
	for shard := range uint32(2) {
		for i := range uint64(160) {
			l.add(shard, i+1, record(shard, i, 0, 1000))
		}
	}
	before, _ := l.index.get(0, 1)
	l.delete(1, 0, math.MaxUint64, pebble.Sync)
	for range 3 {
		l.tidyAfter(settleTime)
	}
	if after, _ := l.index.get(0, 1); after != before || l.DiskBytes() > 13*testSegmentBytes {
		t.Errorf("the record went from %v to %v, %d bytes", before, after, l.DiskBytes())
	}
	check(t, l.close())
}

// TestCopyLosesToLaterCalls deletes and replaces records after they were picked for copying.
func TestCopyLosesToLaterCalls(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, fs)
	for i := range uint64(3) {
		l.add(0, i+1, record(0, i+1, 0, 10))
	}
	picked := l.index.within(0, l.files.segments)
	l.delete(0, 2, 3, pebble.Sync)
	l.add(0, 2, record(0, 2, 1, 10))
	check(t, l.copyForward(0, picked))
	check(t, l.close())
	l = mustOpen(t, fs)
	want := state{first: [2]uint64{1}, records: [2][][]byte{{record(0, 1, 0, 10), record(0, 2, 1, 10)}}}
	if got, err := readState(l); err != nil || !got.equal(want) {
		t.Errorf("%q, %v", got.records, err)
	}
	check(t, l.close())
}

// TestReadWhileMoved reads a record that is copied again and again, while its old files are recycled.
func TestReadWhileMoved(t *testing.T) {
	l := mustOpen(t, vfs.NewMem())
	want := record(1, 1, 0, 100)
	l.add(1, 1, want)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 * maxReaders {
		readers.Go(func() {
			for range 2000 {
				if got, err := l.Read(1, 1); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%q, %v", got, err)
					return
				}
			}
		})
	}
	go func() { readers.Wait(); close(done) }()
	for i := uint64(1); ; i++ {
		select {
		case <-done:
			check(t, l.close())
			return
		default:
		}
		l.add(0, i, record(0, i, 0, testSegmentBytes))
		l.delete(0, 0, i, pebble.NoSync)
		l.tidyAfter(settleTime)
	}
}
