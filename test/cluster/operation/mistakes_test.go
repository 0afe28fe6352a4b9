package operation

import (
	"strings"
	"testing"

	"millrace/test/cluster"
)

// A misspelled key field is valid, but it leaves a trace where an operator looks.
func TestMistakesLeaveATrace(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	n := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--ballast=0"}}).Nodes[0]
	shows := func(verb string, wanted ...string) {
		t.Helper()
		code, out := cluster.Exec(t, append(strings.Fields(verb), "--addr", n.Addr.Client)...)
		for _, want := range wanted {
			if code != 0 || !strings.Contains(out, want) {
				t.Errorf("%s exits with %d, and should say %q:\n%s", verb, code, want, out)
			}
		}
	}
	cluster.MustPlay(t, n, "orders", "XGROUP CREATE KEY g 0 MKSTREAM ORDERED k")
	shows("stream add orders n=1", `lacks the field "k", by which the group g is ordered`)
	cluster.MustPlay(t, n, "orders", `XREADGROUP GROUP g c STREAMS KEY > => KEY,[-\d]+,n,1
		XACK KEY g ID => 1
		XPART CONVERT KEY 4 BY k FORCE
		XINFO GROUPS KEY POLICY => .*,keyless,1(,.*)?`)
	shows(`stream add orders [{"K":1},{"k":""},{"k":2},{"n":3}]`, `has "K" but lacks the field "k", by which the stream is partitioned`, "2 rows lack")
	shows("stream info orders", "2 entries so far")
	cluster.MustPlay(t, n, "orders", `until XREADGROUP GROUP g c STREAMS KEY > => .*,K,1.*`)
	shows("group info orders g", "3 entries so far")
}
