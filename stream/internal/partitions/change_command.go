package partitions

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/format/detail"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An XGROUP or an XCFGSET runs on the root first, which has the groups and options of the stream and so can refuse it. Then the step
// COMMAND repeats it in each partition. Some commands ask the partitions before that (change_check.go, rewind.go), and some need no
// change at all (declare.go).

// maxChangeBytes bounds the client's words in a change, because each partition gets them.
const maxChangeBytes = 64 << 10

var (
	errChangeBytes    = resp.Err(fmt.Sprintf("ERR the arguments of this command take at most %d bytes on a partitioned stream", maxChangeBytes))
	errRootGroups     = resp.Err(fmt.Sprintf("ERR a partitioned stream has at most %d consumer groups", protocol.MaxPartitionedGroups))
	errRootGroupName  = resp.Err(fmt.Sprintf("ERR the name of a group of a partitioned stream has at most %d bytes", partition.MaxNameBytes))
	errChangeRead     = resp.Err("ERR ENTRIESREAD is not supported on a partitioned stream")
	errOrderedByOther = resp.Err("ERR ORDERED must name the partition field")
	errFairByOther    = resp.Err("ERR FAIR must name the partition field")
	errCompactByOther = resp.Err("ERR COMPACT must name the partition field")
	errChangeEmpty    = resp.Err("ERR DELETE-EMPTY is not supported on a partitioned stream")
)

// changeByCommand begins an XGROUP or an XCFGSET.
func changeByCommand(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	cmd, _, refusal := changeCommand(tx, h.Name, words)
	if refusal == nil {
		refusal = refuseOnRoot(h, cmd, words)
	}
	if refusal == nil && cmd == &entries.XCfgSet {
		refusal = refuseDeleteEmpty(tx, h, words[2:])
	}
	if refusal != nil {
		return *refusal, nil
	}
	if keys := protocol.CfgSetKeys(words); cmd == &groups.XGroupCfgSet && len(keys) > 1 {
		return changeDeadLetter(tx, h, l, words, words[keys[1]])
	}
	again, err := declaresAgain(tx, h, cmd, words)
	if err != nil {
		return resp.Value{}, err
	}
	if again {
		return answerRepeat(tx, h, l, cmd, words)
	}
	if mayMoveBack(tx, cmd, words) {
		c := &change{words: words, reply: resp.OK}
		c.enlist(tx, h, l, store.PhaseChanging)
		return beginStep(tx, c, stepLocate, nil)
	}
	if cmd == &entries.XCfgSet && dependsOnEntries(tx, words) {
		c := &change{words: words, reply: resp.OK}
		c.enlist(tx, h, l, store.PhaseChanging)
		return beginStep(tx, c, stepCheck, nil)
	}
	return spreadCommand(tx, h, l, cmd, words)
}

// changeCommand returns the command that words name and the index of its key, if it is a change of the stream name.
func changeCommand(tx *store.Tx, name []byte, words [][]byte) (cmd *keyspace.Command, key int, refusal *resp.Value) {
	if len(words) == 0 {
		return nil, 0, &command.ErrSyntax
	}
	if cmd, refusal = tx.Machine.Lookup(words); refusal != nil {
		return nil, 0, refusal
	}
	if cmd != &entries.XCfgSet && !slices.Contains(groups.XGroup.Subs, cmd) || cmd == &groups.XGroupHelp || !bytes.Equal(words[cmd.Keys.First], name) {
		return nil, 0, &command.ErrSyntax
	}
	if cmd.Check != nil {
		refusal = cmd.Check(words)
	}
	return cmd, cmd.Keys.First, refusal
}

// refuseDeleteEmpty returns the refusal of options that give the root h a DELETE-EMPTY, which would have no effect. A root can still have
// one from before its CONVERT. A program may repeat that, and a mirror copies it.
func refuseDeleteEmpty(tx *store.Tx, h *store.Head, options [][]byte) *resp.Value {
	_, _, c, refusal := protocol.ParseCfgSet(options)
	if refusal != nil {
		return nil // the root's XCFGSET refuses them
	}
	own := OptionsOf(h).Rules
	next := own
	c.Apply(&next)
	isNew := next.EmptyMS > protocol.LimitOff && next.EmptyMS != own.EmptyMS
	if isNew && !tx.Mirroring {
		return &errChangeEmpty
	}
	return retention.RefuseEmptyLevel(tx, &c)
}

// refuseOnRoot returns the refusal of a command that an ordinary stream might take, or nil.
func refuseOnRoot(h *store.Head, cmd *keyspace.Command, words [][]byte) *resp.Value {
	size := 0
	for _, word := range words {
		size += len(word)
	}
	switch {
	case size > maxChangeBytes:
		return &errChangeBytes
	case cmd == &entries.XCfgSet:
		if _, _, c, refusal := protocol.ParseCfgSet(words[2:]); refusal == nil && c.Compact != nil && *c.Compact != "" && *c.Compact != string(h.Part.Field) {
			return detail.Got(errCompactByOther, *c.Compact)
		}
	case cmd == &groups.XGroupCreate && len(words[3]) > partition.MaxNameBytes:
		return &errRootGroupName
	case cmd == &groups.XGroupCreate, cmd == &groups.XGroupSetID:
		for i := 5; i < len(words); i++ {
			if command.IsWord(words[i], "ENTRIESREAD") {
				return &errChangeRead
			}
			if command.IsWord(words[i], "ORDERED") {
				if i++; i < len(words) && !bytes.Equal(words[i], h.Part.Field) {
					return detail.Got(errOrderedByOther, words[i])
				}
			} else if command.IsWord(words[i], "FAIR") {
				i++
				if i < len(words) && !bytes.Equal(words[i], h.Part.Field) {
					return detail.Got(errFairByOther, words[i])
				}
			}
		}
	}
	return nil
}

