package stream

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
)

// hidden reports whether a name is that of a partition. The commands that list or count keys leave those out, so
// that a partitioned stream has one name. Only a name with the form of a partition costs a look-up.
func (tx *Tx) hidden(name []byte) (bool, error) {
	if _, _, ok := partition.ParseName(name); !ok {
		return false, nil
	}
	h, err := tx.loadHead(name)
	return h.isPartition(), err
}

// mirrorOfKey is mirrorOf for a key of a command. An internal command may be about to create a partition, which then counts under its root's name already.
func (tx *Tx) mirrorOfKey(c *Command, name []byte) *Mirror {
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
	if hidden, _ := tx.hidden(name); hidden {
		name, _, _ = partition.ParseName(name)
	}
	return name
}
