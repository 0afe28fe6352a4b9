package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"millrace/raftlog/disk"
)

// TestWithSegments runs the tests that hold wherever the records are once more, with segments.
func TestWithSegments(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"EmptyLog": TestEmptyLog, "DeleteRange": TestDeleteRange, "LogRestartsBelow": TestLogRestartsBelow,
		"TailIsReplaced": TestTailIsReplaced, "FieldsSurvive": TestFieldsSurvive, "LargeBatches": TestLargeBatches,
		"ShardsAreApart": TestShardsAreApart, "ResetAndRemove": TestResetAndRemove, "Marker": TestMarker,
		"Closed": TestClosed, "StableValues": TestStableValues, "VoteIsAtomic": TestVoteIsAtomic,
		"UnderRaft": TestUnderRaft, "ConcurrentUse": TestConcurrentUse, "CloseDuringUse": TestCloseDuringUse,
		"WriteFailureIsFatal": TestWriteFailureIsFatal, "SyncPending": TestSyncPending,
	} {
		t.Run(name, test)
	}
}

// withSegments reports whether t runs below TestWithSegments.
func withSegments(t testing.TB) bool { return strings.HasPrefix(t.Name(), "TestWithSegments/") }

// reuseFS holds mu while a file is recycled. MemFS read-locks itself twice for that, so that a
// CrashClone in between would wait for ever.
type reuseFS struct {
	vfs.FS
	mu *sync.Mutex
}

func (fs reuseFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.FS.ReuseForWrite(from, to, c)
}

func dumpLines(t *testing.T, db *DB) (lines []string) {
	t.Helper()
	if err := db.Dump(func(shard uint32, kind, text string) bool {
		text, _, _ = strings.Cut(text, " type=")
		lines = append(lines, fmt.Sprint(shard, " ", kind, " ", text))
		return true
	}); err != nil {
		t.Fatal(err)
	}
	return lines
}

// TestSwitch checks that only the switch changes the format, and that the records of both
// forms are one log afterwards.
func TestSwitch(t *testing.T) {
	fs := vfs.NewMem()
	db := mustOpen(t, fs, Options{})
	storeLogs(t, db.Store(2), commands(1, 3, 1))
	deleteRange(t, db.Store(2), 3, 3)
	setVote(t, db.Store(2), 1, "a")
	closeDB(t, db)
	db = mustOpen(t, fs, Options{})
	if m, lines := db.Metrics(), dumpLines(t, db); m.SegmentBytes != 0 || lines[0] != "0 format version=1" {
		t.Fatalf("before the switch: %d bytes of segments, %q", m.SegmentBytes, lines)
	}
	if it, err := db.pebble.NewIter(nil); err != nil || !it.Last() || it.Key()[0] != leadShard || it.Close() != nil {
		t.Fatalf("a key that the older format lacks, or %v", err)
	}
	if err := db.UseSegments(); err != nil {
		t.Fatal(err)
	}
	storeLogs(t, db.Store(2), commands(2, 3, 2))
	storeLogs(t, db.Store(1), commands(7, 7, 2))
	storeLogs(t, db.Store(3), commands(1, 1, 2))
	if err := db.Store(3).Remove(); err != nil {
		t.Fatal(err)
	}
	closeDB(t, db)

	db, err := OpenReadOnly("log", Options{FS: fs})
	if err != nil {
		t.Fatal(err)
	}
	defer closeDB(t, db)
	want := []string{
		"0 format version=2", "1 record index=7 term=2",
		"2 record index=1 term=1", "2 record index=2 term=2", "2 record index=3 term=2", `2 vote term=1 candidate="a"`,
	}
	if got := dumpLines(t, db); !slices.Equal(got, want) {
		t.Errorf("dump %q, want %q", got, want)
	}
	if shards, err := db.Shards(); err != nil || !slices.Equal(shards, []uint32{1, 2}) {
		t.Errorf("shards %v, %v", shards, err)
	}
	if err := db.Verify(); err != nil || db.Metrics().SegmentBytes == 0 {
		t.Errorf("%d bytes of segments, %v", db.Metrics().SegmentBytes, err)
	}
}

// hangingSegments returns a file system on which the syncs of segments wait until release is closed.
func hangingSegments(fs vfs.FS, release <-chan struct{}) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".seg") {
			<-release
		}
		return nil
	}))
}

