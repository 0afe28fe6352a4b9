package offline

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/node/placement"
)

func testID(c byte) string { return strings.Repeat(string(c), 40) }

// Nodes and replicas of the surveys in planCases.
var (
	nodeA, nodeB, nodeX, nodeY = testID('a'), testID('b'), testID('c'), testID('d')
	three                      = []string{nodeA, nodeX, nodeY} // the voters of most shards
	metaOnA                    = rep(0, 5, 9, three...)
)

func rep(shard uint32, term, index uint64, voters ...string) SurveyedReplica {
	return SurveyedReplica{Shard: shard, LastTerm: term, LastIndex: index, Voters: voters}
}

func damaged(r SurveyedReplica) SurveyedReplica {
	r.Problem = "damaged"
	return r
}

// surveyOf returns the survey of a node in a cluster with two data shards.
func surveyOf(id string, replicas ...SurveyedReplica) Survey {
	return Survey{Format: recoveryFormat, NodeID: id, ClusterID: testID('e'), Shards: []uint32{1, 2}, Replicas: replicas}
}

// planCases show from which replica each shard goes on.
var planCases = []struct {
	name    string
	surveys []Survey
	accept  bool
	want    string // "shard=node …"
	err     error
	text    string // expected in the error
}{
	{"one survivor", []Survey{surveyOf(nodeA, metaOnA, rep(1, 2, 3, three...), rep(2, 2, 3, three...))}, false, "0=a 1=a 2=a", nil, ""},
	{"the greater last term wins", []Survey{surveyOf(nodeA, metaOnA, rep(1, 2, 99, three...), rep(2, 3, 1, three...)),
		surveyOf(nodeB, rep(1, 3, 5, three...), rep(2, 2, 50, three...))},
		false, "0=a 1=b 2=a", nil, ""},
	{"then the greater last index", []Survey{surveyOf(nodeA, metaOnA, rep(1, 2, 5, three...), rep(2, 2, 5, three...)),
		surveyOf(nodeB, rep(1, 2, 6, three...), rep(2, 2, 4, three...))},
		false, "0=a 1=b 2=a", nil, ""},
	{"equal logs are spread over the nodes", []Survey{surveyOf(nodeA, metaOnA, rep(1, 2, 5, three...), rep(2, 2, 5, three...)),
		surveyOf(nodeB, metaOnA, rep(1, 2, 5, three...), rep(2, 2, 5, three...))},
		false, "0=a 1=b 2=a", nil, ""},
	{"a damaged replica does not count", []Survey{surveyOf(nodeA, metaOnA, damaged(rep(1, 9, 9, three...)), rep(2, 2, 5, three...)),
		surveyOf(nodeB, rep(1, 2, 5, three...))},
		false, "0=a 1=b 2=a", nil, ""},
	{"a shard is lost", []Survey{surveyOf(nodeA, metaOnA, rep(1, 2, 5, three...))}, false, "", ErrPlan, "shard 2"},
	{"the loss of a shard is accepted", []Survey{surveyOf(nodeA, metaOnA, rep(1, 2, 5, three...))}, true, "0=a 1=a lost 2=a", nil, ""},
	{"the map is lost", []Survey{surveyOf(nodeA, rep(1, 2, 5, three...), rep(2, 2, 5, three...))}, true, "", ErrPlan, "shard 0"},
	{"a majority survives", []Survey{surveyOf(nodeA, rep(0, 1, 1, nodeA, nodeX), rep(1, 1, 1, nodeA, nodeB, nodeY), rep(2, 1, 1, nodeB, nodeA, nodeX)), surveyOf(nodeB), surveyOf(nodeX)}, false, "", ErrNoNeed, ""},
	{"half of the voters is no majority", []Survey{surveyOf(nodeA, rep(0, 1, 1, nodeA), rep(1, 1, 1, nodeA), rep(2, 1, 1, nodeA, nodeB))}, false, "0=a 1=a 2=a", nil, ""},
	{"no surveys", nil, true, "", ErrPlan, "no surveys"},
	{"one node twice", []Survey{surveyOf(nodeA, metaOnA), surveyOf(nodeA, metaOnA)}, true, "", ErrPlan, "two surveys"},
	{"two clusters", []Survey{surveyOf(nodeA, metaOnA), {Format: recoveryFormat, NodeID: nodeB, ClusterID: testID('f')}}, true, "", ErrPlan, "two clusters"},
	{"a newer format", []Survey{{Format: recoveryFormat + 1}}, true, "", ErrPlan, "format"},
}

