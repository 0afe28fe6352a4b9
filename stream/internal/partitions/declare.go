package partitions

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A root runs one change at a time, and each visits all partitions. But every worker may declare its stream, its group and its own name
// when it starts, and a thousand may start together. So these commands are no changes:
//
//   - An XGROUP CFGSET or an XCFGSET that repeats the root's options ends at the root.
//   - PAUSED NO, and a local limit of OFF or DEFAULT, may have an effect although the root's options stay: the first ends a pause that
//     DEAD-PAUSE has begun in one partition, and the second clears store.localHead.Expiring. So such a repeat reaches all partitions with the
//     step RESUME, of which any number may be under way.
//   - XGROUP CREATECONSUMER and DELCONSUMER reach all partitions with the step CONSUMER, for which the same holds.

// declaresAgain reports whether an XCFGSET or an XGROUP CFGSET would leave the options of the root h as they are.
func declaresAgain(tx *store.Tx, h *store.Head, cmd *keyspace.Command, words [][]byte) (bool, error) {
	switch {
	case tx.Level < level.DeclarationsAreNoChanges || tx.Mirroring:
		return false, nil
	case cmd == &entries.XCfgSet:
		seconds, size, c, refusal := protocol.ParseCfgSet(words[2:])
		o := OptionsOf(h)
		next := o.Rules
		c.Apply(&next)
		sameIDMP := (seconds == 0 || uint64(seconds) == o.IDMPSeconds) && (size == 0 || uint64(size) == o.IDMPSize)
		return refusal == nil && next == o.Rules && sameIDMP && (c.Compact == nil || *c.Compact == h.Compaction.Field), nil
	case cmd != &groups.XGroupCfgSet:
		return false, nil
	}
	g, err := tx.Group(h, words[3])
	if g == nil {
		return false, err
	}
	var rules protocol.GroupRules
	if g.Retry != nil {
		rules = g.Retry.GroupRules
	}
	before := rules.Append(nil)
	rules.BackoffMS = slices.Clone(rules.BackoffMS)
	return protocol.SetGroupOptions(words[4:], &rules) == nil && bytes.Equal(before, rules.Append(nil)), nil
}

// answerRepeat answers a command for which declaresAgain holds, or begins its step RESUME.
func answerRepeat(tx *store.Tx, h *store.Head, l *partition.Layout, cmd *keyspace.Command, words [][]byte) (resp.Value, error) {
	if !resumes(cmd, words) {
		return resp.OK, nil
	}
	return beginStep(tx, &change{number: h.Part.Change, members: []changeMember{{layout: l}}, words: words, reply: resp.OK}, stepResume, nil)
}

// resumes reports whether a repeated command needs the step RESUME. A local limit with a number does not, because the stream has
// refused expiring entries since it got that limit.
func resumes(cmd *keyspace.Command, words [][]byte) bool {
	if cmd == &entries.XCfgSet {
		_, _, c, refusal := protocol.ParseCfgSet(words[2:])
		return refusal == nil && c.HasLocal() && !protocol.OptionsNeedTier(words[2:])
	}
	rules := protocol.GroupRules{Paused: true}
	return cmd == &groups.XGroupCfgSet && protocol.SetGroupOptions(words[4:], &rules) == nil && !rules.Paused
}

// applyResume does the step RESUME in partition p. It leaves a group alone if a later change has come first, because that may have paused it.
func applyResume(tx *store.Tx, c *change, p int) (resp.Value, error) {
	if tx.Level < level.DeclarationsAreNoChanges { // the root has heard of the upgrade first
		return putOffStep(c), nil
	}
	cmd, _, refusal := changeCommand(tx, c.layout().Name, c.words)
	if refusal != nil || !resumes(cmd, c.words) {
		return command.ErrSyntax, nil
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	if cmd == &entries.XCfgSet {
		return resp.OK, retention.ForgetExpiring(tx, h, c.words[2:])
	}
	g, err := tx.Group(h, c.words[3])
	if g == nil || h.Part.Change > c.number {
		return resp.OK, err
	}
	return resp.OK, groups.Configure(tx, h, g, [][]byte{[]byte("PAUSED"), []byte("NO")})
}

// afterResume repeats the step RESUME of a group if a change may have overtaken it. If the root h has paused or destroyed the group
// meanwhile, the command counts as done before that.
func afterResume(tx *store.Tx, c *change, h *store.Head) (resp.Value, error) {
	cmd, _, _ := changeCommand(tx, h.Name, c.words)
	if cmd != &groups.XGroupCfgSet || h.Part.Change == c.number {
		return c.reply, nil
	}
	g, err := tx.Group(h, c.words[3])
	if g == nil || g.Paused() {
		return c.reply, err
	}
	l, err := tx.LoadLayout(h)
	if err != nil {
		return resp.Value{}, err
	}
	return answerRepeat(tx, h, l, cmd, c.words)
}

// isAboutConsumer reports whether a command takes the step CONSUMER.
func isAboutConsumer(tx *store.Tx, cmd *keyspace.Command) bool {
	return tx.Level >= level.DeclarationsAreNoChanges && (cmd == &groups.XGroupCreateConsumer || cmd == &groups.XGroupDelConsumer)
}

// beginConsumerStep begins the step CONSUMER for a command that the root h has answered with reply.
func beginConsumerStep(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte, reply resp.Value) (resp.Value, error) {
	return beginStep(tx, &change{number: h.Part.Change, members: []changeMember{{layout: l}}, words: words, reply: reply}, stepConsumer, nil)
}

// applyConsumer does the step CONSUMER in partition p. It answers null if the partition or the group is missing.
func applyConsumer(tx *store.Tx, c *change, p int) (resp.Value, error) {
	if tx.Level < level.DeclarationsAreNoChanges { // the root has heard of the upgrade first
		return putOffStep(c), nil
	}
	cmd, key, refusal := changeCommand(tx, c.layout().Name, c.words)
	if refusal != nil || !isAboutConsumer(tx, cmd) {
		return command.ErrSyntax, nil
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.Null(), err
	}
	words := slices.Clone(c.words)
	words[key] = h.Name
	switch g, err := tx.Group(h, words[3]); {
	case g == nil:
		return resp.Null(), err
	case cmd == &groups.XGroupDelConsumer:
		return applyDelConsumer(tx, h, g, words)
	}
	return cmd.Run(&tx.Tx, words)
}
