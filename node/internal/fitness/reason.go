package fitness

// A Reason says why a node should not lead. Its text is part of the status, and does not change.
type Reason string

// The reasons, from the mildest to the gravest.
const (
	Fit        Reason = ""
	Recovering Reason = "recovering"  // a fault of its disk or of a link has ended, and the pause after it has not
	OldAddress Reason = "old-address" // its name may still lead to the address that it had before its start

	SlowDisk     Reason = "slow-disk"
	BrokenLink   Reason = "broken-link"
	FlappingLink Reason = "flapping-link"
	NarrowLink   Reason = "narrow-link"

	// WrongTier is impaired too: the node cannot read cold entries that most nodes can.
	WrongTier Reason = "wrong-tier"

	Drained      Reason = "drained"
	DiskFull     Reason = "disk-full"
	FailingFlush Reason = "failing-flush"
	HungDisk     Reason = "hung-disk"
	Stopping     Reason = "stopping"
)

// A Grade orders reasons. A lower one is better.
type Grade int

// The grades.
const (
	Good     Grade = iota
	Doubtful       // the node works, but was impaired or has started a short while ago
	Impaired       // the node can lead, but some clients would suffer
	Barred         // the node takes no leadership at all
)

// Grade returns the grade of r. An unknown reason, from a later release, is Impaired.
func (r Reason) Grade() Grade {
	switch r {
	case Fit:
		return Good
	case Recovering, OldAddress:
		return Doubtful
	case Drained, DiskFull, FailingFlush, HungDisk, Stopping:
		return Barred
	default:
		return Impaired
	}
}

// TakesFrom reports whether a node with reason r accepts a leadership from a node with the reason leader. An unfit node
// accepts it only from a worse one, so nothing moves between equally bad nodes.
func (r Reason) TakesFrom(leader Reason) bool { return r == Fit || r.Grade() < leader.Grade() }
