package state

import (
	"encoding/binary"
	"runtime"
	"testing"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// The check of an entry makes no text of its bytes, and still finds one that is cut short.
func TestCheckRecordMakesNoText(t *testing.T) {
	const size = 1 << 20
	key := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(append(keyspace.ValuePrefix(1, 1), 'e'), 1), 0)
	entry := wire.AppendBytes(wire.AppendBytes([]byte{1}, "f"), make([]byte, size))
	least := uint64(size)
	for range 5 { // other goroutines allocate too
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if err := CheckRecord(key, entry); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	if least > size/10 || CheckRecord(key, entry[:size]) == nil {
		t.Errorf("the check has allocated %d bytes, or passed a cut entry", least)
	}
}
