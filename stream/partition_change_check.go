package streams

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Whether a stream may take COMPACT or a local limit depends on its entries, and a root has none. So such an XCFGSET begins
// with the step CHECK, in which each partition may refuse it. Writes go on meanwhile. If one brings a conflict after the check,
// that partition suspends its compaction or its uploads, as it does under a rule of stream-policies.

var errCompactScaled = resp.Err("ERR COMPACT is not possible while the stream has entries from before its last SCALE or its CONVERT, or their dead letters or replays; trim them first")

// dependsOnEntries reports whether an XCFGSET needs the step CHECK. A mirror repeats what its source has accepted.
func (tx *Tx) dependsOnEntries(words [][]byte) bool {
	_, _, c, refusal := parseCfg(words[2:])
	if refusal != nil || tx.Level < level.Four || tx.mirroring {
		return false
	}
	return c.compacts() || OptionsNeedTier(words[2:])
}

// compacts reports whether the change names a field for COMPACT.
func (c *policyChange) compacts() bool { return c.compact != nil && *c.compact != "" }

// checkedCommand reports whether c is a plan that the step CHECK can have.
func (tx *Tx) checkedCommand(c *change) bool {
	cmd, _, refusal := tx.changeCommand(c.layout().Name, c.words)
	return tx.Level >= level.Four && refusal == nil && cmd == &xcfgset
}

// applyCheck answers the refusal of an XCFGSET by partition p, or OK. It changes nothing.
func (tx *Tx) applyCheck(c *change, p int) (resp.Value, error) {
	if !tx.checkedCommand(c) {
		return command.ErrSyntax, nil
	}
	_, _, options, refusal := parseCfg(c.words[2:])
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil || refusal != nil {
		return resp.OK, err
	}
	if options.compacts() && h.compaction.field == "" && h.mayHaveMovedKeys() {
		return errCompactScaled, nil
	}
	if refusal, err = tx.refuseLocal(h, &options); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.OK, nil
}

// mayHaveMovedKeys reports whether the partition h may have entries whose keys a SCALE has moved. No newer entry would ever replace them.
func (h *Head) mayHaveMovedKeys() bool {
	if h.isOrigin() {
		return h.Length > 0
	}
	last := h.part.family.stray // a stream of letters can have strays without a SCALE of its own
	if cuts := h.part.family.cuts; len(cuts) > 0 {
		last = maxID(last, cuts[len(cuts)-1])
	}
	return h.Length > 0 && !last.Less(h.First)
}

// afterCheck ends an XCFGSET that a partition has refused, and otherwise runs it.
func (tx *Tx) afterCheck(c *change, root *Head, replies []resp.Value) (resp.Value, error) {
	if !tx.checkedCommand(c) {
		return command.ErrSyntax, nil
	}
	if slices.ContainsFunc(replies, replyLost) {
		return tx.beginStep(c, stepCheck, nil)
	}
	tx.endChange(root)
	for _, v := range replies {
		// A shard that has yet to reach level 4 does not know the step.
		if v.IsErr() && !bytes.Equal(v.Str, command.ErrSyntax.Str) {
			return v, nil
		}
	}
	return tx.spreadCommand(root, c.layout(), &xcfgset, c.words)
}
