package stream

import (
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/stream/protocol"
)

// MayMiss reports whether the only command of a call needs a savepoint, because it may need a cold block. A savepoint
// ends the open blocks, so XADD must do without one: its trims take whole cold blocks.
func (tx *Tx) MayMiss(in *keyspace.Invocation) (bool, error) {
	switch c := in.Cmd; {
	case c == nil || in.Malformed != nil || c.Name == "xadd":
		return false, nil
	case c.Is(command.Internal) || c.Name == "xreplay":
		return c.Name != "_tierload", nil
	}
	for _, i := range in.Cmd.KeyIndexes(in.Args) {
		if h, err := tx.LoadHead(in.Args[i]); err != nil || h != nil && h.HasCold() {
			return true, err
		}
	}
	return false, nil
}

// NeedsRehearsal is MayMiss, but false for a command that names only local entries. A rehearsal costs a record and the shard's caches.
func (tx *Tx) NeedsRehearsal(in *keyspace.Invocation) (bool, error) {
	if may, err := tx.MayMiss(in); !may || err != nil || !namesEntries(in.Cmd) || in.Cmd.Is(command.Internal) {
		return may, err
	}
	h, err := tx.LoadHead(in.Args[1])
	if err != nil {
		return false, err
	}
	ids := in.Cmd.IDs(in.Args)
	return slices.ContainsFunc(in.Args[ids.From:ids.To], func(word []byte) bool {
		id, ok := protocol.ParseID(word, 0)
		return ok && h.IsCold(id)
	}), nil
}

// CompleteMiss adds the blocks of the IDs among the arguments of a command to its miss, if the command needs each of these
// entries. So one repetition is enough.
func (tx *Tx) CompleteMiss(c *keyspace.Command, argv [][]byte) error {
	if !namesEntries(c) {
		return nil
	}
	return tx.MissNamed(argv)
}

// namesEntries reports whether c needs exactly the entries whose IDs are among its arguments. c may be nil.
func namesEntries(c *keyspace.Command) bool {
	return c != nil && slices.Contains([]string{"xdel", "xdelex", "xackdel", "xclaim", "xnack", "_xretake"}, c.Name)
}
