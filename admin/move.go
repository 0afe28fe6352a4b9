package admin

// Move is a thing that a node would give up if it left the cluster. MILLRACE NODE CANLEAVE answers a list of them.
type Move struct {
	Shard uint32 `json:"shard"` // 0: the cluster map
	What  string `json:"what"`  // replica, leadership or vote
	Bytes uint64 `json:"bytes"` // about the size of a replica that is copied
	From  string `json:"from"`  // the ID of the node that leaves
	To    string `json:"to"`    // the ID of the node that would get it; empty: see Note
	Note  string `json:"note,omitempty"`
}
