package disk

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Small writes to a table reach the file in pieces. Each way to sync or close it writes the rest, or fails if the disk is full.
func TestTablesAreWrittenInPieces(t *testing.T) {
	const block, blocks = 4096, 2*tablePiece/4096 + 1
	for name, end := range map[string]func(vfs.File) error{
		"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData, "Close": vfs.File.Close,
		"SyncTo": func(f vfs.File) error { _, err := f.SyncTo(block); return err },
	} {
		for _, room := range []int{3, 2} { // writes
			mem, writes := vfs.NewMem(), 0
			f, err := tableFS{errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileWrite {
					if writes++; writes > room {
						return syscall.ENOSPC
					}
				}
				return nil
			}))}.Create("000001.sst", vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			for range blocks {
				if _, err := f.Write(make([]byte, block)); err != nil {
					t.Fatal(err)
				}
			}
			err = end(f)
			info, _ := mem.Stat("000001.sst")
			if room == 2 && !errors.Is(err, syscall.ENOSPC) || room == 3 && (err != nil || info.Size() != block*blocks) {
				t.Errorf("%s with room for %d writes: %v, %d bytes", name, room, err, info.Size())
			}
		}
	}
}
