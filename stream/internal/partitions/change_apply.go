package partitions

import (
	"bytes"
	"fmt"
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
)

// _XAPPLY partition step word plan: does a step of a change in one partition of each of its members. word is for this partition only.
var xapply = keyspace.Command{
	Command: command.Command{
		Name: "_xapply", Arity: 5, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Does a step of a change in one partition.",
	},
	Work: ChangeWork,
	Run:  store.WithTx(runXApply),
}

func runXApply(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	c, ok := decodeChange(argv[4])
	_, p, named := partition.ParseName(argv[1])
	if !ok || !named || tx.Level < level.Three {
		return command.ErrSyntax, nil
	}
	l, step := c.layout(), changeStep(argv[2])
	if p = min(p, l.Len()); p >= step.reach(l) || !bytes.Equal(argv[1], l.NameOf(p)) {
		return command.ErrSyntax, nil
	}
	switch step {
	case stepCreate:
		return applyCreate(tx, c, p)
	case stepDrop:
		return resp.OK, eachSibling(tx, c, p, func(h *store.Head, _ int) error { return tx.Remove(&h.Key) })
	case stepCheck:
		return applyCheck(tx, c, p)
	case stepLocate:
		return applyLocate(tx, c, p)
	case stepCommand:
		return applyCommand(tx, c, p, argv[3])
	case stepPrepare, stepCancel, stepCut, stepStart:
		return applyScaleStep(tx, c, step, p, argv[3])
	case stepInspect, stepClear, stepAdopt, stepOpen:
		return applyRestoreStep(tx, c, step, p, argv[3])
	case stepReserve:
		return applyReserve(tx, c, p)
	case stepSeed:
		return applySeed(tx, c, p, argv[3])
	case stepInherit:
		return applyInherit(tx, c, p, argv[3])
	case stepLend:
		return applyLend(tx, c, p)
	case stepRelease:
		return applyRelease(tx, c, p)
	case stepHold:
		return applyHold(tx, c, p)
	case stepKeys:
		return applyKeys(tx, c, p)
	case stepConsumer:
		return applyConsumer(tx, c, p)
	case stepResume:
		return applyResume(tx, c, p)
	}
	return command.ErrSyntax, nil
}

// partitionAt returns partition p of l in any version, or nil if it is missing.
func partitionAt(tx *store.Tx, l *partition.Layout, p int) (*store.Head, error) {
	if p >= l.Holders() {
		return nil, nil
	}
	h, _, err := tx.Stream(l.NameOf(p))
	if err != nil || !h.IsPartition() || h.Part.Stamp.Number != l.Number {
		return nil, err
	}
	return h, nil
}

// eachSibling calls f on partition p of each member of c that has it, with the index of the member.
func eachSibling(tx *store.Tx, c *change, p int, f func(h *store.Head, i int) error) error {
	for i, m := range c.members {
		h, err := partitionAt(tx, m.layout, p)
		if h != nil {
			err = f(h, i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// freePartitionName removes the partition of an earlier stream that has the name of partition p of l. It refuses any other value.
func freePartitionName(tx *store.Tx, l *partition.Layout, p int) (*resp.Value, error) {
	old, err := tx.Head(l.NameOf(p))
	if old == nil {
		return nil, err
	}
	if !old.IsPartition() || old.Part.Stamp.Number >= l.Number {
		return partitionNameTaken(l, p), nil
	}
	return nil, tx.Remove(&old.Key)
}

func partitionNameTaken(l *partition.Layout, p int) *resp.Value {
	return new(resp.Err(fmt.Sprintf("BUSYKEY the name of partition %d is taken: '%s'", p, keyspace.InText(l.NameOf(p)))))
}

// claimPartition creates partition p of l, unless freePartitionName refuses that.
func claimPartition(tx *store.Tx, l *partition.Layout, p int, phase store.PartPhase) (*store.Head, *resp.Value, error) {
	if refusal, err := freePartitionName(tx, l, p); refusal != nil || err != nil {
		return nil, refusal, err
	}
	h, err := CreatePartition(tx, l, p, phase)
	return h, nil, err
}

func applyCreate(tx *store.Tx, c *change, p int) (resp.Value, error) {
	h, refusal, err := claimPartition(tx, c.layout(), p, store.PhaseReady)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h.Part.Change = c.number
	return resp.OK, setOptions(tx, h, c.members[0].template.Options)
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
		words[4] = g.NotAhead(words[4])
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
		return resp.Array(retention.CountValue(before-c.Pending), resp.Int(1)), err
	}
	return resp.Array(reply, resp.Int(0)), err
}
