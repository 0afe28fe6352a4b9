package membership

import "time"

const (
	// shortPatience replaces Absence.DeadAfter where a longer wait would do more harm than an earlier state of a directory.
	shortPatience = 30 * time.Second
	// moveLasts is the time after its own move in which a judge expects the other nodes to move, too.
	moveLasts = 5 * time.Minute
)

// Absence describes a member that does not answer at its address, while a process with its ID waits at another one.
type Absence struct {
	Silent        time.Duration // for how long the judge has missed the member
	DeadAfter     time.Duration // the setting; 0: for ever
	Unled         time.Duration // for how long the judge has had no leader of the map
	FormerAddress bool          // as in Facts

	JudgeMoved bool          // the judge has started at a new address, and has not heard from the member since
	JudgeUp    time.Duration // since that start
}

// GivenUp returns Facts.GivenUp.
func (a Absence) GivenUp() bool {
	allMove := a.JudgeMoved && a.JudgeUp < moveLasts // perhaps on snapshots of their disks, which are not of one moment
	dead := a.DeadAfter > 0 && a.Silent >= a.DeadAfter
	noMajority := a.Unled >= shortPatience
	moveTakenBack := a.FormerAddress
	return allMove || dead || a.Silent >= shortPatience && (noMajority || moveTakenBack)
}
