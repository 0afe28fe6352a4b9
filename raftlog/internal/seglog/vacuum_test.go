package seglog

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Deleted records lie in spare files, behind the end of a recycled file, and among live records. A vacuum removes them all, and a
// power cut right after it loses no live record.
func TestVacuum(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := mustOpen(t, fs)
	secret := bytes.Repeat([]byte("secret"), 170)
	for i := range uint64(160) {
		l.add(1, i+1, secret)
	}
	l.delete(1, 0, 160, pebble.NoSync)
	l.tidyAfter(0)
	for i := range uint64(20) {
		l.add(1, 161+i, secret)
		l.add(2, i+1, record(2, i+1, 0, 100))
	}
	l.delete(1, 0, 180, pebble.NoSync)
	if len(l.files.spares) == 0 {
		t.Fatal("no file is spare")
	}
	copied, err := l.Vacuum(t.Context(), func(uint64) {})
	if err != nil || copied == 0 || copied > 4000 {
		t.Errorf("%d bytes were copied: %v", copied, err)
	}
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	check(t, l.close())
	names, err := crashed.List("log")
	check(t, err)
	for _, name := range names {
		if bytes.Contains(readFile(t, crashed, "log/"+name), []byte("secret")) {
			t.Errorf("%s has a deleted record", name)
		}
	}
	l = mustOpen(t, crashed)
	for i := range uint64(20) {
		if got, err := l.Read(2, i+1); err != nil || !bytes.Equal(got, record(2, i+1, 0, 100)) {
			t.Errorf("record %d is %q: %v", i+1, got, err)
		}
	}
	check(t, l.Lost())
	// The second vacuum leaves an empty segment, which a start must accept.
	l.add(2, 21, secret)
	l.delete(2, 0, 21, pebble.Sync)
	_, err = l.Vacuum(t.Context(), func(uint64) {})
	check(t, err)
	position, again := l.Position(), mustOpen(t, crashed.CrashClone(vfs.CrashCloneCfg{}))
	if found := again.Found(); again.Lost() != nil || found.Records < position.Records || found.Commits < position.Commits {
		t.Errorf("a start finds %v after %v: %v", found, position, again.Lost())
	}
	check(t, again.close())
	check(t, l.close())
}

// A vacuum that lacks the room for a new segment, or for its copies, returns an error and can be repeated.
func TestVacuumOnNearlyFullDisk(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, fs)
	l.add(1, 1, record(1, 1, 0, 1000))
	vacuum := func(freeBytes uint64) error {
		fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: freeBytes})
		_, err := l.Vacuum(t.Context(), func(uint64) {})
		return err
	}
	active := l.active.Load()
	if err := vacuum(fillBytes); err == nil || l.active.Load() != active {
		t.Errorf("a segment was begun without room: %v", err)
	}
	if vacuum(2*(fillBytes+500)) == nil {
		t.Error("records were copied without room")
	}
	check(t, vacuum(2*(fillBytes+2000)))
	if got, err := l.Read(1, 1); err != nil || !bytes.Equal(got, record(1, 1, 0, 1000)) {
		t.Errorf("the record is %q: %v", got, err)
	}
	check(t, l.close())
}
