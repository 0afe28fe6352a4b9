package seglog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"millrace/raftlog/disk"
)

// killed returns the files as a killed process leaves them.
func killed(mem *vfs.MemFS) *vfs.MemFS {
	return mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
}

// smallSegment returns a segment with three writes, up to the end of its last receipt, and its salt.
func smallSegment(t testing.TB) ([]byte, uint64) {
	fs := vfs.NewMem()
	l := mustOpen(t, fs)
	for i := range uint64(5) {
		if l.add(1, i+1, record(1, i, 0, 20)); i%2 == 0 {
			l.Sync()
		}
	}
	w := l.active.Load()
	check(t, l.close())
	return readFile(t, fs, l.files.path(w.number))[:w.end+receiptLen], w.salt
}

// TestEveryFlippedBit flips each bit of a segment. That is corruption, also in the last write, unless it is in the last
// receipt, whose loss takes no record away.
func TestEveryFlippedBit(t *testing.T) {
	b, salt := smallSegment(t)
	want, err := scan(b, salt)
	check(t, err)
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		got, err := scan(b, salt)
		if bit/8 < len(b)-receiptLen && !errors.Is(err, disk.ErrCorrupt) || bit/8 >= len(b)-receiptLen && !bytes.Equal(got.records.bytes, want.records.bytes) {
			t.Fatalf("a bit in byte %d of %d: records end at %d, %v", bit/8, len(b), got.records.end, err)
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
}

// TestDamagedFiles damages the first, a middle and the newest segment, after a kill and after Close.
func TestDamagedFiles(t *testing.T) {
	mem := vfs.NewCrashableMem()
	l := mustOpen(t, mem)
	for i := range uint64(40) {
		l.add(0, i+1, record(0, i, 0, 1000))
		l.Sync()
	}
	segments, running := l.files.list(), killed(mem)
	check(t, l.close())
	damages := map[string]func(fs vfs.FS, path string){
		"missing": func(fs vfs.FS, path string) { check(t, fs.Remove(path)) },
		"cut":     func(fs vfs.FS, path string) { writeFile(t, fs, path, readFile(t, fs, path)[:2000]) },
		"flipped": func(fs vfs.FS, path string) {
			b := readFile(t, fs, path)
			b[1500] ^= 4
			writeFile(t, fs, path, b)
		},
	}
	for end, from := range map[string]*vfs.MemFS{"killed": running, "closed": mem} {
		for name, damage := range damages {
			for _, s := range segments {
				if name == "cut" && !s.sealed {
					continue // see TestLostEnd
				}
				fs := killed(from)
				damage(fs, l.files.path(s.number))
				damaged, err := openLog(fs)
				if name == "flipped" && s.sealed { // a start does not read it
					check(t, err)
					if _, err = readState(damaged); !errors.Is(damaged.Verify(), disk.ErrCorrupt) {
						t.Errorf("%s, segment %d: Verify does not find the flipped bit", end, s.number)
					}
					check(t, damaged.close())
				}
				if !errors.Is(err, disk.ErrCorrupt) {
					t.Errorf("%s, segment %d %s: %v", end, s.number, name, err)
				}
			}
		}
	}
}

// TestFullDisk checks that the log goes on where only the zeros have no room, and that it fails, with the
// cause, where a segment cannot begin.
func TestFullDisk(t *testing.T) {
	full, writes := false, 0
	l := mustOpen(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !strings.HasSuffix(op.Path, suffix) {
			return nil
		}
		if op.Kind == errorfs.OpFileWriteAt {
			writes++
		}
		isFill := op.Kind == errorfs.OpFileWriteAt && writes == 2 // it follows the first frames
		if isFill || full && op.Kind == errorfs.OpCreate {
			return syscall.ENOSPC
		}
		return nil
	})))
	l.add(0, 1, record(0, 1, 0, 100))
	l.Sync()
	if size := l.DiskBytes(); size >= pageBytes {
		t.Errorf("the segment has %d bytes without its zeros", size)
	}
	l.add(0, 2, record(0, 2, 0, testSegmentBytes))
	l.Sync()
	full = true
	defer func() {
		if f, ok := recover().(failure); !ok || disk.Classify(f.error) != disk.Full {
			t.Errorf("the failure is %v", f.error)
		}
		check(t, l.db.Close())
	}()
	l.add(0, 3, record(0, 3, 0, 100))
}

// FuzzScan checks that each record that scan finds in any bytes can be listed, and read from its place.
func FuzzScan(f *testing.F) {
	b, salt := smallSegment(f)
	f.Add(b, salt)
	f.Add(b[:len(b)-50], salt)
	f.Add(slices.Concat(b[:60], b[:receiptLen], b[60+receiptLen:]), salt)
	f.Fuzz(func(t *testing.T, b []byte, salt uint64) {
		firstSerial(b)
		_, _ = readListing(b, 1, func(uint32, place) {})
		found, err := scan(b, salt)
		records := found.records
		if err != nil && !errors.Is(err, disk.ErrCorrupt) {
			t.Fatal(err)
		}
		end, err := readListing(records.bytes, 1, func(shard uint32, p place) {
			if fr, ok := getFrame(b[p.offset:][:p.size], salt, p.offset); !ok || fr.shard != shard || fr.index != p.index {
				t.Fatalf("no record of shard %d at %+v", shard, p)
			}
		})
		if err != nil || end != records.end {
			t.Fatalf("the listing ends at %d instead of %d: %v", end, records.end, err)
		}
	})
}
