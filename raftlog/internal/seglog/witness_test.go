package seglog

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/raftlog/disk"
)

const witnessPath = "log/" + witnessFile

// shortLog returns the files of a log with five records after a kill and after Close, its segment, and the end of each record.
func shortLog(t *testing.T) (running, closed *vfs.MemFS, path string, ends []int) {
	closed = vfs.NewCrashableMem()
	l := mustOpen(t, closed)
	for i := range uint64(5) {
		l.add(1, i+1, record(1, i, 0, 20))
		l.Sync()
		ends = append(ends, int(l.listing.end))
	}
	running, path = killed(closed), l.files.path(l.active.Load().number)
	check(t, l.close())
	return running, closed, path, ends
}

// TestLostEnd cuts the newest segment, or zeroes its end, at and around the end of each record. The log
// opens with the records before the cut, and reports a loss if there were more.
func TestLostEnd(t *testing.T) {
	running, closed, path, ends := shortLog(t)
	cuts := []int{0, 1, receiptLen}
	for _, end := range ends {
		cuts = append(cuts, end-1, end, end+receiptLen)
	}
	for name, from := range map[string]*vfs.MemFS{"killed": running, "closed": closed} {
		for _, at := range cuts {
			for _, zeros := range []int{0, 4096} {
				fs := killed(from)
				writeFile(t, fs, path, append(readFile(t, fs, path)[:at], make([]byte, zeros)...))
				l := mustOpen(t, fs)
				kept, _ := slices.BinarySearch(ends, at+1)
				_, last := l.Edges(1, 1, 9)
				if lost := kept < len(ends); last != uint64(kept) || lost != (l.Lost() != nil) || lost != errors.Is(l.Verify(), disk.ErrCorrupt) {
					t.Errorf("%s, cut at %d with %d zeros: %d records instead of %d, lost: %v", name, at, zeros, last, kept, l.Lost())
				}
				check(t, l.close())
			}
		}
	}
}

// TestLossIsReportedUntilAppend cuts the power after each start, and after the start has dropped the emptied segment.
func TestLossIsReportedUntilAppend(t *testing.T) {
	fs, _, path, _ := shortLog(t)
	writeFile(t, fs, path, nil)
	for start := range 4 {
		l := mustOpen(t, fs)
		if (l.Lost() != nil) != (start < 3) {
			t.Errorf("start %d: lost: %v", start, l.Lost())
		}
		l.tidyAfter(0)
		if start == 2 {
			l.add(1, 1, record(1, 1, 1, 20))
			l.Sync()
		}
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
		check(t, l.close())
	}
}

// TestLostCommit gives a log the witness of a later commit, which no receipt follows.
func TestLostCommit(t *testing.T) {
	mem := vfs.NewCrashableMem()
	l := mustOpen(t, mem)
	l.add(1, 1, record(1, 1, 0, 20))
	l.Sync()
	before := killed(mem)
	l.delete(1, 1, 1, pebble.Sync)
	writeFile(t, before, witnessPath, readFile(t, mem, witnessPath))
	check(t, l.close())
	for start := range 2 { // the first one commits, and so reaches the serial of the witness
		if l = mustOpen(t, before); l.Lost() == nil {
			t.Errorf("start %d finds no loss", start)
		}
		check(t, l.close())
	}
}

// TestSilentWitness checks that a damaged witness reports nothing, and neither does one that was not
// written for a while, as by a version that does not know it.
func TestSilentWitness(t *testing.T) {
	running, _, _, _ := shortLog(t)
	old := readFile(t, running, witnessPath)
	silent := func(what string, fs vfs.FS, witness []byte) {
		writeFile(t, fs, witnessPath, witness)
		l := mustOpen(t, fs)
		if l.Lost() != nil {
			t.Errorf("%s %x: %v", what, witness, l.Lost())
		}
		check(t, l.close())
	}
	for at := range old {
		b := slices.Clone(old)
		b[at] ^= 0x40
		silent("flipped", killed(running), b)
		silent("cut", killed(running), old[:at])
	}
	l := mustOpen(t, running)
	silent("its segment is sealed", killed(running), old)
	l.delete(1, 1, 5, pebble.Sync)
	l.tidyAfter(0)
	silent("its segment is dropped", killed(running), old)
	check(t, l.close())
}
