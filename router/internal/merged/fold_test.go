package merged

import (
	"testing"

	"millrace/internal/state/streams"
	"millrace/resp"
)

func TestBusyKeysHideNoLimit(t *testing.T) {
	none, keys, rate := resp.Null(), resp.BulkString("key-pending"), resp.BulkString("rate")
	for want, partitions := range map[string][]resp.Value{"": {none, rate, resp.BulkString(streams.HeldByNothing)}, "key-pending": {none, keys}, "rate": {keys, rate, none}} {
		if got := foldHeldBy(partitions); string(got.Str) != want || got.IsNull() != (want == "") {
			t.Errorf("held by %v, want %q", got, want)
		}
	}
}
