package protocol

import "hash/fnv"

// Outlook tells a router whether partitions without a ready entry may soon have one, although no client does anything.
type Outlook uint8

// The bits of an Outlook.
const (
	// Withheld says that entries wait for the parent of a partition, or for an allowance.
	Withheld Outlook = 1 << iota
	// Limited says that it is for an allowance, which the root may be about to raise.
	Limited
	// Moving says that a partition has news for others that have not arrived yet.
	Moving
)

// ConsumerHash returns the number that stands for the name of a consumer where those of several partitions are counted.
func ConsumerHash(name []byte) uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write(name) // never fails
	return sum.Sum64()
}

// XAUTOCLAIM and the read of a history return the pending entries with the least IDs, and must change no others. No partition
// knows alone which these are. So a router takes two steps:
//
//	_XSURVEY …   a read of each partition   lists pending entries with their sizes
//	_XRETAKE …   a record                   does the work on the IDs that the router has chosen
//
// Both begin with the same words: key group consumer purpose min-idle-ms. The second step checks each entry again.

// The purposes of a survey.
const (
	SurveyHistory = "HISTORY" // XREADGROUP with an ID
	SurveyClaim   = "CLAIM"   // XAUTOCLAIM
	SurveyJustID  = "JUSTID"  // XAUTOCLAIM with JUSTID
)

// Further purposes of _XRETAKE, from level.LastDeliveriesAreAlone on.
const (
	RetakeBusy  = "BUSY"  // SurveyClaim for a consumer that holds entries in some partition
	RetakeWatch = "WATCH" // marks the consumer as watched, before it claims a last delivery in any partition
)

// The bounds of one _XRETAKE, and of the entries that one _XSURVEY reads. The entry that reaches RetakeBytes is the last.
const (
	RetakeIDs   = 1000
	RetakeBytes = MaxReadGroupBytes
)

// SurveyPassed is the size in a survey of an entry that a claim would leave as it is.
const SurveyPassed = -1
