package migrate

import (
	"testing"
	"time"

	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

func TestTrimsAll(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	old, recent := streamid.ID{MS: uint64(now.Add(-2 * time.Hour).UnixMilli())}, streamid.ID{MS: uint64(now.UnixMilli())}
	for _, tc := range []struct {
		options string
		last    streamid.ID
		want    bool
	}{
		{"DELETE-EMPTY 1s", old, false},
		{"TRIM-MAXAGE 1h", old, true},
		{"TRIM-MAXAGE 1h", recent, false},
		{"TRIM-MAXAGE 1h", streamid.ID{MS: 7}, false}, // its age counts from the import
		{"TRIM-MAXLEN 0", recent, true},
		{"TRIM-MAXLEN 1", old, false},
		{"TRIM-MAXLEN 0 TRIM-REFS ACKED", old, false},
	} {
		if got := trimsAll(protocol.RuleFor("s "+tc.options, []byte("s")), tc.last, now); got != tc.want {
			t.Errorf("%s with the last ID %v: %t", tc.options, tc.last, got)
		}
	}
}
