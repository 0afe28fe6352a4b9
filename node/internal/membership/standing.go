// Package membership decides whether a process is a member of the cluster.
//
// A node ID does not prove that, because it is stored in a directory, and directories get copied, rolled back and moved. So
// a node, the judge, compares what a process says of itself with its own map and memory. [Judge] is the whole rule. Two nodes
// collect its facts in a [Meeting] before they exchange anything else.
//
// The package has no clock and does no I/O. docs/design/membership.md has examples.
package membership

// Facts describe one process as the judge sees it. The zero Facts describe an ordinary member.
type Facts struct {
	OtherCluster bool // its directory has the ID of another cluster
	Removed      bool // the judge's map says that the node was removed
	Unlisted     bool // the judge's map does not have the node
	// AddressTaken says that the judge listens at the node's address, and that the judge's own directory has not just moved there.
	AddressTaken bool

	Rival     bool // another process with this ID answers at the address in the judge's map
	Elsewhere bool // the process has another address than that one
	Behind    bool // its directory lacks a start, or a part of the log, that the judge has heard of

	// The other facts tell a node that has moved from a copy.
	Settled        bool // its own map has its present address, so some majority has taken it for the member
	FormerAddress  bool // the judge's map had it at this address before its last move
	GivenUp        bool // the judge no longer expects the member back at the address in its map; see Absence
	Connected      bool // the judge has admitted this very process before, and is still connected to it
	JudgeLed       bool // a leader has brought the judge's map up to date, and is still in touch
	JudgeSettled   bool // the judge is at the address in its own map
	JudgeElsewhere bool // the map of the process has the judge at another address
	JudgeBehind    bool // the judge's directory lacks something that the process has heard of
}

// Standing is what a process is to the cluster.
type Standing int

// The standings.
const (
	Member     Standing = iota // the node that the map names
	Moved                      // that node at a new address
	RolledBack                 // that node on an earlier state of its directory; package witness restricts its votes
	Empty                      // a new node, which gets a vote only from the controller
	Outdated                   // an earlier state of the directory at a new address, while the member may come back
	Copy                       // a copy of the directory, while the member runs
	Fork                       // a copy that has served with other copies, and so has another history
	Lost                       // a node whose address now belongs to another directory
	Removed                    // a node that has left for good
	Stranger                   // a node of another cluster
)

// Judge returns the standing of a process. The first row that fits decides.
func Judge(f Facts) Standing {
	switch {
	case f.OtherCluster:
		return Stranger
	case f.Removed:
		return Removed // its votes belong to other nodes by now
	case f.Unlisted:
		return Empty // or the judge's map is from before it joined
	case f.AddressTaken:
		return Lost
	case f.Rival:
		return Copy // whichever of the two has started first
	case f.servedWithTwin():
		return Fork // also at the member's own address
	case !f.Elsewhere && f.Behind:
		return RolledBack
	case !f.Elsewhere:
		return Member
	case f.forked():
		return Fork // its terms may be higher than ours, so that it would be elected, and intact replicas would halt
	case !f.Behind:
		return Moved // it continues where the member has stopped
	case f.GivenUp:
		return RolledBack // an old state is better than none
	}
	return Outdated // otherwise a copy would take the place of a member that only restarts
}

// servedWithTwin reports whether the process has known the judge at another address and with another past, while the judge
// has known the member with another past. A rollback leaves only one of the two behind.
func (f Facts) servedWithTwin() bool {
	return f.JudgeSettled && f.JudgeElsewhere && f.JudgeBehind && f.Behind
}

// forked reports whether the process was recorded at its new address by another majority than the judge's. The only other
// explanation is that the judge has missed the move, and each of the three terms rules that out.
func (f Facts) forked() bool {
	if !f.Settled || f.FormerAddress {
		return false
	}
	if f.Connected {
		return false // it may be the leader whose snapshot is about to bring the judge's map up to date
	}
	mapIsCurrent := f.JudgeLed
	memberLivedOn := f.JudgeSettled && f.Behind        // at the old address, after this directory was taken
	judgeHasTwin := f.JudgeSettled && f.JudgeElsewhere // neither map can be the later one
	return mapIsCurrent || memberLivedOn || judgeHasTwin
}

// Admitted reports whether a process with this standing may take part in the cluster.
func (s Standing) Admitted() bool { return s == Member || s == Moved || s == RolledBack || s == Empty }

// String completes a sentence that begins with "it".
func (s Standing) String() string {
	return [...]string{
		Member:     "is a member",
		Moved:      "has moved",
		RolledBack: "was rolled back",
		Empty:      "is new",
		Outdated:   "has an earlier copy of the node's directory",
		Copy:       "has a copy of the node's directory",
		Fork:       "has served in a copy of this cluster",
		Lost:       "has lost its address to another node",
		Removed:    "was removed from the cluster",
		Stranger:   "belongs to another cluster",
	}[s]
}
