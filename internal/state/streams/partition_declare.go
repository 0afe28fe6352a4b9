package streams

import (
	"bytes"
	"slices"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// A root runs one change at a time, and each visits all partitions. But every worker may declare its stream, its group and its own name
// when it starts, and a thousand may start together. So these commands are no changes:
//
//   - An XGROUP CFGSET or an XCFGSET that repeats the root's options ends at the root.
//   - XGROUP CREATECONSUMER and DELCONSUMER reach all partitions with the step CONSUMER, of which any number may be under way.

// declaresAgain reports whether an XCFGSET or an XGROUP CFGSET would leave the options of the root h as they are. That does not count
// for PAUSED and the local limits: they also end a pause of a single partition, of which the root does not know.
func (tx *Tx) declaresAgain(h *Head, cmd *keyspace.Command, words [][]byte) (bool, error) {
	switch {
	case tx.Level < level.DeclarationsAreNoChanges || tx.mirroring:
		return false, nil
	case cmd == &xcfgset:
		seconds, size, c, refusal := parseCfg(words[2:])
		o := optionsOf(h)
		next := o.rules
		c.apply(&next)
		sameIDMP := (seconds == 0 || uint64(seconds) == o.idmpSeconds) && (size == 0 || uint64(size) == o.idmpSize)
		return refusal == nil && !c.hasLocal() && next == o.rules && sameIDMP && (c.compact == nil || *c.compact == h.compaction.field), nil
	case cmd != &xgroupCfgSet:
		return false, nil
	}
	g, err := tx.group(h, words[3])
	if g == nil {
		return false, err
	}
	var rules groupRules
	if g.retry != nil {
		rules = g.retry.groupRules
	}
	before := rules.append(nil)
	rules.backoffMS = slices.Clone(rules.backoffMS)
	for option := range slices.Chunk(words[4:], 2) {
		if command.IsWord(option[0], "PAUSED") {
			return false, nil
		}
	}
	return setGroupOptions(words[4:], &rules) == nil && bytes.Equal(before, rules.append(nil)), nil
}

// isAboutConsumer reports whether a command takes the step CONSUMER.
func (tx *Tx) isAboutConsumer(cmd *keyspace.Command) bool {
	return tx.Level >= level.DeclarationsAreNoChanges && (cmd == &xgroupCreateConsumer || cmd == &xgroupDelConsumer)
}

// beginConsumerStep begins the step CONSUMER for a command that the root h has answered with reply.
func (tx *Tx) beginConsumerStep(h *Head, l *partition.Layout, words [][]byte, reply resp.Value) (resp.Value, error) {
	return tx.beginStep(&change{number: h.part.change, members: []changeMember{{layout: l}}, words: words, reply: reply}, stepConsumer, nil)
}

// applyConsumer does the step CONSUMER in partition p. It answers null if the partition or the group is missing.
func (tx *Tx) applyConsumer(c *change, p int) (resp.Value, error) {
	if tx.Level < level.DeclarationsAreNoChanges { // the root has heard of the upgrade first
		return putOffStep(c), nil
	}
	cmd, key, refusal := tx.changeCommand(c.layout().Name, c.words)
	if refusal != nil || !tx.isAboutConsumer(cmd) {
		return command.ErrSyntax, nil
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.Null(), err
	}
	words := slices.Clone(c.words)
	words[key] = h.Name
	switch g, err := tx.group(h, words[3]); {
	case g == nil:
		return resp.Null(), err
	case cmd == &xgroupDelConsumer:
		return tx.applyDelConsumer(h, g, words)
	}
	return cmd.Run(&tx.Tx, words)
}
