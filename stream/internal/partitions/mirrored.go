package partitions

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// mirrorOfKey is retention.MirrorOf for a key of a command. An internal command may be about to create a partition, which then counts under its root's name already.
func mirrorOfKey(tx *store.Tx, c *keyspace.Command, name []byte) *protocol.Mirror {
	root, p, ok := partition.ParseName(name)
	if ok && p != partition.OriginNumber && c.Is(command.Internal) && tx.Level >= level.Three {
		if h, err := tx.LoadHead(name); err == nil && h == nil {
			name = root
		}
	}
	return retention.MirrorOf(tx, name)
}

var ErrFlushMirrored = resp.Err("MIRRORED some keys are written by a mirror; promote it first")

// RefuseMirrored returns the refusal of a command that would write to a name of a mirror, or nil.
func RefuseMirrored(tx *store.Tx, c *keyspace.Command, argv [][]byte) *resp.Value {
	if tx.Mirroring || !c.Is(command.Write) || c.Is(command.Guard) {
		return nil
	}
	switch c.Name {
	case "_xstep", "_xapply", "_xtake", "_xhanded", "_xearliest", "_xcleared", "_xtold", "_xcapped", "_xwant", "_xallow", "_xallowed": // an intent that has begun must end
		return nil
	}
	if c.Name == "xsched|cancel" && tx.Level >= level.Four { // the stream's own delayed entries may be in the mirror's way
		if h, _ := tx.LoadHead(argv[2]); h == nil || !h.Carried { // XSCHED meets the same error
			return nil
		}
	}
	if c.Group == keyspace.ScriptGroup { // the commands of a script come here one by one
		return nil
	}
	if c.Name == "_flush" && slices.ContainsFunc(tx.State.Mirrors, protocol.Mirror.Holds) {
		return &ErrFlushMirrored
	}
	for _, i := range c.KeyIndexes(argv) {
		m := mirrorOfKey(tx, c, argv[i])
		if m != nil && c.Name == "del" { // a value of another type is in the mirror's way
			if h, _ := tx.LoadHead(argv[i]); h == nil || h.Type != keyspace.TypeStream { // DEL meets the same error
				continue
			}
		}
		if m != nil {
			return new(resp.Err(fmt.Sprintf("MIRRORED %.128q is written by mirror %q; promote it first", argv[i], m.Name)))
		}
	}
	return nil
}

// CopiedBy returns the mirror that writes the root or partition h, or nil. Unlike retention.MirrorOf, it also works in a read.
func CopiedBy(tx *store.Tx, h *store.Head) (*protocol.Mirror, error) {
	all, err := store.LoadMirrors(tx.KV, tx.FirstSlot)
	if i := slices.IndexFunc(all, func(m protocol.Mirror) bool { return m.Holds() && m.Covers(h.RootName()) }); i >= 0 {
		return &all[i], err
	}
	return nil, err
}
