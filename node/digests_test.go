package node

import (
	"encoding/json"
	"testing"

	"millrace/internal/protocol/call"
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

// TestDigestsAreAnswered asks a replica for its digests, as a leader on another node does: without a term.
func TestDigestsAreAnswered(t *testing.T) {
	c := testConfig(t.TempDir())
	c.EnableDebug = true // more digests
	r := runNode(t, c)
	w := dial(t, r.members.addrs.Client)
	for range digestEvery + 8 {
		w.send("INCR k")
		w.line()
	}
	var got []shard.Digest
	for len(got) == 0 && t.Context().Err() == nil {
		v, err := r.shards.caller.ask(t.Context(), r.members.id, newCall(1, 0, call.Admin, [][]byte{[]byte(digestsRequest)}))
		if err != nil || v.IsErr() || json.Unmarshal(v.Str, &got) != nil {
			t.Fatalf("%s, %v", v.Str, err)
		}
	}
	if got[0].Index%digestEvery != 0 || got[0].Parts != 1 || got[0].Sum == [32]byte{} {
		t.Errorf("%+v", got[0])
	}
	if d := r.services.digests.differences(t.Context(), 1, r.replicas.get(1)); len(d) != 0 {
		t.Errorf("a single replica differs: %v", d)
	}
	if err := r.end(t); err != nil {
		t.Error(err)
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