// TestHangingSegment checks that a hanging sync of a segment is reported, and that a later term
// does not overtake its records.
func TestHangingSegment(t *testing.T) {
	t.Parallel()
	release, slow := make(chan struct{}), make(chan struct{})
	var once sync.Once
	db := mustOpen(t, hangingSegments(vfs.NewMem(), release), Options{
		Segments: true, SlowAfter: 100 * time.Millisecond,
		Events: disk.Events{Slow: func(op string, _ time.Duration) {
			if strings.HasSuffix(op, ".seg") {
				once.Do(func() { close(slow) })
			}
		}},
	})
	defer closeDB(t, db)
	defer close(release)
	if err := db.Store(1).StoreLogsSoon(commands(1, 1, 1), func() {}); err != nil {
		t.Fatal(err)
	}
	term := make(chan error, 1)
	go func() { term <- db.Store(2).SetUint64([]byte("CurrentTerm"), 2) }()
	select {
	case <-slow:
	case err := <-term:
		t.Errorf("the term is on disk before the records: %v", err)
	case <-time.After(20 * time.Second):
		t.Error("the sync is not reported")
	}
}

// TestHangingPageWrite checks that a hanging write of whole pages is reported. On Linux, that write is also the sync.
func TestHangingPageWrite(t *testing.T) {
	t.Parallel()
	release, slow := make(chan struct{}), make(chan struct{})
	var once sync.Once
	var hang atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if hang.Load() && op.Kind == errorfs.OpFileWriteAt && op.Offset == 0 && strings.HasSuffix(op.Path, ".seg") {
			<-release
		}
		return nil
	}))
	db := mustOpen(t, fs, Options{
		Segments: true, SlowAfter: 100 * time.Millisecond,
		Events: disk.Events{Slow: func(op string, _ time.Duration) {
			if strings.HasPrefix(op, "write ") && strings.HasSuffix(op, ".seg") {
				once.Do(func() { close(slow) })
			}
		}},
	})
	defer closeDB(t, db)
	defer close(release)
	storeLogs(t, db.Store(1), commands(1, 1, 1)) // fills the segment with zeros
	hang.Store(true)
	synced := make(chan struct{})
	if err := db.Store(1).StoreLogsSoon(commands(2, 2, 1), func() { close(synced) }); err != nil {
		t.Fatal(err)
	}
	select {
	case <-slow:
		if db.SyncPending() == 0 {
			t.Error("no sync is pending")
		}
	case <-synced:
		t.Error("the record is synced without a write of its page")
	case <-time.After(20 * time.Second):
		t.Error("the write is not reported")
	}
}

// TestLostVoteIsCorruption damages the end of Pebble's WAL, which Pebble takes for a torn tail. A
// segment proves that it was synced.
func TestLostVoteIsCorruption(t *testing.T) {
	mem := vfs.NewCrashableMem()
	db := mustOpen(t, mem, Options{Segments: true})
	storeLogs(t, db.Store(1), commands(1, 1, 1))
	setVote(t, db.Store(1), 2, "a")
	storeLogs(t, db.Store(1), commands(2, 3, 2))
	storeLogs(t, db.Store(1), commands(4, 4, 2))
	t.Run("a record follows", func(t *testing.T) { flipWAL(t, mem, db.Metrics().Pebble.WAL.Size) })
	setVote(t, db.Store(1), 3, "a")
	size := db.Metrics().Pebble.WAL.Size
	closeDB(t, db)
	t.Run("Close follows", func(t *testing.T) { flipWAL(t, mem, size) })
}

// flipWAL checks that flipped bits in the first size bytes of the WAL are corruption.
func flipWAL(t *testing.T, mem *vfs.MemFS, size uint64) {
	if size == 0 {
		t.Fatal("the WAL is empty")
	}
	for at := int64(0); at < int64(size); at += 13 {
		clone := mem.CrashClone(vfs.CrashCloneCfg{})
		flipBit(t, clone, at)
		damaged, err := Open("log", Options{FS: clone, MemTableBytes: 1 << 20})
		if err == nil {
			closeDB(t, damaged)
		}
		if !errors.Is(err, disk.ErrCorrupt) {
			t.Fatalf("damage at byte %d: %v", at, err)
		}
	}
}
