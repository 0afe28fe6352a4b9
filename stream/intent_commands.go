package stream

import "millrace/command"

// The router asks these questions about the commands of a transaction.

// MaySpanSlots reports whether a command may be in a transaction over several slots. It must be a write that
// depends on no read, because nothing can be undone once another shard has run its part.
func MaySpanSlots(c *command.Command, argv [][]byte) bool {
	switch c.Name {
	case "xadd":
		a, _ := parseAdd(argv)
		return !a.cond.hasLast && a.cond.fence == 0
	case "xack", "xdel", "xackdel", "xtrim", "expire", "pexpire", "expireat", "pexpireat":
		return true
	}
	return false
}

// RootRedirects reports whether the root of a partitioned stream, at an index of argv, answers a command with a redirect.
func RootRedirects(argv [][]byte, at int) bool {
	in := invoke(argv)
	return in.cmd != nil && in.malformed == nil && needsPartitions(in.cmd) &&
		refusePartitioned(&in, at, &Head{part: &partHead{root: true}}) == nil
}
