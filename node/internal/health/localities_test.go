package health

import (
	"fmt"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node/placement"
)

// zonedMap returns a map with the nodes a, b, c and so on, in the given zones. Shard 1 is on the first three.
func zonedMap(zones string) *placement.Map {
	m := &placement.Map{Settings: placement.Settings{Replicas: 3}, Shards: []placement.Shard{{ID: 1, Replicas: []string{"a", "b", "c"}}}}
	for i, z := range zones {
		m.Nodes = append(m.Nodes, placement.Node{ID: string(rune('a' + i)), Locality: "zone=" + string(z), State: placement.Active, Joined: uint64(i + 1)})
	}
	return m
}

func TestCrowdProblems(t *testing.T) {
	voters := []admin.ReplicaStatus{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}, {Node: "d"}}
	for _, c := range []struct {
		zones string
		shard uint32
		want  string
	}{
		{"1231", 1, ""},
		{"1122", 1, ""},
		{"1112", 1, "notice: shard 1 has replicas in one place"},
		{"1123", 1, "notice: shard 1 has a majority of its voters in zone=1,"},
		{"1112", placement.MetaShard, ""},
		{"1123", placement.MetaShard, "notice: the cluster map has a majority of its voters in zone=1,"},
	} {
		var problems admin.Problems
		crowdProblems(&admin.ShardStatus{ID: c.shard, Replicas: voters}, zonedMap(c.zones), &problems)
		got := ""
		for _, p := range problems {
			got += fmt.Sprintf("%s: %s", p.Severity, p.Text)
		}
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("zones %s, shard %d: %q, want %q", c.zones, c.shard, got, c.want)
		}
	}
}
