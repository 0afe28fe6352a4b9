package test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// manyPending returns a nodeRig with the stream and the groups of AddPending.
func manyPending(t testing.TB, n, groups int) *statetest.Rig {
	t.Helper()
	r := nodeRig(t)
	r.AddPending(n, groups)
	return r
}

// BenchmarkManyIDs measures commands that touch many entries of a stream of 20,000 with
// two groups, all of them pending in both. Each runs once on a fresh stream.
func BenchmarkManyIDs(b *testing.B) {
	const entries, many = 20_000, 10_000
	ids := statetest.IDList(1, many, 1)
	var backward strings.Builder
	for i := many; i > 0; i-- {
		fmt.Fprintf(&backward, " %d-0", i)
	}
	for _, bench := range []struct{ name, line string }{
		{"XTRIM-DELREF", "XTRIM s MAXLEN 0 DELREF"},
		{"XTRIM-ACKED", "XTRIM s MAXLEN 0 ACKED"},
		{"XDEL", "XDEL s" + ids},
		{"XDEL-backward", "XDEL s" + backward.String()},
		{"XDEL-every-2nd", "XDEL s" + statetest.IDList(1, many, 2)},
		{"XDELEX-DELREF", fmt.Sprintf("XDELEX s DELREF IDS %d%s", many, ids)},
		{"XDELEX-ACKED", fmt.Sprintf("XDELEX s ACKED IDS %d%s", many, ids)},
		{"XACK", "XACK s g0" + ids},
		{"XACK-backward", "XACK s g0" + backward.String()},
		{"XACK-every-2nd", "XACK s g0" + statetest.IDList(1, many, 2)},
		{"XACKDEL-DELREF", fmt.Sprintf("XACKDEL s g0 DELREF IDS %d%s", many, ids)},
		{"XNACK", fmt.Sprintf("XNACK s g0 FAIL IDS %d%s", many, ids)},
		{"XCLAIM", "XCLAIM s g0 d 0" + ids},
		{"XCLAIM-JUSTID", "XCLAIM s g0 d 0" + ids + " JUSTID"},
		{"XAUTOCLAIM", fmt.Sprintf("XAUTOCLAIM s g0 d 0 0 COUNT %d", many)},
		{"XREADGROUP-history", fmt.Sprintf("XREADGROUP GROUP g0 c COUNT %d STREAMS s 0", many)},
		{"XREADGROUP-CLAIM", fmt.Sprintf("XREADGROUP GROUP g0 d COUNT %d CLAIM 0 STREAMS s >", many)},
		{"DELCONSUMER", "XGROUP DELCONSUMER s g0 c"},
	} {
		b.Run(bench.name, func(b *testing.B) {
			argv := statetest.Argv(strings.Fields(bench.line)...)
			var took time.Duration
			for range b.N {
				b.StopTimer()
				r := manyPending(b, entries, 2)
				b.StartTimer()
				start := time.Now()
				if v := r.Apply(argv)[0]; v.IsErr() {
					b.Fatal(v)
				}
				took += time.Since(start)
				b.StopTimer()
				if err := state.Check(pebblekv.Reader{R: r.DB}, 0, kv.Slots-1); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
			}
			b.ReportMetric(float64(took.Microseconds())/1000/float64(b.N), "ms/command")
		})
	}
}
