package fault

import (
	"math/rand/v2"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/objstore/s3test"
	"millrace/test/chaos/netlab"
)

// Half an hour of `make chaos` has each slip, even on a machine that takes half as long again.
func TestSlipsWithinHalfAnHour(t *testing.T) {
	w := newWorld(5)
	w.Lab, w.SmallDisk, w.FaultyDisks, w.Bucket, w.LongRun = &netlab.Lab{}, 4, true, &s3test.Server{}, true
	w.Overload = func(*rand.Rand, time.Duration) {}
	w.Giants = func(*rand.Rand, time.Duration) int { return 0 }
	for seed := range uint64(500) {
		n, err := New(w, seed, nil)
		if err != nil {
			t.Fatal(err)
		}
		dealt := map[string]bool{}
		for at := time.Duration(0); at < 20*time.Minute; {
			var took time.Duration
			for _, c := range n.hand() {
				dealt[c.name], took = true, max(took, yields[c.name].took)
			}
			at += took + roundRest
		}
		for _, name := range []string{"stranger", "running copy", "running copies", "returning volume", "wrong password"} {
			if !dealt[name] {
				t.Errorf("seed %d does not deal %q", seed, name)
			}
		}
	}
}

func TestOutsiderHarm(t *testing.T) {
	roster := map[string]string{"a": "host1:1"}
	problem := func(k admin.Kind) admin.Status { return admin.Status{Problems: []admin.Problem{{Code: k.Code}}} }
	at := func(id, addr string) admin.Status {
		return admin.Status{Nodes: []admin.NodeStatus{{ID: id, PeerAddr: addr}}}
	}
	for name, tc := range map[string]struct {
		st     admin.Status
		harmed bool
	}{
		"a member is down":        {problem(admin.NodeUnreachable), false},
		"a replica has halted":    {problem(admin.ReplicaConflict), true},
		"a member at its address": {at("a", "host1:1"), false},
		"a copy has moved it":     {at("a", "spare:1"), true},
		"a stranger has joined":   {at("b", "host1:1"), true},
	} {
		if harm := outsiderHarm(&tc.st, roster); (harm != "") != tc.harmed {
			t.Errorf("%s: %q", name, harm)
		}
	}
}

func TestSparesNoVoter(t *testing.T) {
	for voters, want := range map[string]bool{"abc": false, "abx": true, "abcx": true, "abcdx": false} {
		s := admin.ShardStatus{Replicas: []admin.ReplicaStatus{{Node: "learner"}}}
		for _, id := range voters {
			s.Replicas = append(s.Replicas, admin.ReplicaStatus{Node: string(id), Voter: true})
		}
		if got := sparesNoVoter(&s, "x"); got != want {
			t.Errorf("the voters %s without x: %t", voters, got)
		}
	}
}
