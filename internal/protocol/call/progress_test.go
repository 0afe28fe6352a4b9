package call

import "testing"

func TestSnapshotProgress(t *testing.T) {
	for want, p := range map[string]SnapshotProgress{
		"the leader prepares a snapshot":             {},
		"1 of 2048 MiB sent":                         {SentBytes: 1 << 20, TotalBytes: 2 << 30},
		"520 of 2048 MiB sent, 64.0 MiB/s, 24s left": {SentBytes: 520 << 20, TotalBytes: 2 << 30, Rate: 64 << 20},
		"the node installs a snapshot":               {SentBytes: 5, TotalBytes: 5, Rate: 1},
	} {
		if got := p.String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
