package state

import (
	"bytes"

	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/generic"
	"millrace/state/pop"
	"millrace/state/script"
	"millrace/stream"
)

// The router, the shard and the import ask these questions about commands. None of them looks at a state.

// MaySpanSlots reports whether a command may be in a transaction over several slots. It must be a write that
// depends on no read, because nothing can be undone once another shard has run its part. A condition is an exception, because the
// coordinator decides it before the commit.
func MaySpanSlots(c *command.Command) bool {
	switch c.Name {
	case "xadd", "xack", "xdel", "xackdel", "xtrim", "expire", "pexpire", "expireat", "pexpireat":
		return true
	}
	return false
}

// RootRedirects reports whether the root of a partitioned stream, at an index of argv, answers a command with a redirect.
func RootRedirects(argv [][]byte, at int) bool {
	in := invoke(argv)
	return stream.RootRedirects(&in, at)
}

// Key returns the first key of a command, or nil. It may run beside the owner of s.
func (s *State) Key(argv [][]byte) []byte {
	if len(argv) == 0 {
		return nil
	}
	argv = partition.Inner(argv)
	c, refusal := Lookup(argv)
	if c == nil || refusal != nil {
		return nil
	}
	at := c.Keys.First
	if !c.Keys.Fixed() {
		at = 0
		if keys := c.KeyIndexes(argv); len(keys) > 0 {
			at = keys[0]
		}
	}
	if at == 0 || at >= len(argv) {
		return nil
	}
	return argv[at]
}

// Adds returns the key to which an XADD adds an entry, or a push an element. It returns nil for other commands.
func (s *State) Adds(argv [][]byte) []byte {
	if argv = partition.Inner(argv); len(argv) < 2 {
		return nil
	}
	if !command.IsWord(argv[0], "XADD") {
		return pop.PushedKey(argv)
	}
	return argv[1]
}

// Appends returns the keys of the streams to which a command may add entries. For a script, these are all that it declares.
func Appends(argv [][]byte) (keys [][]byte) {
	argv = partition.Inner(argv)
	c, refusal := Lookup(argv)
	if c == nil || refusal != nil {
		return nil
	}
	var indexes []int
	switch c.Name {
	case "xadd", "_eval", "_evalsha":
		indexes = c.KeyIndexes(argv)
	case "xackadd", "xreplay": // they only take from their first stream
		indexes = c.KeyIndexes(argv)
		indexes = indexes[min(1, len(indexes)):]
	}
	for _, i := range indexes {
		keys = append(keys, argv[i])
	}
	return keys
}

// Refuses returns the refusal that a command gets whatever the state is, or nil. It reads the payload of a RESTORE.
func Refuses(argv [][]byte) *resp.Value {
	c, refusal := Lookup(argv)
	if c != nil && refusal == nil && c.Check != nil {
		refusal = c.Check(argv)
	}
	if refusal == nil && bytes.EqualFold(argv[0], []byte("RESTORE")) {
		refusal = generic.RefusePayload(types, argv[1], argv[3])
	}
	return refusal
}

// IsAck reports whether argv is an XACK. Package shard needs it for one of its mutants.
func (s *State) IsAck(argv [][]byte) bool {
	return command.IsWord(partition.Inner(argv)[0], "XACK")
}

// MayBeLong reports whether a command has a budget of seconds. It may run beside the owner of s.
func (*State) MayBeLong(argv [][]byte) bool {
	c, _ := Lookup(partition.Inner(argv))
	return c != nil && c.Metered || script.IsEval(argv)
}

// IsScript reports whether argv runs a script. It may run beside the owner of s.
func (*State) IsScript(argv [][]byte) bool { return script.IsEval(argv) }

// Cause implements shard.Timekeeper. It may run beside the owner of s.
func (*State) Cause(argv [][]byte) (ms int64) {
	if _, ms, ok := intent.Address(argv); ok {
		return ms
	}
	return 0
}
