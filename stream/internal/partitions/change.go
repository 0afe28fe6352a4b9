package partitions

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A change is a command that must reach every partition of a stream. The root decides whether it is valid, and has one change
// under way at a time. A change takes one or more steps, and each is an intent with a part for each partition:
//
//	root                            each partition
//	_XCHANGE validates, begins  ->  _XAPPLY does the step, and answers
//	_XSTEP reads the answers    <-
//	and begins the next step, or ends the change with the client's reply
//
// Parts run exactly once, so no step needs to be idempotent. But a FLUSHALL may remove the root or some partitions between any
// two of them, and the name may be taken again. So each step compares the value number of the root.

// XChange is the command that begins a change. It answers the client's reply, or an intent that ends with it.
//
//	_XCHANGE name CREATE field salt…
//	_XCHANGE name CONVERT field salt…
//	_XCHANGE name SCALE n version salt…
//	_XCHANGE name RESTORE definition [REPLACE]
//	_XCHANGE name DEL | UNLINK | XGROUP … | XCFGSET …
var XChange = keyspace.Command{
	Name: "_xchange", Arity: -3, Flags: command.Write | command.Internal, Group: "stream", Level: level.PartitionedStreams,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Begins a change of a partitioned stream.",
	Work:    ChangeWork,
	Run:     store.WithTx(RunXChange),
}

// ChangeWork is the bound of a step: it may copy the groups of a whole family, or delete a consumer.
var ChangeWork = keyspace.Work{Fixed: 10*groups.MakeRoomStep + 10*maxFamily*protocol.MaxPartitionedGroups}

var errChangeLevel = resp.Err("ERR a partitioned stream needs feature level 3")

// RunXChange runs [XChange]. With Tx.Mirroring it also takes the word RETIRE; see changeRetire.
func RunXChange(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.PartitionedStreams {
		return errChangeLevel, nil
	}
	name, words := argv[1], argv[2:]
	h, err := tx.Head(name)
	if err != nil {
		return resp.Value{}, err
	}
	l := &partition.Layout{Name: name}
	if h.IsRoot() {
		if l, err = tx.LoadLayout(h); err != nil {
			return resp.Value{}, err
		}
		if h.Part.Phase != store.PhaseReady {
			return changeRedirect(l, true), nil
		}
	}
	switch {
	case command.IsWord(words[0], "CREATE"):
		return changeCreate(tx, h, l, words[1:])
	case command.IsWord(words[0], "SCALE"):
		return changeScale(tx, h, l, words[1:])
	case command.IsWord(words[0], "CONVERT"):
		return changeConvert(tx, h, l, words[1:])
	case command.IsWord(words[0], "RETIRE") && tx.Mirroring && h.IsRoot():
		return changeRetire(tx, h)
	case command.IsWord(words[0], "RESTORE") && tx.Level >= level.PartitionedImports:
		return changeRestore(tx, h, name, words[1:])
	case !h.IsRoot():
		return changeRedirect(l, false), nil
	}
	if refusal, err := txn.RefuseIfFull(&tx.Tx); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if command.IsWord(words[0], "DEL") || command.IsWord(words[0], "UNLINK") {
		return changeDelete(tx, h, l)
	}
	return changeByCommand(tx, h, l, words)
}

// beginStep begins a step of c. own returns the word that only partition p gets, and whether p takes part; if own is nil, all do.
func beginStep(tx *store.Tx, c *change, step changeStep, own func(p int) ([]byte, bool)) (resp.Value, error) {
	l, plan := c.layout(), c.encode()
	for i := range c.members {
		c.members[i].template = protocol.StreamTemplate{} // the root has no use for it
	}
	in := intent.Intent{
		Parts: stepParts(l, step, own),
		Tail:  [][]byte{plan},
		Then:  [][]byte{[]byte("_XSTEP"), l.Name, []byte(step), c.encode()},
	}
	return txn.Begin(&tx.Tx, l.Name, in)
}

// beginUnattended begins a change of one step for which no client waits. For own, see beginStep.
func beginUnattended(tx *store.Tx, root *store.Head, step changeStep, words [][]byte, own func(p int) ([]byte, bool)) error {
	l, err := tx.LoadLayout(root)
	if err != nil {
		return err
	}
	c := &change{words: words, reply: resp.OK}
	c.enlist(tx, root, l, store.PhaseChanging)
	plan := c.encode()
	_, err = txn.Begin(&tx.Tx, l.Name, intent.Intent{
		Parts: stepParts(l, step, own), Tail: [][]byte{plan},
		Then: [][]byte{[]byte("_XSTEP"), l.Name, []byte(step), plan}, Unattended: true,
	})
	return err
}

