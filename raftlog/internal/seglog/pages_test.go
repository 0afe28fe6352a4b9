package seglog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"millrace/internal/base/directfs"
	"millrace/raftlog/disk"
)

// addSynced appends a record of shard 0 as a group of its own, and returns it.
func (l *testLog) addSynced(index uint64, size int) []byte {
	b := record(0, index, 0, size)
	l.add(0, index, b)
	l.Sync()
	return b
}

// TestDamagedLastGroup flips a bit in a group that was written with a draft, and kills the process. Either the
// witness confirms the draft, or the receipt has replaced it.
func TestDamagedLastGroup(t *testing.T) {
	for _, tc := range []struct {
		name                      string
		then                      func(*testLog)
		witnessFails, witnessGone bool
		corrupt                   bool
	}{
		{name: "at once", corrupt: true},
		{name: "witness cannot be written", witnessFails: true, corrupt: true},
		{name: "idle", then: func(l *testLog) { l.tidyAfter(tidyEvery) }, witnessGone: true, corrupt: true},
		{name: "a small group follows", then: func(l *testLog) { l.addSynced(3, 10) }, witnessGone: true, corrupt: true},
		{name: "a large group follows", then: func(l *testLog) { l.addSynced(3, 100<<10) }, witnessGone: true, corrupt: true},
		{name: "an unconfirmed draft proves nothing", witnessGone: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			l := mustOpen(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if tc.witnessFails && op.Path == witnessPath && op.Kind == errorfs.OpFileWriteAt {
					return syscall.EIO
				}
				return nil
			})))
			l.addSynced(1, 10) // fills the file with zeros
			last, path := l.addSynced(2, 100), l.files.path(l.active.Load().number)
			if tc.then != nil {
				tc.then(l)
			}
			fs := killed(mem)
			check(t, l.close())

			b := readFile(t, fs, path)
			b[bytes.Index(b, last)] ^= 1
			writeFile(t, fs, path, b)
			if tc.witnessGone {
				check(t, fs.Remove(witnessPath))
			}
			l, err := openLog(fs)
			if errors.Is(err, disk.ErrCorrupt) != tc.corrupt {
				t.Errorf("got %v, want corruption: %v", err, tc.corrupt)
			}
			if err == nil {
				check(t, l.close())
			}
		})
	}
}

// TestTornPages cuts the power during a write of pages to a recycled file, with each subset of its sectors on disk.
// The write begins with a receipt that spans two sectors, and its draft may arrive without its record.
func TestTornPages(t *testing.T) {
	const sector = 512
	mem := vfs.NewCrashableMem()
	l := mustOpen(t, mem)
	for i := range uint64(20) {
		l.addSynced(i+1, 1000)
	}
	l.delete(0, 1, 20, pebble.Sync)
	l.tidyAfter(0)
	l.addSynced(21, testSegmentBytes) // completes the second segment
	if len(l.files.spares) != 1 {
		t.Fatalf("%d spares", len(l.files.spares))
	}
	first := bytes.Repeat([]byte{1}, pageBytes-sector-2-receiptLen-headerLen)
	l.add(0, 22, first)
	l.Sync()
	path, before := l.files.path(l.active.Load().number), killed(mem)
	second := l.addSynced(23, 2*sector)
	old, written := readFile(t, before, path), readFile(t, mem, path)
	check(t, l.close())

	var changed []int
	for at := 0; at < len(old); at += sector {
		if !bytes.Equal(old[at:min(at+sector, len(old))], written[at:min(at+sector, len(old))]) {
			changed = append(changed, at)
		}
	}
	if len(changed) < 10 {
		t.Fatalf("only the sectors at %v change, so the write has met no stale bytes", changed)
	}
	changed = changed[:5] // the others only lose their stale bytes
	for subset := range 1 << len(changed) {
		torn := slices.Clone(old)
		for i, at := range changed {
			if subset>>i&1 == 1 {
				copy(torn[at:at+sector], written[at:])
			}
		}
		fs := killed(before)
		writeFile(t, fs, path, torn)
		got, _, err := start(fs)
		want := [][]byte{record(0, 21, 0, testSegmentBytes), first}
		if subset&0b1111 == 0b1111 {
			want = append(want, second)
		}
		if err != nil || !slices.EqualFunc(got.records[0], want, bytes.Equal) {
			t.Errorf("sectors %05b: %d records instead of %d, %v", subset, len(got.records[0]), len(want), err)
		}
	}
}

// TestRealDisk mixes small and large groups in new and recycled files, and reads each record back at once and after a start.
func TestRealDisk(t *testing.T) {
	t.Run("default", func(t *testing.T) { testRealDisk(t, directfs.Default) })
	t.Run("AIO", func(t *testing.T) { testRealDisk(t, directfs.Eager) }) // where the system has it; see TestEager there
}

func testRealDisk(t *testing.T, fs vfs.FS) {
	t.Chdir(t.TempDir())
	l := mustOpen(t, fs)
	l.segmentBytes = 256 << 10
	rng := rand.New(rand.NewPCG(1, 2))
	var want [][]byte
	recycled := 0
	for index := uint64(1); index <= 400; index++ {
		size, spares := rng.IntN(3000), len(l.files.spares)
		if index%25 == 0 {
			size = 70 << 10
		}
		want = append(want, l.addSynced(index, size))
		if got, err := l.Read(0, index); err != nil || !bytes.Equal(got, want[len(want)-1]) {
			t.Fatalf("record %d: %d bytes, %v", index, len(got), err)
		}
		recycled += spares - len(l.files.spares)
		if index == 200 {
			l.delete(0, 1, index, pebble.Sync)
			want = nil
		}
		if index%40 == 0 {
			l.tidyAfter(0)
		}
	}
	check(t, l.close())
	l = mustOpen(t, fs)
	got, err := readState(l)
	check(t, errors.Join(err, l.close()))
	if recycled == 0 || !slices.EqualFunc(got.records[0], want, bytes.Equal) {
		t.Errorf("%d files were recycled, and %d of %d records are back", recycled, len(got.records[0]), len(want))
	}
}

// A power cut may keep the second page of a write and lose the first, which ends with the draft of the group before. Open then reads
// on behind that draft. A check that changes no file must do the same, or it finds the segment too short.
func TestVerifyReadsBehindDraft(t *testing.T) {
	mem := vfs.NewCrashableMem()
	l := mustOpen(t, mem)
	l.addSynced(1, 10) // fills the file with zeros
	w := l.active.Load()
	l.add(0, 2, bytes.Repeat([]byte{1}, pageBytes-int(w.offset())-headerLen-receiptLen))
	l.Sync()
	path, fs := l.files.path(w.number), killed(mem)
	l.addSynced(3, 100)
	writeFile(t, fs, path, append(readFile(t, fs, path)[:pageBytes], readFile(t, mem, path)[pageBytes:]...))
	check(t, l.close())

	db, err := disk.Open("log", disk.Options{FS: fs, ReadOnly: true})
	check(t, err)
	checked, err := Open(Options{FS: fs, Dir: "log", DB: db, SegmentBytes: testSegmentBytes, ReadOnly: true})
	check(t, err)
	if _, ok := checked.index.get(0, 3); !ok {
		t.Error("Open has stopped at the draft, so the test shows nothing")
	}
	check(t, errors.Join(checked.Verify(), checked.Close(), db.Close()))
}
