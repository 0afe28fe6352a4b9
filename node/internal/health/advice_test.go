package health

import (
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node/placement"
)

// adviceCase is a cluster with two equal shards and three replicas, seen from node a.
type adviceCase struct {
	name string
	// nodes are letters with flags: "?" gossip misses it, "L" leaving, "D" dead, "z" in another locality, "f" its disk is full.
	nodes  string
	wanted string // by the map
	// members of both shards have the flags "?" for silent and "n" for no vote. Without members, no shard has a leader.
	members string
	want    string // the problems, one a line
}

func (c *adviceCase) problems() string {
	m := &placement.Map{Settings: placement.Settings{Replicas: 3}}
	st := admin.Status{NodeID: testID('a')}
	for i, word := range strings.Fields(c.nodes) {
		has := func(flag string) bool { return strings.Contains(word[1:], flag) }
		n := placement.Node{ID: testID(word[0]), Joined: uint64(i + 1), State: placement.Active, GossipAddr: word[:1] + ":7946"}
		ns := admin.NodeStatus{ID: n.ID, PeerAddr: word[:1] + ":7947", Alive: !has("?")}
		switch {
		case has("L"):
			n.State = placement.Leaving
		case has("D"):
			n.State = placement.Dead
		case has("z"):
			ns.Locality = "zone=z"
		case has("f"):
			ns.DiskBytes, ns.DiskUsedBytes = 1, 1
		}
		if ns.State = n.State.String(); strings.Contains(c.members, word[:1]) {
			ns.Replicas, ns.Bytes = 2, 2<<20
		}
		m.Nodes, st.Nodes = append(m.Nodes, n), append(st.Nodes, ns)
	}
	for id := uint32(1); id <= 2; id++ {
		placed, s := placement.Shard{ID: id, Founded: true}, admin.ShardStatus{ID: id, Bytes: 1 << 20}
		for word := range strings.FieldsSeq(c.wanted) {
			placed.Replicas = append(placed.Replicas, testID(word[0]))
		}
		for word := range strings.FieldsSeq(c.members) {
			s.Leader = st.NodeID
			s.Replicas = append(s.Replicas, admin.ReplicaStatus{Node: testID(word[0]), Voter: !strings.Contains(word, "n"), Reached: !strings.Contains(word, "?")})
		}
		m.Shards, st.Shards = append(m.Shards, placed), append(st.Shards, s)
	}
	var got admin.Problems
	newAdvisor(&st, placement.NewTable(m)).problems(&got)
	var lines []string
	for _, p := range got {
		lines = append(lines, string(p.Severity)+" "+p.Code+": "+p.String())
	}
	return strings.Join(lines, "\n")
}

func TestAdvice(t *testing.T) {
	const (
		lost    = "warning node-unreachable: node cccccccc: gossip does not reach it; start it. If it is lost for good, "
		addNode = "start a new node on an empty directory with --join a:7946, and then run millrace node replace "
		leaves  = "warning node-leaving: node cccccccc is down, leaves the cluster, and still has 2 replicas; "
	)
	for _, c := range []adviceCase{
		{"all is well", "a b c", "a b c", "a b c", ""},
		{"just killed", "a b c", "a b c", "a b c?", "warning replica-silent: node cccccccc (c:7947) does not answer, although gossip has not missed it; " + admin.ReplicaSilent.Remedy},
		{"one of three", "a b c?", "a b c", "a b c?", lost + addNode + "cccccccc NEW"},
		{"one of three, in a locality", "a b c?z", "a b c", "a b c?", lost + strings.Replace(addNode, ",", " --locality zone=z,", 1) + "cccccccc NEW"},
		{"one of two", "a c?", "a c", "a cn?", lost + "start 2 new nodes on empty directories with --join a:7946, and then run millrace node replace cccccccc NEW"},
		{"the new node has joined", "a b c? d", "a b c", "a b c?", lost + "run millrace node replace cccccccc dddddddd"},
		{"the new node is elsewhere", "a b c? dz", "a b c", "a b c?", lost + "run millrace node decommission cccccccc"},
		{"the new node has no room", "a b c? df", "a b c", "a b c?", lost + addNode + "cccccccc NEW"},
		{"a node without replicas", "a b c? d", "a b d", "a b d", lost + "run millrace node decommission cccccccc"},
		{"no majority", "a b c?", "a b c", "", "warning node-unreachable: node cccccccc: gossip does not reach it; start it"},
		{"only gossip fails", "a b c?", "a b c", "a b c", "warning node-unreachable: node cccccccc answers, but gossip does not reach it; if that lasts, let TCP and UDP pass to c:7946"},
		{"the copies run", "a b c?L d", "a b d", "a b c? dn", leaves + "wait, and stop no other node before it has gone"},
		{"the new node dies", "a b c?L d?", "a b d", "a b c? dn?", leaves + "that goes on when node dddddddd is back or taken out\n" +
			strings.ReplaceAll(lost, "cccccccc", "dddddddd") + addNode + "dddddddd NEW"},
		{"a living node leaves", "a b cL d", "a b d", "a b c", "notice node-leaving: node cccccccc leaves the cluster, and still has 2 replicas; " +
			"wait until it can be stopped, or keep it with millrace node undrain cccccccc\n" +
			"warning replica-missing: node dddddddd has no replica of shard 1, shard 2 yet; " + admin.ReplicaMissing.Remedy},
		{"the vote comes next", "a b d", "a b d", "a b dn", "warning replica-missing: node dddddddd has no vote in shard 1, shard 2 yet; wait, and stop no other node before"},
		{"declared dead", "a b c?D d", "a b d", "a b c? dn", "warning node-dead: node cccccccc is dead, and still has 2 replicas; wait, and stop no other node before it has gone"},
		{"dead and replaced", "a b c?D d", "a b d", "a b d", "notice node-dead: node cccccccc is dead, and other nodes have its replicas; start it. If it is lost for good, run millrace node forget cccccccc"},
	} {
		if got := c.problems(); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}
