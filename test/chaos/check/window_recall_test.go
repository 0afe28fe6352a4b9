package check

import (
	"path/filepath"
	"testing"
	"time"
)

// A read takes two entries and returns only the second. That is right only if the first was deleted before the reply.
func TestRecalledReadLacksADeletedEntry(t *testing.T) {
	first, second := ID{MS: 1}, ID{MS: 2}
	for deletedAt, want := range map[time.Duration]Verdict{30: Linearizable, 60: NotLinearizable} {
		var w Window
		w.Record(0, Op{Kind: AddTwo, Payload: []string{"a", "b"}, IDs: []ID{first, second}, N: 2}, 1, 2)
		w.Record(1, Op{Kind: Take, Count: 2, IDs: []ID{second}}, 10, 50)
		w.Record(0, Op{Kind: Pending, N: 2}, 20, 21)
		w.Record(0, Op{Kind: Delete, Target: first, N: 1}, deletedAt, deletedAt+1)
		if got, err := w.Check(nil, time.Minute, filepath.Join(t.TempDir(), "page")); got != want || err != nil {
			t.Errorf("with a deletion at %d, the window is %v: %v", deletedAt, got, err)
		}
	}
}