// stepParts returns the parts of a step. Each has one command, so that it can make its part wait.
func stepParts(l *partition.Layout, step changeStep, own func(p int) ([]byte, bool)) (parts []intent.Part) {
	for p := range step.reach(l) {
		word, ok := []byte{}, true
		if own != nil {
			word, ok = own(p)
		}
		if ok {
			name := l.NameOf(p)
			parts = append(parts, intent.Part{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XAPPLY"), name, []byte(step), word}}})
		}
	}
	return parts
}

// _XAPPLY partition step word plan: does a step of a change in one partition of each of its members. word is for this partition only.
var xapply = keyspace.Command{
	Name: "_xapply", Arity: 5, Flags: command.Write | command.Internal, Group: "transactions", Level: level.PartitionedStreams,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Does a step of a change in one partition.",
	Work:    ChangeWork,
	Run:     store.WithTx(runXApply),
}

func runXApply(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	c, ok := decodeChange(argv[4])
	_, p, named := partition.ParseName(argv[1])
	if !ok || !named || tx.Level < level.PartitionedStreams {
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

// putOffStep returns the reply that makes a step of c wait and come again.
func putOffStep(c *change) resp.Value { return putOff(c.layout().Name) }

// putOff returns the reply that makes the only command of a part wait and come again. name is that of its stream.
func putOff(name []byte) resp.Value { return changeRedirect(&partition.Layout{Name: name}, true) }

// changeRedirect returns the reply that makes the router ask for the layout again.
func changeRedirect(l *partition.Layout, busy bool) resp.Value {
	return resp.Err((&partition.Redirect{Layout: l, Busy: busy}).Text())
}

// _XSTEP name step plan reply…: goes on with a change after all partitions have done a step.
var xstep = keyspace.Command{
	Name: "_xstep", Arity: -4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.PartitionedStreams,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Goes on with a change of a partitioned stream, or ends it.",
	Work:    ChangeWork,
	Run:     store.WithTx(runXStep),
}

func runXStep(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	c, ok := decodeChange(argv[3])
	if !ok || tx.Level < level.PartitionedStreams || !bytes.Equal(argv[1], c.layout().Name) {
		return command.ErrSyntax, nil
	}
	step, replies := changeStep(argv[2]), partReplies(argv[4:])
	switch step { // these have no root yet
	case stepInspect:
		return afterInspect(tx, c, replies)
	case stepReserve:
		return afterReserve(tx, c, replies)
	}
	roots, err := rootsOf(tx, c)
	if err != nil {
		return resp.Value{}, err
	}
	if roots == nil && step == stepDrop {
		return c.reply, nil
	}
	if roots == nil { // flushed: the change counts as done before that, and its partitions must not stay behind
		return beginStep(tx, c, stepDrop, nil)
	}
	switch step {
	case stepCreate:
		return afterCreate(tx, c, roots, replies)
	case stepDrop:
		for _, h := range roots {
			err = keyspace.FirstError(err, tx.Remove(&h.Key))
		}
		return c.reply, keyspace.FirstError(err, resumeSource(tx, c))
	case stepCheck:
		return afterCheck(tx, c, roots[0], replies)
	case stepLocate:
		return afterLocate(tx, c, roots[0], replies)
	case stepCommand, stepConsumer:
		return afterCommand(tx, c, step, roots, replies)
	case stepResume:
		return afterResume(tx, c, roots[0])
	case stepPrepare, stepCancel, stepCut, stepStart:
		return afterScaleStep(tx, c, step, roots, replies)
	case stepSeed:
		return afterSeed(tx, c, roots)
	case stepLend:
		return c.reply, afterLend(tx, c, roots[0], replies)
	case stepInherit:
		endChange(tx, roots...)
		return c.reply, dropOrigin(tx, roots[0])
	case stepClear, stepAdopt, stepOpen:
		return afterRestoreStep(tx, c, step, roots, replies)
	}
	return command.ErrSyntax, nil
}

// partReplies decodes the words that a step gets for its parts, each of which had one command.
func partReplies(words [][]byte) []resp.Value {
	replies := make([]resp.Value, len(words))
	for i, word := range words {
		v, _, err := resp.ParseValue(word)
		switch {
		case err == nil && v.IsErr():
			replies[i] = v
		case err == nil && len(v.Elems) == 1:
			replies[i] = v.Elems[0]
		default:
			replies[i] = command.ErrSyntax
		}
	}
	return replies
}

// replyLost reports whether a part has run, but its receipt is gone. That happens only after the recovery of a shard.
func replyLost(v resp.Value) bool { return v.IsErr() && bytes.HasPrefix(v.Str, []byte("INDOUBT")) }

// rootsOf returns the roots of the members of c, or nil if they are gone. They share a slot, so a flush takes all or none.
func rootsOf(tx *store.Tx, c *change) (roots []*store.Head, err error) {
	for _, m := range c.members {
		h, err := tx.Head(m.layout.Name)
		if err != nil || !h.IsRoot() || h.Part.Stamp.Number != m.layout.Number {
			return nil, err
		}
		roots = append(roots, h)
	}
	return roots, nil
}

// endChange lets the roots take commands and changes again.
func endChange(tx *store.Tx, roots ...*store.Head) {
	for _, h := range roots {
		setPhase(tx, h, store.PhaseReady)
		if tx.Level >= level.GroupLedger {
			tx.NoteDebtor(h, nil) // for wakeLedgers
		}
	}
}

// setPhase stores the phase of the root or partition h, and wakes the calls that wait on it.
func setPhase(tx *store.Tx, h *store.Head, phase store.PartPhase) {
	h.Part.Phase = phase
	tx.Dirty(h)
	tx.TouchKey(&h.Key)
}
