package partitions

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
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

// _XCHANGE name CREATE field salt…
// _XCHANGE name CONVERT field salt…
// _XCHANGE name SCALE n version salt…
// _XCHANGE name RESTORE definition [REPLACE]
// _XCHANGE name DEL | UNLINK | XGROUP … | XCFGSET …
//
// It answers the client's reply, or an intent that ends with it.
var XChange = keyspace.Command{
	Command: command.Command{
		Name: "_xchange", Arity: -3, Flags: command.Write | command.Internal, Group: "stream", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Begins a change of a partitioned stream.",
	},
	Work: ChangeWork,
	Run:  store.WithTx(RunXChange),
}

// _XSTEP name step plan reply…: goes on with a change after all partitions have done a step.
var xstep = keyspace.Command{
	Command: command.Command{
		Name: "_xstep", Arity: -4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Goes on with a change of a partitioned stream, or ends it.",
	},
	Work: ChangeWork,
	Run:  store.WithTx(runXStep),
}

// maxChangeBytes bounds the client's words in a change, because each partition gets them.
const maxChangeBytes = 64 << 10

// ChangeWork is the bound of a step: it may copy the groups of a whole family, or delete a consumer.
var ChangeWork = keyspace.Work{Fixed: 10*groups.MakeRoomStep + 10*maxFamily*protocol.MaxPartitionedGroups}

var (
	errChangeLevel    = resp.Err("ERR a partitioned stream needs feature level 3")
	errPartitionCount = resp.Err(fmt.Sprintf("ERR partitions must be between 1 and %d", partition.Max))
	errRootName       = resp.Err(fmt.Sprintf("ERR the name of a partitioned stream has 1 to %d bytes", partition.MaxNameBytes))
	errRootGroupName  = resp.Err(fmt.Sprintf("ERR the name of a group of a partitioned stream has at most %d bytes", partition.MaxNameBytes))
	errPartitionField = resp.Err(fmt.Sprintf("ERR the partition field has 1 to %d bytes", partition.MaxFieldBytes))
	errChangeBytes    = resp.Err(fmt.Sprintf("ERR the arguments of this command take at most %d bytes on a partitioned stream", maxChangeBytes))
	errRootGroups     = resp.Err(fmt.Sprintf("ERR a partitioned stream has at most %d consumer groups", protocol.MaxPartitionedGroups))
	errChangeRead     = resp.Err("ERR ENTRIESREAD is not supported on a partitioned stream")
	errOrderedByOther = resp.Err("ERR ORDERED must name the partition field")
	errCreateTaken    = resp.Err("BUSYKEY the key exists, and cannot be turned into a partitioned stream; choose another name")
	errCreateOrdinary = resp.Err("BUSYKEY the key holds an ordinary stream; XPART CONVERT gives it partitions")
	errFairByOther    = resp.Err("ERR FAIR must name the partition field")
	errCompactByOther = resp.Err("ERR COMPACT must name the partition field")
)

// changeRedirect returns the reply that makes the router ask for the layout again.
func changeRedirect(l *partition.Layout, busy bool) resp.Value {
	return resp.Err((&partition.Redirect{Layout: l, Busy: busy}).Text())
}

