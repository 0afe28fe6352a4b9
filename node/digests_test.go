package node

import (
	"encoding/json"
	"testing"

	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/replicas"
	"millrace/shard"
)

// TestDigestsAreAnswered asks a replica for its digests, as a leader on another node does: without a term.
func TestDigestsAreAnswered(t *testing.T) {
	c := testConfig(t.TempDir())
	c.EnableDebug = true // more digests
	r := runNode(t, c)
	w := dial(t, r.members.Addrs.Client)
	for range digestEvery + 8 {
		w.send("INCR k")
		w.line()
	}
	var got []shard.Digest
	for len(got) == 0 && t.Context().Err() == nil {
		v, err := r.shards.Caller.Ask(t.Context(), r.members.ID, leadercall.NewCall(1, 0, call.Admin, [][]byte{[]byte(replicas.DigestsRequest)}))
		if err != nil || v.IsErr() || json.Unmarshal(v.Str, &got) != nil {
			t.Fatalf("%s, %v", v.Str, err)
		}
	}
	if got[0].Index%digestEvery != 0 || got[0].Parts != 1 || got[0].Sum == [32]byte{} {
		t.Errorf("%+v", got[0])
	}
	if d := r.services.digests.Differences(t.Context(), 1, r.replicas.Get(1)); len(d) != 0 {
		t.Errorf("a single replica differs: %v", d)
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}