func TestPlanRecovery(t *testing.T) {
	for _, tc := range planCases {
		t.Run(tc.name, func(t *testing.T) {
			p, err := PlanRecovery(tc.surveys, tc.accept)
			if !errors.Is(err, tc.err) || err != nil && !strings.Contains(err.Error(), tc.text) {
				t.Fatal(err)
			}
			if err != nil {
				return
			}
			var got []string
			for _, k := range p.Keep {
				got = append(got, fmt.Sprintf("%d=%c", k.Shard, k.Node[0]))
			}
			for _, l := range p.Lost {
				got = append(got, fmt.Sprintf("lost %d=%c", l.Shard, l.Node[0]))
			}
			if strings.Join(got, " ") != tc.want {
				t.Errorf("%s, want %s", strings.Join(got, " "), tc.want)
			}
			if err := p.check(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestRewrittenMap shows that the new map has the survivors as its nodes, that each shard
// stays where it is kept, and that a lost shard is founded again.
func TestRewrittenMap(t *testing.T) {
	a, x := testID('a'), testID('c')
	m := &placement.Map{
		Version: 7, Level: 1, ClusterID: testID('e'), Settings: placement.Settings{Shards: 2, Replicas: 2, Expect: 1},
		Nodes: []placement.Node{
			{ID: a, PeerAddr: "h:1", ClientAddr: "h:2", Joined: 1, State: placement.Leaving, Levels: level.Served},
			{ID: x, PeerAddr: "h:3", ClientAddr: "h:4", Joined: 2, State: placement.Active, Levels: level.Served},
		},
		Shards: []placement.Shard{
			{ID: 1, First: 0, Last: 99, Version: 3, Founded: true, Founders: []string{x, a}, Replicas: []string{x, a}, Preferred: x},
			{ID: 2, First: 100, Last: placement.Slots - 1, Version: 3, Founded: true, Founders: []string{x}, Replicas: []string{x}, Parent: 1},
		},
	}
	if err := m.Check(); err != nil {
		t.Fatal(err)
	}
	p := RecoveryPlan{
		Format: recoveryFormat, OldCluster: m.ClusterID, NewCluster: testID('f'), Survivors: []string{a},
		Keep: []SeenReplica{{Shard: 0, Node: a}, {Shard: 1, Node: a}},
	}
	if _, err := p.rewrite(m); !errors.Is(err, ErrPlan) {
		t.Errorf("a plan that leaves a shard out: %v", err)
	}
	p.Lost = []LostShard{{Shard: 2, Node: a}}
	got, err := p.rewrite(m)
	if err != nil {
		t.Fatal(err)
	}
	if got.ClusterID != p.NewCluster || got.Version != 8 || got.Node(a).State != placement.Active || got.Shard(2).Parent != 0 || got.Node(x).State != placement.Removed {
		t.Errorf("%v", got)
	}
	if s := got.Shard(1); !s.Founded || len(s.Replicas) != 1 || s.Replicas[0] != a || s.Preferred != a {
		t.Errorf("%+v", s)
	}
	if s := got.Shard(2); s.Founded || s.Founders[0] != a || s.Replicas[0] != a {
		t.Errorf("%+v", s)
	}
	if again, err := p.rewrite(got); err != nil || again.Version != 8 {
		t.Errorf("rewritten again: version %d, %v", again.Version, err)
	}
	if m.ClusterID == got.ClusterID || m.Node(a).State != placement.Leaving {
		t.Error("the old map was changed")
	}
}

// TestRestoredMap shows that a restored cluster has one node, and expects as many as the old one had.
func TestRestoredMap(t *testing.T) {
	m := &placement.Map{Settings: placement.Settings{Replicas: 3, Expect: 1}, Shards: []placement.Shard{{ID: 1, Replicas: three}}}
	for i, id := range three {
		m.Nodes = append(m.Nodes, placement.Node{ID: id, Joined: uint64(i + 1), State: placement.Active})
	}
	for range 2 { // the second backup is of a restored cluster
		m = restoredMap(m, datadir.Identity{NodeID: nodeB})
		if len(m.Nodes) != 1 || m.Settings.Expect != 3 || !slices.Equal(m.Shards[0].Replicas, []string{nodeB}) {
			t.Fatalf("%+v", m)
		}
	}
}
