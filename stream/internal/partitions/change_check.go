package partitions

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Whether a stream may take COMPACT or a local limit depends on its entries, and a root has none. So such an XCFGSET begins
// with the step CHECK, in which each partition may refuse it. Writes go on meanwhile. If one brings a conflict after the check,
// that partition suspends its compaction or its uploads, as it does under a rule of stream-policies.

var errCompactScaled = resp.Err("ERR COMPACT is not possible while the stream has entries from before its last SCALE or its CONVERT, or their dead letters or replays; trim them first")

// dependsOnEntries reports whether an XCFGSET needs the step CHECK. A mirror repeats what its source has accepted.
func dependsOnEntries(tx *store.Tx, words [][]byte) bool {
	_, _, c, refusal := protocol.ParseCfgSet(words[2:])
	if refusal != nil || tx.Level < level.PartitionsCheckOptions || tx.Mirroring {
		return false
	}
	return c.Compacts() || protocol.OptionsNeedTier(words[2:])
}

// checkedCommand reports whether c is a plan that the step CHECK can have.
func checkedCommand(tx *store.Tx, c *change) bool {
	cmd, _, refusal := changeCommand(tx, c.layout().Name, c.words)
	return tx.Level >= level.PartitionsCheckOptions && refusal == nil && cmd == &entries.XCfgSet
}

// applyCheck answers the refusal of an XCFGSET by partition p, or OK. It changes nothing.
func applyCheck(tx *store.Tx, c *change, p int) (resp.Value, error) {
	if !checkedCommand(tx, c) {
		return command.ErrSyntax, nil
	}
	_, _, options, refusal := protocol.ParseCfgSet(c.words[2:])
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil || refusal != nil {
		return resp.OK, err
	}
	if options.Compacts() && h.Compaction.Field == "" && mayHaveMovedKeys(h) {
		return errCompactScaled, nil
	}
	if refusal, err = retention.RefuseLocal(tx, h, &options); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.OK, nil
}

// afterCheck ends an XCFGSET that a partition has refused, and otherwise runs it.
func afterCheck(tx *store.Tx, c *change, root *store.Head, replies []resp.Value) (resp.Value, error) {
	if !checkedCommand(tx, c) {
		return command.ErrSyntax, nil
	}
	if slices.ContainsFunc(replies, replyLost) {
		return beginStep(tx, c, stepCheck, nil)
	}
	endChange(tx, root)
	for _, v := range replies {
		// A shard that has yet to reach level 4 does not know the step.
		if v.IsErr() && !bytes.Equal(v.Str, command.ErrSyntax.Str) {
			return v, nil
		}
	}
	return spreadCommand(tx, root, c.layout(), &entries.XCfgSet, c.words)
}

// mayHaveMovedKeys reports whether the partition h may have entries whose keys a SCALE has moved. No newer entry would ever replace them.
func mayHaveMovedKeys(h *store.Head) bool {
	if h.IsOrigin() {
		return h.Length > 0
	}
	last := h.Part.Family.Stray // a stream of letters can have strays without a SCALE of its own
	if cuts := h.Part.Family.Cuts; len(cuts) > 0 {
		last = streamid.Greater(last, cuts[len(cuts)-1])
	}
	return h.Length > 0 && !last.Less(h.First)
}
