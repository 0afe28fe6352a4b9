package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// _XAPPLY partition step word plan: does a step of a change in one partition of each of its members. word is for this partition only.
var xapply = keyspace.Command{
	Command: command.Command{
		Name: "_xapply", Arity: 5, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Does a step of a change in one partition.",
	},
	Work: changeWork,
	Run:  withTx(runXApply),
}

func runXApply(tx *Tx, argv [][]byte) (resp.Value, error) {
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
		return tx.applyCreate(c, p)
	case stepDrop:
		return resp.OK, tx.eachSibling(c, p, func(h *Head, _ int) error { return tx.Remove(&h.Key) })
	case stepCheck:
		return tx.applyCheck(c, p)
	case stepLocate:
		return tx.applyLocate(c, p)
	case stepCommand:
		return tx.applyCommand(c, p, argv[3])
	case stepPrepare, stepCancel, stepCut, stepStart:
		return tx.applyScaleStep(c, step, p, argv[3])
	case stepInspect, stepClear, stepAdopt, stepOpen:
		return tx.applyRestoreStep(c, step, p, argv[3])
	case stepReserve:
		return tx.applyReserve(c, p)
	case stepSeed:
		return tx.applySeed(c, p, argv[3])
	case stepInherit:
		return tx.applyInherit(c, p, argv[3])
	case stepLend:
		return tx.applyLend(c, p)
	case stepRelease:
		return tx.applyRelease(c, p)
	case stepHold:
		return tx.applyHold(c, p)
	case stepKeys:
		return tx.applyKeys(c, p)
	case stepConsumer:
		return tx.applyConsumer(c, p)
	case stepResume:
		return tx.applyResume(c, p)
	}
	return command.ErrSyntax, nil
}

// partitionAt returns partition p of l in any version, or nil if it is missing.
func (tx *Tx) partitionAt(l *partition.Layout, p int) (*Head, error) {
	if p >= l.Holders() {
		return nil, nil
	}
	h, _, err := tx.stream(l.NameOf(p))
	if err != nil || !h.isPartition() || h.part.stamp.Number != l.Number {
		return nil, err
	}
	return h, nil
}

// eachSibling calls f on partition p of each member of c that has it, with the index of the member.
func (tx *Tx) eachSibling(c *change, p int, f func(h *Head, i int) error) error {
	for i, m := range c.members {
		h, err := tx.partitionAt(m.layout, p)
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
func (tx *Tx) freePartitionName(l *partition.Layout, p int) (*resp.Value, error) {
	old, err := tx.head(l.NameOf(p))
	if old == nil {
		return nil, err
	}
	if !old.isPartition() || old.part.stamp.Number >= l.Number {
		return partitionNameTaken(l, p), nil
	}
	return nil, tx.Remove(&old.Key)
}

func partitionNameTaken(l *partition.Layout, p int) *resp.Value {
	return new(resp.Err(fmt.Sprintf("BUSYKEY the name of partition %d is taken: '%s'", p, keyspace.InText(l.NameOf(p)))))
}

// claimPartition creates partition p of l, unless freePartitionName refuses that.
func (tx *Tx) claimPartition(l *partition.Layout, p int, phase partPhase) (*Head, *resp.Value, error) {
	if refusal, err := tx.freePartitionName(l, p); refusal != nil || err != nil {
		return nil, refusal, err
	}
	h, err := tx.createPartition(l, p, phase)
	return h, nil, err
}

func (tx *Tx) applyCreate(c *change, p int) (resp.Value, error) {
	h, refusal, err := tx.claimPartition(c.layout(), p, phaseReady)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h.part.change = c.number
	return resp.OK, tx.setOptions(h, c.members[0].template.options)
}

// applyCommand runs the client's command, which the root has accepted, on partition p. It answers null if that is missing.
func (tx *Tx) applyCommand(c *change, p int, word []byte) (resp.Value, error) {
	cmd, key, refusal := tx.changeCommand(c.layout().Name, c.words)
	if refusal != nil {
		return *refusal, nil
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.Null(), err
	}
	h.part.change = c.number
	tx.dirty(h)
	if cmd == &xcfgset {
		return resp.OK, keyspace.FirstError(tx.setOptions(h, c.members[0].template.options), tx.forgetExpiring(h, c.words[key+1:]))
	}
	words := slices.Clone(c.words)
	words[key] = h.Name
	g, err := tx.group(h, words[3])
	switch {
	case err != nil || g == nil && cmd != &xgroupCreate:
		return resp.Null(), err
	case cmd == &xgroupCfgSet: // its DEAD-LETTER names a root, which is in another slot
		return resp.OK, tx.configureGroup(h, g, words[4:])
	case cmd == &xgroupDelConsumer:
		return tx.applyDelConsumer(h, g, words)
	case cmd == &xgroupDestroy:
		tx.setOwed(h, g, 0)
	case cmd == &xgroupSetID && string(word) == wordBackwards:
		words[4] = g.notAhead(words[4])
	}
	reply, err := cmd.Run(&tx.Tx, words)
	// A group that begins at the end of each partition has nothing to wait for.
	if err == nil && !reply.IsErr() && (cmd == &xgroupSetID || cmd == &xgroupCreate && string(words[4]) != "$") {
		err = tx.renewWait(h, words[3], c)
	}
	return reply, err
}

// applyDelConsumer answers how many pending entries it has taken from the consumer, and 1 if the step must be repeated for the rest.
func (tx *Tx) applyDelConsumer(h *Head, g *group, words [][]byte) (resp.Value, error) {
	c, err := tx.consumer(h, g, words[4])
	if c == nil || err != nil {
		return resp.Null(), err
	}
	before := c.pending
	reply, err := runXGroupDelConsumer(tx, words)
	if reply.IsErr() {
		return resp.Array(countValue(before-c.pending), resp.Int(1)), err
	}
	return resp.Array(reply, resp.Int(0)), err
}
