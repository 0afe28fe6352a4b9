package streams

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/state/keyspace"
)

// mirrorOfKey is mirrorOf for a key of a command. An internal command may be about to create a partition, which then counts under its root's name already.
func (tx *Tx) mirrorOfKey(c *keyspace.Command, name []byte) *Mirror {
	if root, _, ok := partition.ParseName(name); ok && c.Is(command.Internal) && tx.Level >= level.Three {
		if h, err := tx.loadHead(name); err == nil && h == nil {
			name = root
		}
	}
	return tx.mirrorOf(name)
}

// matchedName returns the name that the prefixes of mirrors are compared with: that of the root for a partition. If the head
// cannot be read, it returns name; the command meets the same error.
func (tx *Tx) matchedName(name []byte) []byte {
	if hidden, _ := tx.Hidden(name); hidden {
		name, _, _ = partition.ParseName(name)
	}
	return name
}
