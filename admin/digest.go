package admin

// The states of a Digest.
const (
	DigestSilent  = "silent"  // the node does not answer
	DigestWaiting = "waiting" // the replica has not applied the mark, or has applied a newer one
	DigestReading = "reading"
	DigestFailed  = "failed"
	DigestDone    = "done"
)

// Digest is one replica in the answer to MILLRACE DIGEST GET.
type Digest struct {
	Shard uint32 `json:"shard"`
	Node  string `json:"node"`
	State string `json:"state"`
	Index uint64 `json:"index"` // of the mark in the shard's log
	Keys  uint64 `json:"keys"`  // of the database that were read so far, like Bytes
	Bytes uint64 `json:"bytes"`
	// Differs has the slots in which this replica disagrees with most of those that are done. If there
	// is no such majority, all of them have the slot.
	Differs []int `json:"differs"`
}
