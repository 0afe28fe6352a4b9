package health

import (
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node/placement"
)

func testID(c byte) string { return strings.Repeat(string(c), 40) }

// sizedMap returns a map with one shard, which has a replica on each active node as far as replicas allows.
func sizedMap(replicas, expect, active, removed int) *placement.Map {
	m := &placement.Map{Settings: placement.Settings{Replicas: replicas, Expect: expect}, Shards: []placement.Shard{{ID: 1}}}
	for i := range active + removed {
		n := placement.Node{ID: testID(byte('a' + i)), Joined: uint64(i + 1), State: placement.Active}
		if i >= active {
			n.State = placement.Removed
		} else if i < replicas {
			m.Shards[0].Replicas = append(m.Shards[0].Replicas, n.ID)
		}
		m.Nodes = append(m.Nodes, n)
	}
	return m
}

func TestFewReplicasSeverity(t *testing.T) {
	restored := func(old *placement.Map) *placement.Map {
		return sizedMap(old.Settings.Replicas, old.IntendedNodes(), 1, 0)
	}
	for _, tc := range []struct {
		name string
		m    *placement.Map
		want admin.Severity // empty: no problem
	}{
		{"founded as one node", sizedMap(3, 1, 1, 0), admin.Notice},
		{"grown to two", sizedMap(3, 1, 2, 0), admin.Notice},
		{"grown to three", sizedMap(3, 1, 3, 0), ""},
		{"grown to three, and one has left", sizedMap(3, 1, 2, 1), admin.Warning},
		{"recovered from one of three", sizedMap(3, 3, 1, 2), admin.Warning},
		{"recovered, and one copy is accepted", sizedMap(1, 3, 1, 2), ""},
		{"one of four has left", sizedMap(3, 3, 3, 1), ""},
		{"restored from three nodes", restored(sizedMap(3, 3, 3, 0)), admin.Warning},
		{"restored from one node that grew to three", restored(sizedMap(3, 1, 3, 0)), admin.Warning},
		{"restored from a restored node", restored(restored(sizedMap(3, 1, 3, 0))), admin.Warning},
		{"restored from one node", restored(sizedMap(3, 1, 1, 0)), admin.Notice},
		{"restored from three nodes with one replica", restored(sizedMap(1, 3, 3, 0)), ""},
	} {
		var all admin.Problems
		var got admin.Problem
		if fewReplicas(tc.m, &all); len(all) > 0 {
			got = all[0]
		}
		if got.Severity != tc.want || strings.Contains(got.Remedy, "--allow-fewer-replicas") != (tc.want == admin.Warning) {
			t.Errorf("%s: %+v, want the severity %q", tc.name, all, tc.want)
		}
	}
}

func TestMissingVoters(t *testing.T) {
	for _, tc := range []struct {
		shard                   uint32
		replicas, nodes, voters int
		want                    string
	}{
		{1, 3, 3, 3, ""},
		{1, 3, 3, 1, "shard 1 has 1 of 3 voters"}, // the copies are complete, but no write waits for them
		{1, 3, 2, 1, ""},
		{1, 2, 2, 1, "shard 1 has 1 of 2 voters"},
		{1, 5, 4, 3, ""},
		{placement.MetaShard, 3, 2, 1, ""},
		{placement.MetaShard, 1, 3, 1, "the cluster map has 1 of 3 voters"},
		{placement.MetaShard, 3, 4, 3, ""},
		{placement.MetaShard, 3, 5, 3, "the cluster map has 3 of 5 voters"},
	} {
		s := admin.ShardStatus{ID: tc.shard, Leader: "a"}
		for i := range tc.nodes {
			s.Replicas = append(s.Replicas, admin.ReplicaStatus{Voter: i < tc.voters, Reached: true, Applied: 9})
		}
		var got admin.Problems
		copyProblems(&s, tc.nodes, sizedMap(tc.replicas, 1, tc.nodes, 0), &got)
		if why := (&admin.Status{Problems: got}).Why(); why != tc.want || got.Healthy() != (tc.want == "") {
			t.Errorf("%+v: %q", tc, why)
		}
	}
}