func RunXChange(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.Three {
		return errChangeLevel, nil
	}
	name, words := argv[1], argv[2:]
	h, err := tx.Head(name)
	if err != nil {
		return resp.Value{}, err
	}
	l := &partition.Layout{Name: name}
	if h.IsRoot() {
		if l, err = retention.LoadLayout(tx, h); err != nil {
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
	case command.IsWord(words[0], "RESTORE") && tx.Level >= level.Four:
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

// parseSalts reads the salts of all partitions.
func parseSalts(words [][]byte) (salts []uint32, refusal *resp.Value) {
	if len(words) < 1 || len(words) > partition.Max {
		return nil, &errPartitionCount
	}
	for _, word := range words {
		n, ok := command.ParseInt(word)
		if !ok || n < 0 || n > math.MaxUint32 {
			return nil, &command.ErrSyntax
		}
		salts = append(salts, uint32(n))
	}
	return salts, nil
}

// changeCreate begins XPART CREATE. h is the value at the name, if there is one, and l its layout.
func changeCreate(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	if len(words) == 0 {
		return command.ErrSyntax, nil
	}
	field := words[0]
	salts, refusal := parseSalts(words[1:])
	if refusal == nil {
		refusal = refuseDeclaration(l.Name, field)
	}
	switch {
	case refusal != nil:
		return *refusal, nil
	case h.IsRoot():
		return declaredAgain(l, field, len(salts)), nil
	case h != nil && h != store.OtherType && h.Part == nil:
		return *tx.Reworded(&errCreateOrdinary, &errCreateTaken), nil
	case h != nil:
		return errCreateTaken, nil
	}
	if refusal, err := txn.RefuseIfFull(&tx.Tx); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	salts, err := alignSalts(tx, l.Name, field, salts, 0)
	if err != nil {
		return resp.Value{}, err
	}
	c := &change{reply: resp.OK}
	if _, err := addRoot(tx, c, l.Name, field, salts); err != nil {
		return resp.Value{}, err
	}
	return beginStep(tx, c, stepCreate, nil)
}

// refuseDeclaration returns the refusal of the name or the field in a CREATE or a CONVERT, or nil.
func refuseDeclaration(name, field []byte) *resp.Value {
	switch {
	case len(name) == 0 || len(name) > partition.MaxNameBytes:
		return &errRootName
	case len(field) == 0 || len(field) > partition.MaxFieldBytes:
		return &errPartitionField
	}
	return nil
}

// declaredAgain answers a CREATE or a CONVERT of the partitioned stream l. A refusal says how l differs from the stream that was asked for.
func declaredAgain(l *partition.Layout, field []byte, n int) resp.Value {
	switch {
	case !bytes.Equal(field, l.Field):
		return resp.Err("BUSYKEY the stream exists and is partitioned by '" + keyspace.InText(l.Field) + "', which cannot be changed")
	case n == l.Len() || slices.Contains(l.Earlier, n):
		return resp.OK // a program may declare its stream at each start, also after a SCALE
	}
	return resp.Err(fmt.Sprintf("BUSYKEY the stream exists and its number of partitions is %d; XPART SCALE can multiply that", l.Len()))
}

// addRoot creates a root, which is closed until c has created its partitions.
func addRoot(tx *store.Tx, c *change, name, field []byte, salts []uint32) (*store.Head, error) {
	l := &partition.Layout{Name: name, Field: field, Version: 1, Salts: salts}
	h, err := CreateRoot(tx, l)
	if err != nil {
		return nil, err
	}
	c.enlist(tx, h, l, store.PhaseClosed)
	c.members[0].template, err = templateOf(tx, h)
	return h, err
}

// changeDelete begins DEL. A stream that takes the dead letters of another is replaced by an empty one, because a partition
// cannot create it again when the next letter is due.
func changeDelete(tx *store.Tx, h *store.Head, l *partition.Layout) (resp.Value, error) {
	c := &change{reply: resp.Int(1)}
	source, err := DeadLetterSource(tx, h)
	if err != nil {
		return resp.Value{}, err
	}
	if source == nil {
		c.enlist(tx, h, l, store.PhaseClosed)
		return beginStep(tx, c, stepDrop, nil)
	}
	if err := removeWithOrigin(tx, &h.Key); err != nil {
		return resp.Value{}, err
	}
	if h, err = addRoot(tx, c, l.Name, l.Field, l.Salts); err != nil {
		return resp.Value{}, err
	}
	setSource(tx, h, source)
	if err := addEmptyOrigin(tx, h, c.layout(), source); err != nil {
		return resp.Value{}, err
	}
	return beginStep(tx, c, stepCreate, nil)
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

// changeByCommand begins an XGROUP or an XCFGSET.
func changeByCommand(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	cmd, _, refusal := changeCommand(tx, h.Name, words)
	if refusal == nil {
		refusal = refuseOnRoot(h, cmd, words)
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

func runXStep(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	c, ok := decodeChange(argv[3])
	if !ok || tx.Level < level.Three || !bytes.Equal(argv[1], c.layout().Name) {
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

func setPhase(tx *store.Tx, h *store.Head, phase store.PartPhase) {
	h.Part.Phase = phase
	tx.Dirty(h)
	tx.TouchKey(&h.Key)
}

// afterCreate opens a new stream, or removes it if the name of a partition was taken.
func afterCreate(tx *store.Tx, c *change, roots []*store.Head, replies []resp.Value) (resp.Value, error) {
	if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
		c.reply = replies[i]
		return beginStep(tx, c, stepDrop, nil)
	}
	endChange(tx, roots...)
	if c.words != nil {
		return nameDeadLetter(tx, c)
	}
	return c.reply, nil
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
