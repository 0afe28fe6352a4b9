package call

// Load is the work that a shard makes for its leader. All rates are averages over the time in Seconds.
type Load struct {
	// Seconds is the time that was measured: at most five minutes, and 0 for the first ten seconds of a leader.
	Seconds float64 `json:"seconds"`
	// Busy is the time that the leader spends on the shard, in seconds per second: it makes records, applies
	// them, and runs reads. Reads run beside records, so that it can be above 1.
	Busy  float64 `json:"busy"`
	Calls float64 `json:"calls"` // commands and EXECs per second
	Bytes float64 `json:"bytes"` // of records and of replies to reads, per second
	// HotSlot is the slot with the most calls, and HotShare its part of all calls, from 0 to 1.
	HotSlot  uint16  `json:"hot_slot"`
	HotShare float64 `json:"hot_share"`
	Middle   Middle  `json:"middle"` // divides the calls
}

// Middle is the place where a split divides the calls or the bytes of a shard best. It is zero if the shard
// cannot be split.
type Middle struct {
	Slot  uint16  `json:"slot"`  // the first one of the right half
	Least float64 `json:"least"` // the part of the half that gets less, from 0 to 0.5
}
