package shard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"millrace/call"
)

// refusingVoter refuses the first pre-vote, and grants later ones.
type refusingVoter struct {
	testEndpoint
	asked int
}

func (v *refusingVoter) RequestPreVote(_ raft.ServerID, _ raft.ServerAddress, _ *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	v.asked++
	resp.Granted = v.asked > 1
	return nil
}

// A candidate in term 4 with 9 records asks a voter again only if that voter cannot be elected itself.
func TestPreVoteIsAskedAgain(t *testing.T) { onFakeClock(t, testPreVoteIsAskedAgain) }

func testPreVoteIsAskedAgain(t *testing.T) {
	voter := func(term, last uint64, leader string) call.Probe {
		return call.Probe{Hosted: true, Term: term, LastIndex: last, Leader: leader}
	}
	for _, tc := range []struct {
		name    string
		probes  []call.Probe // the election is over after them
		granted bool
	}{
		{"a shorter log, and it misses the leader later", []call.Probe{voter(4, 8, "c"), voter(4, 8, "")}, true},
		{"an equal log", []call.Probe{voter(4, 9, "")}, false},
		{"it keeps its leader", []call.Probe{voter(4, 8, "c"), voter(4, 8, "c")}, false},
		{"it catches up", []call.Probe{voter(4, 8, "c"), voter(4, 9, "")}, false},
		{"it is in a later term", []call.Probe{voter(5, 8, "")}, false},
		{"it has no replica", []call.Probe{{}}, false},
	} {
		e, err := newEndpoint(new(refusingVoter), newRetention(newStopwatch(), time.Second), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		e.askAgain = func(_ string, m *raft.RequestPreVoteRequest) bool {
			return awaitLeaderless(m, func() (p call.Probe, _ error) {
				if len(tc.probes) == 0 {
					return p, errElectionOver
				}
				p, tc.probes = tc.probes[0], tc.probes[1:]
				return p, nil
			})
		}
		var resp raft.RequestPreVoteResponse
		err = e.RequestPreVote("b", "b", &raft.RequestPreVoteRequest{Term: 5, LastLogIndex: 9}, &resp)
		if err != nil || resp.Granted != tc.granted || len(tc.probes) > 0 {
			t.Errorf("%s: granted %v, %v, %d probes are left", tc.name, resp.Granted, err, len(tc.probes))
		}
	}
}
