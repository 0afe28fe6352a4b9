package test

import (
	"strings"
	"testing"

	"millrace/state/statetest"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

func TestADraftRestsUntilItIsAdopted(t *testing.T) {
	r := statetest.NewRig(t)
	for _, line := range []string{"XADD a 1-1 k v", "XADD a DELAY 1000 * k w", "XGROUP CREATE a g 0", "XREADGROUP GROUP g c STREAMS a >", "SET b old"} {
		r.Do(line)
	}
	draft, piece := string(protocol.StreamDraftName("t", []byte("b"))), string(r.Do("DUMP a").Str)
	options := string(protocol.DraftOptions(&rdb.Stream{Fence: 7, Compact: []byte("k")}))
	want := func(reply string, words ...string) {
		t.Helper()
		if got := r.Run(statetest.Argv(words...)); !strings.HasPrefix(string(got.Str), reply) {
			t.Fatalf("%s: got %v, want %s", words[0], got, reply)
		}
	}
	want("OK", "_XLOAD", draft, "1", piece)
	r.NowMS += 2000
	r.Do("_DUE")
	want("BUSYKEY", "_XADOPT", draft, "b", "1", "0", options)
	want("ERR the draft is missing", "_XADOPT", draft, "b", "2", "0", options, "REPLACE")
	want("OK", "_XADOPT", draft, "b", "1", "0", options, "REPLACE")
	r.WantShown("XRANGE b - +", `[["1-1", ["k", "v"]]]`)
	r.WantShown("PTTL b", r.Show("PTTL a"))
	want("FENCED", "XADD", "b", "*", "k", "v")
	r.Do("_DUE")
	r.WantShown("XLEN b", r.Show("XLEN a"))
	r.Check(t)
}
