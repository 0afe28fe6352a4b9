package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/node/internal/fitness"
	"millrace/node/internal/logwitness"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/internal/space"
	"millrace/node/placement"
	"millrace/shard/witness"
)

// ledWith returns shard 1 with a healthy leader and one more replica.
func ledWith(r admin.ReplicaStatus) []admin.ShardStatus {
	return []admin.ShardStatus{{ID: 1, Leader: "a", Replicas: []admin.ReplicaStatus{{Node: "a", Voter: true, Reached: true}, r}}}
}

// nodesNamed returns active nodes, each at an address of its own.
func nodesNamed(ids ...string) (nodes []placement.Node) {
	for _, id := range ids {
		nodes = append(nodes, placement.Node{ID: id, PeerAddr: id + ":7947", State: placement.Active})
	}
	return nodes
}

// onlyMe returns the node "me" of a cluster with two shards.
func onlyMe() *members.Roster {
	ms := &members.Roster{ID: "me", Maps: placement.NewHolder()}
	ms.Maps.Publish(&placement.Map{
		Version: 1, ClusterID: testID('e'), Nodes: nodesNamed("a", "b", "me"),
		Shards: []placement.Shard{{ID: 1, Last: 99}, {ID: 2, First: 100, Last: 16383}},
	})
	return ms
}

func TestOnlyARestartGivesUpOnALeader(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ms := onlyMe()
			ms.Restarted = restarted
			h := New(Env{Members: ms, Misfits: func() []string { return nil }, Fitness: &fitness.Watch{Failure: flushesWork}, Replicas: replicas.New(ms, nil), Leaders: placement.NewLeaders(), CutOff: new(fitness.CutOff)})
			if time.Sleep(time.Hour); h.Ready() == nil {
				t.Error("ready without any leader")
			}
			h.env.Leaders.Learn(1, "a", 1)
			for _, want := range []bool{false, restarted} {
				caughtUp := h.catchUp.check(ms, func() []admin.ShardStatus { return []admin.ShardStatus{{ID: 1, Leader: "a"}, {ID: 2}} })
				if ready := h.Ready(); (ready == nil) != want || (caughtUp == nil) != want {
					t.Errorf("restarted %t: %v and %v, want success: %t", restarted, ready, caughtUp, want)
				}
				time.Sleep(leaderPatience)
			}
			elected := ledWith(admin.ReplicaStatus{Node: "me", Voter: true, Reached: true, Lag: 5000})
			elected[0].ID = 2
			if h.catchUp.check(ms, func() []admin.ShardStatus { return elected }) == nil || h.catchUp.partly.Load() {
				t.Error("caught up, although the shard has a leader again that finds it behind")
			}
		})
	}
}

func TestCatchUp(t *testing.T) {
	for _, tc := range []struct {
		name   string
		shards []admin.ShardStatus
		want   string
	}{
		{"no cluster", nil, "in no cluster"},
		{"no leader", []admin.ShardStatus{{ID: 1}}, "shard 1: no leader answers"},
		{"not reached", ledWith(admin.ReplicaStatus{Node: "me", Voter: true}), "does not reach this node"},
		{"behind", ledWith(admin.ReplicaStatus{Node: "me", Voter: true, Reached: true, Lag: 5000}), "5000 records behind"},
		{"up to date", ledWith(admin.ReplicaStatus{Node: "me", Voter: true, Reached: true, Lag: admin.HealthyLag}), "<nil>"},
		{"a new copy without a vote", ledWith(admin.ReplicaStatus{Node: "me", Reached: true, Lag: 5000}), "<nil>"},
		{"the map is from before a replacement", ledWith(admin.ReplicaStatus{Node: "new", Voter: true}), "map lacks node new"},
		{"another node is down", ledWith(admin.ReplicaStatus{Node: "b", Voter: true}), "<nil>"},
	} {
		var c catchUp
		first := c.check(onlyMe(), func() []admin.ShardStatus { return tc.shards })
		if !strings.Contains(fmt.Sprint(first), tc.want) {
			t.Errorf("%s: %v, want %s", tc.name, first, tc.want)
		}
		// Only success is remembered.
		if later := c.check(onlyMe(), func() []admin.ShardStatus { return nil }); (later == nil) != (first == nil) {
			t.Errorf("%s: first %v, later %v", tc.name, first, later)
		}
	}
}

