package membership

import (
	"testing"
	"time"
)

func TestJudge(t *testing.T) {
	for _, tc := range []struct {
		story string
		facts Facts
		want  Standing
	}{
		{"a restart", Facts{}, Member},
		{"a new node", Facts{Unlisted: true}, Empty},
		{"a machine that has founded its own cluster", Facts{OtherCluster: true, Unlisted: true}, Stranger},
		{"a node that was replaced while it was away", Facts{Removed: true}, Removed},
		{"a node whose address a new directory has", Facts{AddressTaken: true}, Lost},
		{"a snapshot of the machine is put back", Facts{Behind: true}, RolledBack},
		{"a clone with the name of the running member", Facts{Rival: true}, Copy},
		{"a stopped node starts at a new address", Facts{Elsewhere: true, JudgeLed: true, JudgeSettled: true}, Moved},
		{"all nodes move", Facts{Elsewhere: true, JudgeElsewhere: true}, Moved},
		{"it has moved while the judge was down", Facts{Elsewhere: true, Settled: true, JudgeSettled: true}, Moved},
		{"the judge is the last to move", Facts{Elsewhere: true, Settled: true, JudgeElsewhere: true}, Moved},
		{"all move on snapshots, and the judge's is the latest", Facts{Elsewhere: true, Settled: true, Behind: true, GivenUp: true, JudgeElsewhere: true}, RolledBack},
		{"a copy beside the running member", Facts{Elsewhere: true, Rival: true, GivenUp: true}, Copy},
		{"a copy while the member restarts", Facts{Elsewhere: true, Behind: true, JudgeLed: true, JudgeSettled: true}, Outdated},
		{"a snapshot of a machine that is lost", Facts{Elsewhere: true, Behind: true, GivenUp: true, JudgeLed: true, JudgeSettled: true}, RolledBack},
		{"the old machine boots while the new one restarts", Facts{Elsewhere: true, Settled: true, FormerAddress: true, Behind: true, JudgeLed: true, JudgeSettled: true}, Outdated},
		{"a move is taken back", Facts{Elsewhere: true, Settled: true, FormerAddress: true, Behind: true, GivenUp: true, JudgeLed: true, JudgeSettled: true}, RolledBack},
		{"staging has the copy of a member that is still stopped", Facts{Elsewhere: true, Settled: true, JudgeLed: true, JudgeSettled: true}, Fork},
		{"staging meets a production without a leader", Facts{Elsewhere: true, Settled: true, Behind: true, GivenUp: true, JudgeSettled: true}, Fork},
		{"a node of staging is put at the member's address", Facts{Behind: true, JudgeSettled: true, JudgeElsewhere: true, JudgeBehind: true}, Fork},
		{"all drives have forgotten in a power cut", Facts{Behind: true, JudgeSettled: true, JudgeBehind: true, JudgeLed: true}, RolledBack},
		{"the leader has moved, and sends its snapshot", Facts{Elsewhere: true, Settled: true, Connected: true, JudgeLed: true, JudgeSettled: true}, Moved},
		{"staging has a copy of the judge, too", Facts{Elsewhere: true, Settled: true, JudgeSettled: true, JudgeElsewhere: true}, Fork},
	} {
		if got := Judge(tc.facts); got != tc.want {
			t.Errorf("%s: it %v; want: it %v", tc.story, got, tc.want)
		}
	}
}

func TestGivenUp(t *testing.T) {
	const minute = time.Minute
	for _, tc := range []struct {
		story   string
		absence Absence
		want    bool
	}{
		{"a reboot", Absence{Silent: 5 * minute, DeadAfter: 15 * minute}, false},
		{"an election during it", Absence{Silent: 5 * minute, DeadAfter: 15 * minute, Unled: time.Second}, false},
		{"the member is dead", Absence{Silent: 15 * minute, DeadAfter: 15 * minute}, true},
		{"no node ever is", Absence{Silent: 99 * minute}, false},
		{"the majority is gone", Absence{Silent: minute, Unled: minute}, true},
		{"the old machine boots during a restart", Absence{Silent: time.Second, FormerAddress: true}, false},
		{"the new machine stays away", Absence{Silent: minute, FormerAddress: true}, true},
		{"all nodes move", Absence{JudgeMoved: true, JudgeUp: minute}, true},
		{"the judge has moved long ago", Absence{Silent: 6 * minute, JudgeMoved: true, JudgeUp: 6 * minute}, false},
	} {
		if got := tc.absence.GivenUp(); got != tc.want {
			t.Errorf("%s: %t", tc.story, got)
		}
	}
}

// A verdict ends a node, so only a member may give it.
func TestBelieved(t *testing.T) {
	side := func(at, youAt string, f Findings) Side {
		return Side{Claim{Address: at, Listed: true, Settled: true, Version: 5, Led: true, YouAt: youAt}, f}
	}
	rival := Findings{Rival: true}
	dropping := side("b", "", Findings{})
	dropping.Version++
	for _, tc := range []struct {
		story       string
		own, theirs Side
		self        Standing
		believed    bool
	}{
		{"a member finds the original", side("copy", "b", Findings{}), side("b", "a", rival), Copy, true},
		{"staging says that of production", side("a", "b", rival), side("staging-b", "staging-a", rival), Copy, false},
		{"it does so while the member is down", side("a", "b", Findings{}), side("staging-b", "staging-a", rival), Copy, false},
		{"a node that only staging has does so", side("a", "", Findings{}), Side{Claim{Address: "d", Listed: true, Version: 9, YouAt: "staging-a"}, rival}, Copy, false},
		{"staging has removed the node", side("a", "b", Findings{}), side("staging-b", "a", Findings{Removed: true}), Removed, false},
		{"a node that only staging has says so", side("a", "", Findings{}), side("e", "a", Findings{Removed: true}), Removed, false},
		{"a member has removed it", side("a", "b", Findings{}), side("b", "a", Findings{Removed: true}), Removed, true},
		{"and has dropped it from the map", side("a", "b", Findings{}), dropping, Removed, true},
	} {
		m := Meeting{Own: tc.own, Theirs: tc.theirs}
		if m.Self() != tc.self || m.Believed() != tc.believed {
			t.Errorf("%s: it %v, believed: %t", tc.story, m.Self(), m.Believed())
		}
	}
}

func TestSightings(t *testing.T) {
	var l Sightings
	now, s := time.Unix(100, 0), Sighting{Node: "a", Address: "x", Standing: Copy}
	if !l.Add(s, now) || l.Add(s, now.Add(sightingLasts)) {
		t.Error("only the first refusal is news")
	}
	if len(l.List(now.Add(2*sightingLasts))) != 1 || len(l.List(now.Add(2*sightingLasts+1))) != 0 {
		t.Error("a sighting lasts from its latest refusal on")
	}
	for i := range 2 * maxSightings {
		l.Add(Sighting{Node: "a", Address: string(rune('A' + i))}, now)
	}
	if l.Admitted("a", "A"); len(l.List(now)) != maxSightings-1 {
		t.Errorf("%d sightings", len(l.List(now)))
	}
}
