package health

import (
	"strings"
	"testing"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/node/internal/fitness"
)

func TestFailingClientsAreNotHealthy(t *testing.T) {
	var problems admin.Problems
	outageProblems(fitness.Reports{"a": {}, "b": {Outages: []uint32{1, 3}}}, &problems)
	if problems.Healthy() || len(problems) != 1 || !strings.HasSuffix(problems[0].Text, "node b get no answer from shard 1, shard 3") {
		t.Errorf("%+v", problems)
	}
}

func TestOnlyItsCauseHidesAnOutage(t *testing.T) {
	for _, c := range []struct {
		listed admin.Kind
		last   admin.Kind
	}{
		{admin.NoLeader, admin.NoLeader},
		{admin.LinkBroken, admin.LinkBroken},
		{admin.TierUnreachable, admin.ClientsFail},
		{admin.MirrorStalled, admin.ClientsFail},
	} {
		var problems admin.Problems
		problems.Add(c.listed, admin.OfCluster, "listed before")
		outageProblems(fitness.Reports{"a": {Outages: []uint32{1}}}, &problems)
		if got := problems[len(problems)-1].Code; got != c.last.Code {
			t.Errorf("beside %s, the last problem is %s, want %s", c.listed.Code, got, c.last.Code)
		}
	}
}

// The asked node reaches both ends of the link, and the late answers keep the router at each end from noting an outage.
func TestFullLinkIsNotHealthy(t *testing.T) {
	var problems admin.Problems
	outageProblems(fitness.Reports{"a": {}, "b": {Full: []string{"c"}}, "c": {}}, &problems)
	if problems.Healthy() || len(problems) != 1 || !strings.HasSuffix(problems[0].Text, "node b wait behind a full link to node c") {
		t.Errorf("%+v", problems)
	}
}

// A voter that needs a snapshot takes no records, however few it lacks.
func TestVoterWithSnapshotCannotStandIn(t *testing.T) {
	s := ledWith(admin.ReplicaStatus{Node: "b", Voter: true, Reached: true})[0]
	s.Replicas = append(s.Replicas, admin.ReplicaStatus{Node: "c", Voter: true, Reached: true, Lag: 500, Snapshot: new(call.SnapshotProgress)})
	if s.Survives("a") || !s.Survives("c") {
		t.Errorf("the shard survives a: %t, and c: %t", s.Survives("a"), s.Survives("c"))
	}
}

// A voter that is refused, or copied again and again, is a problem and cannot stand in, although it lags little between two attempts.
func TestVoterWithSetback(t *testing.T) {
	for code, setback := range map[string]call.Setback{
		admin.ReplicaRefused.Code:  {Refusal: "it needs 510 MiB"},
		admin.ReplicaRecopied.Code: {Copies: 2},
	} {
		s := ledWith(admin.ReplicaStatus{Node: "b", Voter: true, Reached: true})[0]
		s.Replicas = append(s.Replicas, admin.ReplicaStatus{Node: "c", Voter: true, Reached: true, Lag: 5, Setback: setback})
		var problems admin.Problems
		shardProblems(&s, nil, "a", nil, &problems)
		if s.Survives("a") || problems.Healthy() || problems[0].Code != code || !strings.Contains(problems[0].Text, setback.Refusal) {
			t.Errorf("%s: the shard survives a: %t; %+v", code, s.Survives("a"), problems)
		}
	}
}

func TestBrokenLinkBesideDrainedNode(t *testing.T) {
	reports := fitness.Reports{"a": {Faults: map[string]fitness.Reason{"c": fitness.BrokenLink}}, "b": {Node: "b", Reason: fitness.Drained}}
	var problems admin.Problems
	fitnessProblems(reports, []admin.NodeStatus{{ID: "a"}, {ID: "b"}}, &problems)
	if len(problems) != 1 || !strings.Contains(problems[0].Remedy, "node undrain b") {
		t.Errorf("%+v", problems)
	}
}
