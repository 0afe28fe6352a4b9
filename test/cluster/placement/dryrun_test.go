package placement

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestDecommissionAsForetold checks that a dry run changes nothing, and that the decommission then moves what it has named.
func TestDecommissionAsForetold(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--ballast=0", "--replicas=1"}})
	old := c.Nodes[0]
	cluster.MustExec(t, 3, "node", "decommission", old.ID(), "--dry-run", cluster.AddrFlag(c))
	cluster.MustExec(t, 0, "cluster", "set", "balance", "off", cluster.AddrFlag(c))
	heir := c.Add()
	c.WaitHealthy()
	var moves []admin.Move
	var shards []admin.ShardStatus
	conn := cluster.AdminConn(t, old)
	v, err := conn.Do("MILLRACE", "NODE", "CANLEAVE", old.ID())
	if err != nil || json.Unmarshal(v.Str, &moves) != nil {
		t.Fatal(v, err)
	}
	if out := cluster.MustExec(t, 0, "node", "decommission", old.ID(), "--dry-run", cluster.AddrFlag(c)); !strings.Contains(out, heir.ID()[:8]) {
		t.Errorf("the dry run does not name the other node:\n%s", out)
	}
	if out := cluster.MustExec(t, 0, "node", "list", cluster.AddrFlag(c)); strings.Contains(out, "leaving") {
		t.Fatalf("the dry run has changed a node:\n%s", out)
	}
	cluster.MustExec(t, 0, "node", "decommission", old.ID(), "--wait", cluster.AddrFlag(c))
	if err := conn.Operate(&shards, "SHARD", "LIST"); err != nil {
		t.Fatal(err)
	}
	for _, m := range moves {
		i := slices.IndexFunc(shards, func(s admin.ShardStatus) bool { return s.ID == m.Shard })
		if m.What == "replica" && !shards[i].Has(m.To) || m.What == "leadership" && shards[i].Leader != m.To {
			t.Errorf("%+v has not happened: %+v", m, shards[i])
		}
	}
	if len(moves) < 3 {
		t.Errorf("the moves lack the vote, a replica or a leadership: %+v", moves)
	}
}
