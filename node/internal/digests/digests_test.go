package digests

import (
	"testing"

	"millrace/shard"
)

// TestFirstDifference compares digests of the same part at the same index only.
func TestFirstDifference(t *testing.T) {
	digest := func(index, part, parts uint64, sum byte) shard.Digest {
		return shard.Digest{Index: index, Part: part, Parts: parts, Sum: [32]byte{sum}}
	}
	own := []shard.Digest{digest(10, 0, 2, 1), digest(20, 1, 2, 2)}
	for _, tc := range []struct {
		what   string
		theirs []shard.Digest
		want   uint64
	}{
		{"equal", own, 0},
		{"none", nil, 0},
		{"at other indexes", []shard.Digest{digest(30, 0, 2, 9)}, 0},
		{"of other parts", []shard.Digest{digest(20, 0, 2, 9), digest(20, 1, 4, 9)}, 0},
		{"different", []shard.Digest{digest(10, 0, 2, 1), digest(20, 1, 2, 9)}, 20},
	} {
		if got := firstDifference(own, tc.theirs); got != tc.want {
			t.Errorf("%s: %d, want %d", tc.what, got, tc.want)
		}
	}
}

// TestComparisons compares a shard at the first looks after a new sample, and then once in a digestInterval.
func TestComparisons(t *testing.T) {
	var c comparisons
	got := ""
	for look := range 16 {
		got += map[bool]string{true: "x", false: "."}[c.due([]shard.Digest{{Index: uint64(1 + look/13)}})]
	}
	if want := "xxx..x.....x.xxx"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
