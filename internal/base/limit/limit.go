// Package limit has the largest sizes that a cluster takes. They grow with feature level 4, because older nodes
// cannot take the records. Replicas must agree on them, so a change needs a new level.
package limit

import "millrace/internal/base/level"

// The limits from feature level 4 on. Each leaves room for the one before it, with keys and framing.
const (
	// ValueBytes bounds a string, an element of a list and a value of a hash; from level.LargeMembers on also a field and a member.
	ValueBytes = 16 << 20
	// CommandBytes bounds all arguments of a command together.
	CommandBytes = ValueBytes + 1<<20
	// MultiBytes bounds the arguments of all commands of a MULTI, and MultiCommands their number.
	MultiBytes    = 40 << 20
	MultiCommands = 1 << 17
	// WatchedBytes bounds the names of the keys that a connection watches, and WatchedKeys their number.
	WatchedBytes = 10 << 20
	WatchedKeys  = 1 << 17
	// CallBytes bounds an encoded call, and so a record: a MULTI with its watched keys. A frame between nodes,
	// and a piece of a backup, have 64 MiB.
	CallBytes = MultiBytes + WatchedBytes + 6<<20
)

// ClientListWords bounds the arguments of a CLIENT LIST in a numbered database, because all nodes get them.
const ClientListWords = 10_000

// Sizes holds the limits of one feature level. Each field is described at the constant of its name.
type Sizes struct {
	ValueBytes, CommandBytes  int
	MultiBytes, MultiCommands int
	WatchedBytes, WatchedKeys int
	CallBytes                 int
}

// At returns the limits of a feature level.
func At(featureLevel uint8) Sizes {
	if featureLevel < level.LargeValues {
		return Sizes{
			ValueBytes: 4 << 20, CommandBytes: 4 << 20, MultiBytes: 4 << 20, MultiCommands: 10_000,
			WatchedBytes: 1 << 20, WatchedKeys: 1_000, CallBytes: 4 << 20,
		}
	}
	return Sizes{
		ValueBytes: ValueBytes, CommandBytes: CommandBytes, MultiBytes: MultiBytes, MultiCommands: MultiCommands,
		WatchedBytes: WatchedBytes, WatchedKeys: WatchedKeys, CallBytes: CallBytes,
	}
}
