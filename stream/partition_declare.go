package streams

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A root runs one change at a time, and each visits all partitions. But every worker may declare its stream, its group and its own name
// when it starts, and a thousand may start together. So these commands are no changes:
//
//   - An XGROUP CFGSET or an XCFGSET that repeats the root's options ends at the root.
//   - PAUSED NO, and a local limit of OFF or DEFAULT, may have an effect although the root's options stay: the first ends a pause that
//     DEAD-PAUSE has begun in one partition, and the second clears localHead.expiring. So such a repeat reaches all partitions with the
//     step RESUME, of which any number may be under way.
//   - XGROUP CREATECONSUMER and DELCONSUMER reach all partitions with the step CONSUMER, for which the same holds.

// declaresAgain reports whether an XCFGSET or an XGROUP CFGSET would leave the options of the root h as they are.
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
		return refusal == nil && next == o.rules && sameIDMP && (c.compact == nil || *c.compact == h.compaction.field), nil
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
	return setGroupOptions(words[4:], &rules) == nil && bytes.Equal(before, rules.append(nil)), nil
}

// answerRepeat answers a command for which declaresAgain holds, or begins its step RESUME.
func (tx *Tx) answerRepeat(h *Head, l *partition.Layout, cmd *keyspace.Command, words [][]byte) (resp.Value, error) {
	if !resumes(cmd, words) {
		return resp.OK, nil
	}
	return tx.beginStep(&change{number: h.part.change, members: []changeMember{{layout: l}}, words: words, reply: resp.OK}, stepResume, nil)
}

// resumes reports whether a repeated command needs the step RESUME. A local limit with a number does not, because the stream has
// refused expiring entries since it got that limit.
func resumes(cmd *keyspace.Command, words [][]byte) bool {
	if cmd == &xcfgset {
		_, _, c, refusal := parseCfg(words[2:])
		return refusal == nil && c.hasLocal() && !OptionsNeedTier(words[2:])
	}
	rules := groupRules{paused: true}
	return cmd == &xgroupCfgSet && setGroupOptions(words[4:], &rules) == nil && !rules.paused
}

// applyResume does the step RESUME in partition p. It leaves a group alone if a later change has come first, because that may have paused it.
func (tx *Tx) applyResume(c *change, p int) (resp.Value, error) {
	if tx.Level < level.DeclarationsAreNoChanges { // the root has heard of the upgrade first
		return putOffStep(c), nil
	}
	cmd, _, refusal := tx.changeCommand(c.layout().Name, c.words)
	if refusal != nil || !resumes(cmd, c.words) {
		return command.ErrSyntax, nil
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	if cmd == &xcfgset {
		return resp.OK, tx.forgetExpiring(h, c.words[2:])
	}
	g, err := tx.group(h, c.words[3])
	if g == nil || h.part.change > c.number {
		return resp.OK, err
	}
	return resp.OK, tx.configureGroup(h, g, [][]byte{[]byte("PAUSED"), []byte("NO")})
}

// afterResume repeats the step RESUME of a group if a change may have overtaken it. If the root h has paused or destroyed the group
// meanwhile, the command counts as done before that.
func (tx *Tx) afterResume(c *change, h *Head) (resp.Value, error) {
	cmd, _, _ := tx.changeCommand(h.Name, c.words)
	if cmd != &xgroupCfgSet || h.part.change == c.number {
		return c.reply, nil
	}
	g, err := tx.group(h, c.words[3])
	if g == nil || g.paused() {
		return c.reply, err
	}
	l, err := tx.layout(h)
	if err != nil {
		return resp.Value{}, err
	}
	return tx.answerRepeat(h, l, cmd, c.words)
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