func TestNewNodeWaitsForCopies(t *testing.T) {
	for _, tc := range []struct {
		name              string
		placed, voters    int
		restarted, paused bool
		want              bool
	}{
		{name: "just restored", placed: 1, voters: 1},
		{name: "placed", placed: 3, voters: 1},
		{name: "half copied", placed: 3, voters: 2},
		{name: "copied", placed: 3, voters: 3, want: true},
		{name: "moves are paused", placed: 1, voters: 1, paused: true, want: true},
		{name: "a restart", placed: 3, voters: 1, restarted: true, want: true},
	} {
		ids := []string{"a", "b", "me"}
		m := &placement.Map{Version: 1, ClusterID: testID('e'), Shards: []placement.Shard{{ID: 1, Last: 16383, Replicas: ids[:tc.placed]}}}
		m.Settings.Replicas, m.Settings.MovesPaused = 3, tc.paused
		shard := admin.ShardStatus{ID: 1, Leader: "a"}
		for i, id := range ids {
			m.Nodes = append(m.Nodes, nodesNamed(id)...)
			shard.Replicas = append(shard.Replicas, admin.ReplicaStatus{Node: id, Voter: i < tc.voters, Reached: true})
		}
		ms := &members.Roster{ID: "me", Maps: placement.NewHolder(), Restarted: tc.restarted}
		ms.Maps.Publish(m)
		if err := new(catchUp).check(ms, func() []admin.ShardStatus { return []admin.ShardStatus{shard} }); (err == nil) != tc.want {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}

// A node has restarted at the address of a removed one. If its directory has just come back, that removal is a step before its vote
// returns. But the removal may also be long ago, and then the node must not wait for a copy or for another node.
func TestReturnedNodeWaitsForItsVote(t *testing.T) {
	const data = 1
	for _, tc := range []struct {
		name              string
		shard             uint32
		voters, nonVoters string
		copied, leaves    bool
		want              bool
	}{
		{name: "no vote on the map yet", voters: "a b", nonVoters: "me"},
		{name: "no vote in a shard yet", shard: data, voters: "a b", nonVoters: "me", copied: true},
		{name: "its vote is back", voters: "a b me", want: true},
		{name: "another node has the vote", voters: "a b c", nonVoters: "me", want: true},
		{name: "another node lacks its vote", voters: "a me", nonVoters: "b", want: true},
		{name: "its vote waits for another new node", voters: "a b c", nonVoters: "d me", want: true},
		{name: "its vote waits for a copy", shard: data, voters: "a b", nonVoters: "me", want: true},
		{name: "it leaves, and gets no vote", voters: "a b", nonVoters: "c me", leaves: true, want: true},
	} {
		s := admin.ShardStatus{ID: tc.shard, Leader: "a"}
		voters := strings.Fields(tc.voters)
		nodes := slices.Concat(voters, strings.Fields(tc.nonVoters))
		for _, id := range nodes {
			r := admin.ReplicaStatus{Node: id, Voter: slices.Contains(voters, id), Reached: true}
			if tc.copied {
				r.Applied = 1
			}
			s.Replicas = append(s.Replicas, r)
		}
		m := &placement.Map{Version: 1, ClusterID: testID('e'), Shards: []placement.Shard{{ID: data, Last: 16383, Replicas: []string{"a", "b", "me"}}}}
		m.Settings.Replicas = 3
		m.Nodes = append(nodesNamed(slices.Sorted(slices.Values(nodes))...), placement.Node{ID: "old", PeerAddr: "me:7947", State: placement.Removed})
		if tc.leaves {
			m.Node("me").State = placement.Leaving
		}
		ms := &members.Roster{ID: "me", Maps: placement.NewHolder(), Restarted: true}
		ms.Maps.Publish(m)
		if err := new(catchUp).check(ms, func() []admin.ShardStatus { return []admin.ShardStatus{s} }); (err == nil) != tc.want {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}

// TestCatchUpAsksOnce shows that requests without a password cannot multiply the questions to the leaders.
func TestCatchUpAsksOnce(t *testing.T) {
	var c catchUp
	_ = c.check(onlyMe(), func() []admin.ShardStatus {
		err := c.check(onlyMe(), func() []admin.ShardStatus {
			t.Error("a second request asked the leaders while the first one did")
			return nil
		})
		if err == nil {
			t.Error("the second request succeeded without an answer")
		}
		return nil
	})
}

// TestReadyWithoutLeader shows that a node needs the leaders of all shards only once, and that its metrics
// report a later loss.
func TestReadyWithoutLeader(t *testing.T) {
	ms := &members.Roster{ID: "me", Maps: placement.NewHolder()}
	h := New(Env{Members: ms, Misfits: func() []string { return nil }, Fitness: &fitness.Watch{Failure: flushesWork}, Logs: &logwitness.Party{Witness: new(witness.Witness), Members: ms, Replicas: replicas.New(ms, nil)}, Replicas: replicas.New(ms, nil), Space: new(space.Disk), Leaders: placement.NewLeaders(), CutOff: new(fitness.CutOff)})
	h.env.Certificates = func(time.Time) (ended, ending []string) { return nil, nil }
	ms.Maps.Publish(&placement.Map{Version: 1, ClusterID: testID('e'), Shards: []placement.Shard{{ID: 1, Last: 99}, {ID: 2, First: 100, Last: 16383}}})
	h.env.Leaders.Learn(1, "a", 1)
	if err := h.Ready(); !errors.Is(err, errUnled) {
		t.Errorf("before shard 2 had a leader: %v", err)
	}
	h.env.Leaders.Learn(2, "a", 1)
	if err := h.Ready(); err != nil {
		t.Errorf("with all leaders: %v", err)
	}
	h.env.Leaders.Forget(2, 1)
	if err := h.Ready(); err != nil {
		t.Errorf("after shard 2 has lost its leader: %v", err)
	}
	var own admin.Problems
	if h.ownProblems(false, &own); len(own) != 1 || own[0].Code != admin.NoLeader.Code || own[0].Subject != admin.OfShard(2) {
		t.Errorf("the node reports %+v", own)
	}
	ms.Draining.Store(true)
	if h.Ready() == nil {
		t.Error("a node that stops is ready")
	}
}

func flushesWork() error { return nil }
