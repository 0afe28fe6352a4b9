package legacy

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func TestReplay(t *testing.T) {
	stale := record(1, 0, "SET k stale")
	stale.Term = 2
	long := record(1, 5, append(slices.Repeat([]string{"XADD s * f v"}, 25_000), "XGROUP CREATE s g 0")...)
	for _, tt := range []struct {
		name    string
		records []raft.Log
		want    string
	}{
		{"the clock is the record's, and does not go back", []raft.Log{record(1, 500, "XADD s * f v"), record(1, 400, "SET k v PX 10")},
			"keys: k=v until 510; s=1 up to 500-0."},
		{"a record of another term is skipped", []raft.Log{record(1, 0, "SET k v"), stale}, "keys: k=v."},
		{"FLUSHALL", []raft.Log{record(1, 0, "SET k v", "_FLUSH", "SET l v")}, "keys: l=v."},
		{"fields that look like options", []raft.Log{record(1, 0, "XADD s 1-1 IDMPAUTO p * v")}, "keys: s=1 up to 1-1."},
		{"a read beyond today's bound", []raft.Log{long, record(1, 5, "XREADGROUP GROUP g c COUNT 21000 STREAMS s >")},
			"g at 5-20999 with 21000 pending."},
		{"a trim beyond today's bound", []raft.Log{long, record(1, 5, "XREADGROUP GROUP g c STREAMS s >", "XADD s DELREF MAXLEN 3 * f v")},
			"keys: s=3 up to 5-25000, g at 5-24999 with 2 pending."},
		{"a long read of history", []raft.Log{long, record(1, 5, "XREADGROUP GROUP g c STREAMS s >", "XREADGROUP GROUP g c STREAMS s 0")},
			"cannot be replayed exactly"},
		{"a RENAME that level 1 may have refused", []raft.Log{long, record(1, 5, "RENAME s {s}t")}, "cannot be replayed exactly"},
		{"an unknown command", []raft.Log{record(1, 0, "NONSENSE k")}, "unknown command"},
	} {
		dir := makeDir(t, "a", nil, append([]raft.Log{voters(1, "a")}, tt.records...)...)
		if got := describe(t, dir); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
