package votes

import "millrace/shard/epoch"

// MayDropState decides whether a replica may delete its log and its state before it gets a snapshot, to make room for that.
// It then follows the rules for a replica that has forgotten. s surveys the voters of the leader that offers the snapshot.
func MayDropState(me Voter, snapshot epoch.Position, s Survey) bool {
	if me.End.Compare(snapshot) >= 0 {
		return false // it may have acknowledged records that the snapshot lacks
	}
	// A voter that is behind the snapshot may need a copy too, and may be about to drop its own state.
	intact := s.count(func(a *Answer) bool {
		sound := !a.Halted && !a.Forgot
		return a.Node != me.Node && sound && a.End.Compare(snapshot) >= 0
	})
	// Every election then needs a voter that refuses each candidate whom this replica would have refused.
	return intact >= s.majority()
}
