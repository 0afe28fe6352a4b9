package health

import (
	"strings"
	"testing"

	"millrace/admin"
)

// leavingStatus returns a cluster in which node a has two shards of 50 MiB. Node b has the first of them too.
func leavingStatus(others ...admin.NodeStatus) admin.Status {
	return admin.Status{
		Nodes: append(others, nodeWithRoom("a", "zone=a", 900)),
		Shards: []admin.ShardStatus{
			{ID: 1, Leader: "a", Bytes: 50 << 20, Replicas: []admin.ReplicaStatus{{Node: "a"}, {Node: "b"}}},
			{ID: 2, Leader: "a", Bytes: 50 << 20, Replicas: []admin.ReplicaStatus{{Node: "a"}}},
		},
	}
}

func nodeWithRoom(id, zone string, freeMiB uint64) admin.NodeStatus {
	return admin.NodeStatus{ID: id, State: "active", Alive: true, Locality: zone, DiskBytes: 1 << 30, DiskUsedBytes: 1<<30 - freeMiB<<20}
}

func TestUnfitHeirs(t *testing.T) {
	node := nodeWithRoom
	drained, drainedFull := node("d", "", 900), node("e", "zone=a", 1)
	drained.Drained, drainedFull.Drained = true, true
	for _, c := range []struct {
		what       string
		st         admin.Status
		heir, want string
	}{
		{"one each", leavingStatus(node("b", "", 60), node("c", "", 60)), "", ""},
		{"too little", leavingStatus(node("b", "", 59), node("c", "", 60)), "", "shard 2 needs 60 MiB, and node b would have only 59 MiB"},
		{"room where the shard is already", leavingStatus(node("b", "", 900), node("c", "", 59)), "", "shard 1 needs"},
		{"room on a drained node", leavingStatus(drained, node("c", "", 100)), "", "only 40 MiB"},
		{"an unreachable node", leavingStatus(admin.NodeStatus{ID: "d", State: "active"}, node("c", "", 100)), "", "only 40 MiB"},
		{"an heir gets all", leavingStatus(node("b", "", 900), node("c", "zone=a", 100)), "c", "node c would have only 40 MiB"},
		{"a drained node is the only one", leavingStatus(drainedFull), "", "node e would have only 1 MiB"},
		{"a drained heir", leavingStatus(drainedFull, node("c", "", 900)), "e", "node e would have only 1 MiB"},
		{"an heir elsewhere", leavingStatus(node("b", "zone=b", 900)), "b", "same place"},
		{"a disk of unknown size", leavingStatus(admin.NodeStatus{ID: "c", State: "active", Alive: true}), "", ""},
	} {
		got := UnfitHeirs(c.st, "a", c.heir)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

func TestWaitsFor(t *testing.T) {
	b, away := nodeWithRoom("b", "", 900), admin.NodeStatus{ID: "c", State: "active"}
	moving, unled := leavingStatus(b), leavingStatus(away)
	moving.Shards[1].Unsettled = "waits until node b has its copy"
	unled.Shards[0].Leader = ""
	for want, st := range map[string]admin.Status{
		"shard 1 comes next": leavingStatus(nodeWithRoom("c", "", 900)),
		"shard 2 comes next": leavingStatus(b, away),
		"shard 1 has nowhere to go while node c is drained or unreachable": leavingStatus(away),
		"shard 2 waits until node b has its copy":                          moving,
		"shard 1 has no leader":                                            unled,
		"":                                                                 {},
	} {
		if got := waitsFor("a", st.Nodes, st.Shards); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
