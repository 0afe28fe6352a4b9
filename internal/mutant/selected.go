//go:build mutants

package mutant

import "os"

var active = os.Getenv("MUTANT")

// The names of mutant.go, which describes each.
var (
	AckBeforeCommit        = active == "a"
	LogNoSync              = active == "b"
	VerifyLeaderReads      = active == "c"
	HeartbeatFastPath      = active == "d"
	SnapshotWithoutPending = active == "e"
	ClockInApply           = active == "f"
	RetryInDoubt           = active == "g"
	TruncateBeforeSync     = active == "h"
	AckOnLeaderOnly        = active == "i"
	BlockedForgotten       = active == "j"
	NonvotersCount         = active == "k"
	StaleSnapshots         = active == "l"
	LeftoversSeen          = active == "m"
	UndoKeepsCache         = active == "n"
	LeftForgotten          = active == "o"
	PeersInTheClear        = active == "p"
	CallsOvertake          = active == "q"
	SealIgnored            = active == "r"
	SplitLosesEntry        = active == "w"
	AnnounceUnproved       = active == "s"
	ShareHasReplicas       = active == "t"
	BudgetOnLeaderOnly     = active == "u"
	LeaderUnsynced         = active == "v"
	EndUnsynced            = active == "x"
	HeirsOvertake          = active == "y"
	HeldSkipped            = active == "z"
	NotesOutlive           = active == "1"
	BeyondTheEnd           = active == "2"
	TwoOwners              = active == "3"
	RestoreOvershoots      = active == "4"
	TrimIgnoresGroups      = active == "5"
	CommitUnclamped        = active == "6"
	TornTailTaken          = active == "7"
	SegmentDroppedEarly    = active == "8"
	MarkerUnflushed        = active == "9"
	ReadsGoBack            = active == "0"
	WatermarkSkipped       = active == "A"
	ChildEarly             = active == "B"
	PartRepeated           = active == "C"
	DroppedBeforeCommit    = active == "D"
	LiveSegmentCollected   = active == "E"
)
