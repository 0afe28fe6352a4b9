package votes

import (
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	"millrace/internal/base/mutant"
	"millrace/internal/protocol/call"
	"millrace/shard/epoch"
	"millrace/shard/witness"
)

// These rules let followers elect before Raft's timer runs out. An election is safe at any time,
// so a wrong verdict here costs a pause, but no record.

// StandsOnOrder reports whether a replica obeys a leader's order to stand at once. One that doubts its log would raise the
// term without a pre-vote, and then might not even support itself.
func StandsOnOrder(doubt witness.Cause) bool { return doubt == witness.Stopped }

// Favours reports whether a replica that misses its leader grants a pre-vote, which Raft would refuse for the sake of that leader.
// If the candidate has the longer log, nobody else can win, and Raft would try again only a second or two later.
func Favours(b Ballot, term uint64, end epoch.Position) bool {
	return b.Term > term && b.End.Compare(end) >= 0
}

// Canvass has the state of each voter, after a follower has found its leader gone.
type Canvass []Canvassed

// Canvassed has the answers of a voter. Each is zero if it did not come.
type Canvassed struct {
	Node string
	call.Probe
	Log witness.View
}

// counts reports whether the voter can be expected to vote and to stand.
func (v Canvassed) counts() bool {
	tellsTerm := v.Term != 0 // otherwise it may have forgotten a later one
	mayWait := v.Log.Doubts  // for the answer of the lost leader
	return v.Log.Hosted && tellsTerm && !mayWait && !v.Log.Halted
}

// Outlook reports whether a majority has given up the leader of term and would vote for self. turn is the number of voters that
// should stand first: those with a newer log, and of equal ones those that a hash of the shard puts first. They may be unable to.
func (c Canvass) Outlook(self string, term uint64, shard uint32) (turn int, wins bool) {
	i := slices.IndexFunc(c, func(v Canvassed) bool { return v.Node == self })
	if i < 0 || c[i].Term != term || !c[i].counts() {
		return 0, false
	}
	rank := func(node string) uint64 { return xxh3.HashString(strconv.FormatUint(uint64(shard), 10) + node) }
	votes := 0
	for _, v := range c {
		order := v.Log.End.Compare(c[i].Log.End)
		switch {
		case v.Term > term:
			return 0, false // an election has begun
		case !v.counts():
			continue
		case order > 0, order == 0 && rank(v.Node) < rank(self):
			turn++
		}
		if v.Leader == "" && order <= 0 {
			votes++
		}
	}
	// Without a majority, one follower that is cut off from the leader would unseat it.
	return turn, votes > len(c)/2 || mutant.ElectionWithoutMajority
}
