package txn

import (
	"testing"

	"millrace/internal/format/intent"
)

func TestFloor(t *testing.T) {
	const nowMS = 1_000_000
	now, old := intent.FirstSeq(nowMS), intent.FirstSeq(nowMS-keepReceiptsMS)
	for _, c := range []struct {
		name      string
		low, want uint64
	}{
		{"an old intent is open", old - 5, old - 5},
		{"young ones keep their receipts", now + 100, old},
		{"time stands still", now + keepReceipts + 7, now + 7},
	} {
		if got := (&ledger{low: c.low}).floor(nowMS); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}