// spreadCommand runs a command on the root, and then on the partitions if it has changed something.
func spreadCommand(tx *store.Tx, h *store.Head, l *partition.Layout, cmd *keyspace.Command, words [][]byte) (resp.Value, error) {
	reply, err := runOnRoot(tx, h, cmd, words)
	if err != nil || reply.IsErr() || cmd == &groups.XGroupDestroy && reply.Int == 0 {
		return reply, err
	}
	if isAboutConsumer(tx, cmd) {
		return beginConsumerStep(tx, h, l, words, reply)
	}
	c := &change{words: words, reply: reply}
	c.enlist(tx, h, l, store.PhaseChanging)
	if cmd == &entries.XCfgSet {
		c.members[0].template = protocol.StreamTemplate{Options: OptionsOf(h)}
	}
	return beginStep(tx, c, stepCommand, nil)
}

// runOnRoot validates a command, and gives the root its effect. The root has no consumers.
func runOnRoot(tx *store.Tx, h *store.Head, cmd *keyspace.Command, words [][]byte) (resp.Value, error) {
	switch cmd {
	case &groups.XGroupCreateConsumer:
		if _, _, refusal, err := groups.XGroupTarget(tx, words); refusal != nil || err != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.Int(1), nil
	case &groups.XGroupCreate:
		if g, err := tx.Group(h, words[3]); err != nil || g == nil && h.GroupCount >= protocol.MaxPartitionedGroups {
			return errRootGroups, err
		}
	}
	return cmd.Run(&tx.Tx, words)
}

// applyCommand runs the client's command, which the root has accepted, on partition p. It answers null if that is missing.
func applyCommand(tx *store.Tx, c *change, p int, word []byte) (resp.Value, error) {
	cmd, key, refusal := changeCommand(tx, c.layout().Name, c.words)
	if refusal != nil {
		return *refusal, nil
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.Null(), err
	}
	h.Part.Change = c.number
	tx.Dirty(h)
	if cmd == &entries.XCfgSet {
		return resp.OK, keyspace.FirstError(setOptions(tx, h, c.members[0].template.Options), retention.ForgetExpiring(tx, h, c.words[key+1:]))
	}
	words := slices.Clone(c.words)
	words[key] = h.Name
	g, err := tx.Group(h, words[3])
	switch {
	case err != nil || g == nil && cmd != &groups.XGroupCreate:
		return resp.Null(), err
	case cmd == &groups.XGroupCfgSet: // its DEAD-LETTER names a root, which is in another slot
		return resp.OK, groups.Configure(tx, h, g, words[4:])
	case cmd == &groups.XGroupDelConsumer:
		return applyDelConsumer(tx, h, g, words)
	case cmd == &groups.XGroupDestroy:
		setOwed(tx, h, g, 0)
	case cmd == &groups.XGroupSetID && string(word) == wordBackwards:
		words[4] = notAhead(g, words[4])
	}
	reply, err := cmd.Run(&tx.Tx, words)
	// A group that begins at the end of each partition has nothing to wait for.
	if err == nil && !reply.IsErr() && (cmd == &groups.XGroupSetID || cmd == &groups.XGroupCreate && string(words[4]) != "$") {
		err = renewWait(tx, h, words[3], c)
	}
	return reply, err
}

// applyDelConsumer answers how many pending entries it has taken from the consumer, and 1 if the step must be repeated for the rest.
func applyDelConsumer(tx *store.Tx, h *store.Head, g *store.Group, words [][]byte) (resp.Value, error) {
	c, err := tx.Consumer(h, g, words[4])
	if c == nil || err != nil {
		return resp.Null(), err
	}
	before := c.Pending
	reply, err := groups.RunXGroupDelConsumer(tx, words)
	if reply.IsErr() {
		return resp.Array(protocol.CountValue(before-c.Pending), resp.Int(1)), err
	}
	return resp.Array(reply, resp.Int(0)), err
}

// afterCommand joins the replies of the partitions to an XGROUP or an XCFGSET.
func afterCommand(tx *store.Tx, c *change, step changeStep, roots []*store.Head, replies []resp.Value) (resp.Value, error) {
	cmd, _, _ := changeCommand(tx, c.layout().Name, c.words)
	unfinished := false
	for _, v := range replies {
		switch {
		case cmd == &groups.XGroupCreateConsumer && v.Kind == resp.KindInt:
			c.reply.Int = min(c.reply.Int, v.Int) // it is new only if no partition knew it
		case cmd == &groups.XGroupDelConsumer && len(v.Elems) == 2:
			c.reply.Int += v.Elems[0].Int
			unfinished = unfinished || v.Elems[1].Int != 0
		}
	}
	if unfinished {
		return beginStep(tx, c, step, nil)
	}
	if step == stepCommand {
		endChange(tx, roots...)
	}
	return c.reply, nil
}

// notAhead returns the ID of an XGROUP SETID, or the position of g if that is less.
func notAhead(g *store.Group, word []byte) []byte {
	to, _ := protocol.ParseRangeID(word, 0) // afterLocate has checked it
	return streamid.Lesser(to, g.Delivered).Append(nil)
}
