// Package intent defines work that one shard commits and other shards must then do, each part exactly once. Transactions
// over several shards and the changes of partitioned streams are intents. The state machine stores them, and package
// courier delivers them. docs/design/transactions.md has the protocol.
package intent

// ID names an intent for ever.
type ID struct {
	// Home is the slot of the section that stores the intent. A split leaves it with one shard.
	Home uint16
	// Seq rises with each intent of that section.
	Seq uint64
}

// Part is commands that run in one step. All their keys are in one section of one shard.
type Part struct {
	Slot uint16 // of one of the keys
	Cmds [][][]byte
}

// Intent is a list of parts that are due.
type Intent struct {
	ID   ID    // set by the state machine
	AtMS int64 // the coordinator's cut time at the commit; set by the state machine

	Parts []Part
	// Tail is appended to each command of each part, so that words that all parts need are stored once.
	Tail [][]byte
	// Then, unless it is nil, is a command that the coordinator runs exactly once, in the step that deletes the intent.
	// It gets one more word for each part: the array of that part's replies, in RESP2. It may begin the next intent.
	Then [][]byte
	// Unattended says that no router will deliver the parts, so that the coordinator's leader begins at once.
	Unattended bool

	// Keys are the streams on which the transaction has conditions, all in one slot. Intents that share one are delivered in the
	// order of their commits.
	Keys [][]byte
	// After has the predecessors: for each of Keys, the latest earlier intent, unless all have ended. No part may run before
	// theirs have. The state machine sets it.
	After []ID
}
