package witness

import "millrace/shard/epoch"

// View is a replica's answer to the question where its log ends. It travels as JSON. The zero View
// says that the node runs no replica of the shard.
type View struct {
	Hosted bool `json:"hosted"`
	// Halted says that the replica does nothing any more. Then the other fields are zero.
	Halted bool `json:"halted,omitempty"`
	// Forgot says that the node has forgotten something, and that no leader has confirmed this replica since.
	Forgot bool `json:"forgot,omitempty"`
	// Doubts says that the replica does not vouch for its log, after a crash or because it has forgotten. It may refuse its vote.
	Doubts bool `json:"doubts,omitempty"`

	Term    uint64         `json:"term"`
	End     epoch.Position `json:"end"`
	Applied uint64         `json:"applied"`
	Voters  []string       `json:"voters"` // of the newest configuration in the log
	// Config is the index of that configuration.
	Config uint64 `json:"config,omitempty"`
	// Log is nil unless the replica leads in Term.
	Log *epoch.List `json:"log,omitempty"`
	// History describes the log of a replica without a vote. It is nil while the log lacks records of the state.
	History *epoch.List `json:"history,omitempty"`
}

// Report is what an operator must know about the logs of a node. It travels as JSON.
type Report struct {
	// Forgot says how the node knows that it has forgotten something. It is empty once leaders have confirmed all its replicas.
	Forgot string `json:"forgot,omitempty"`
	// Mended takes the text of Forgot from then on. It is empty after an orderly stop.
	Mended string `json:"mended,omitempty"`
	// MaybeLost says why acknowledged writes may be gone. It is empty after an orderly stop.
	MaybeLost string `json:"maybe_lost,omitempty"`
	// Unconfirmed is set from a crash until leaders have confirmed the logs of its voters. Meanwhile these vote late if another voter is silent.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Conflicts are the replicas that have halted because a leader lacks their committed records.
	Conflicts []Conflict `json:"conflicts,omitempty"`
}

// Conflict names the records that a replica has kept against its leader.
type Conflict struct {
	Shard uint32 `json:"shard"`
	Text  string `json:"text"`
}

// ConflictError is the error of a replica that has halted because its leader lacks committed records. It names them.
type ConflictError string

func (c ConflictError) Error() string { return string(c) }

// ConflictKey holds the text of a ConflictError in the replica's stable store. The value is empty after a forced recovery.
const ConflictKey = "Conflict"

// Party is a node as its connections see it: it takes part in the exchange by which nodes notice that one of them has
// forgotten something. The goroutines that read connections call the methods.
type Party interface {
	Tell(node string) Message
	Hear(node string, m Message)
	// LogView describes this node's replica of a shard.
	LogView(shard uint32) View
	// Report describes the logs of this node.
	Report() Report
}
