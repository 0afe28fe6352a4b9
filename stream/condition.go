package stream

import (
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/protocol/command"
	"millrace/stream/internal/groups"
	"millrace/stream/protocol"
)

// HasCondition reports whether a command is an append with IFLAST or FENCE. It must have the number of arguments that c demands.
func HasCondition(c *command.Command, argv [][]byte) bool {
	switch c.Name {
	case "xadd":
		if string(argv[2]) == op.NoSpaceMark {
			argv = slices.Concat(argv[:2], argv[3:])
		}
		return protocol.AddHasCondition(argv)
	case "xackadd":
		return groups.AckAddHasCondition(argv)
	}
	return false
}
