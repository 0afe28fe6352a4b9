package streams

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
var xchange = keyspace.Command{
	Command: command.Command{
		Name: "_xchange", Arity: -3, Flags: command.Write | command.Internal, Group: "stream", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Begins a change of a partitioned stream.",
	},
	Work: changeWork,
	Run:  withTx(runXChange),
}

// _XSTEP name step plan reply…: goes on with a change after all partitions have done a step.
var xstep = keyspace.Command{
	Command: command.Command{
		Name: "_xstep", Arity: -4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Goes on with a change of a partitioned stream, or ends it.",
	},
	Work: changeWork,
	Run:  withTx(runXStep),
}

const (
	// maxPartitionedGroups bounds the groups of a partitioned stream, because one step copies or examines all of them.
	maxPartitionedGroups = 256
	// maxChangeBytes bounds the client's words in a change, because each partition gets them.
	maxChangeBytes = 64 << 10
)

// changeWork is the bound of a step: it may copy the groups of a whole family, or delete a consumer.
var changeWork = keyspace.Work{Fixed: 10*makeRoomStep + 10*maxFamily*maxPartitionedGroups}

var (
	errChangeLevel    = resp.Err("ERR a partitioned stream needs feature level 3")
	errPartitionCount = resp.Err(fmt.Sprintf("ERR partitions must be between 1 and %d", partition.Max))
	errRootName       = resp.Err(fmt.Sprintf("ERR the name of a partitioned stream has 1 to %d bytes", partition.MaxNameBytes))
	errRootGroupName  = resp.Err(fmt.Sprintf("ERR the name of a group of a partitioned stream has at most %d bytes", partition.MaxNameBytes))
	errPartitionField = resp.Err(fmt.Sprintf("ERR the partition field has 1 to %d bytes", partition.MaxFieldBytes))
	errChangeBytes    = resp.Err(fmt.Sprintf("ERR the arguments of this command take at most %d bytes on a partitioned stream", maxChangeBytes))
	errRootGroups     = resp.Err(fmt.Sprintf("ERR a partitioned stream has at most %d consumer groups", maxPartitionedGroups))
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

func runXChange(tx *Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.Three {
		return errChangeLevel, nil
	}
	name, words := argv[1], argv[2:]
	h, err := tx.head(name)
	if err != nil {
		return resp.Value{}, err
	}
	l := &partition.Layout{Name: name}
	if h.isRoot() {
		if l, err = tx.layout(h); err != nil {
			return resp.Value{}, err
		}
		if h.part.phase != phaseReady {
			return changeRedirect(l, true), nil
		}
	}
	switch {
	case command.IsWord(words[0], "CREATE"):
		return tx.changeCreate(h, l, words[1:])
	case command.IsWord(words[0], "SCALE"):
		return tx.changeScale(h, l, words[1:])
	case command.IsWord(words[0], "CONVERT"):
		return tx.changeConvert(h, l, words[1:])
	case command.IsWord(words[0], "RETIRE") && tx.mirroring && h.isRoot():
		return tx.changeRetire(h)
	case command.IsWord(words[0], "RESTORE") && tx.Level >= level.Four:
		return tx.changeRestore(h, name, words[1:])
	case !h.isRoot():
		return changeRedirect(l, false), nil
	}
	if refusal, err := txn.RefuseIfFull(&tx.Tx); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if command.IsWord(words[0], "DEL") || command.IsWord(words[0], "UNLINK") {
		return tx.changeDelete(h, l)
	}
	return tx.changeByCommand(h, l, words)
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
func (tx *Tx) changeCreate(h *Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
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
	case h.isRoot():
		return declaredAgain(l, field, len(salts)), nil
	case h != nil && h != otherType && h.part == nil:
		return *tx.Reworded(&errCreateOrdinary, &errCreateTaken), nil
	case h != nil:
		return errCreateTaken, nil
	}
	if refusal, err := txn.RefuseIfFull(&tx.Tx); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	salts, err := tx.alignSalts(l.Name, field, salts, 0)
	if err != nil {
		return resp.Value{}, err
	}
	c := &change{reply: resp.OK}
	if _, err := tx.addRoot(c, l.Name, field, salts); err != nil {
		return resp.Value{}, err
	}
	return tx.beginStep(c, stepCreate, nil)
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
func (tx *Tx) addRoot(c *change, name, field []byte, salts []uint32) (*Head, error) {
	l := &partition.Layout{Name: name, Field: field, Version: 1, Salts: salts}
	h, err := tx.createRoot(l)
	if err != nil {
		return nil, err
	}
	c.enlist(tx, h, l, phaseClosed)
	c.members[0].template, err = tx.templateOf(h)
	return h, err
}

// changeDelete begins DEL. A stream that takes the dead letters of another is replaced by an empty one, because a partition
// cannot create it again when the next letter is due.
func (tx *Tx) changeDelete(h *Head, l *partition.Layout) (resp.Value, error) {
	c := &change{reply: resp.Int(1)}
	source, err := tx.letterSource(h)
	if err != nil {
		return resp.Value{}, err
	}
	if source == nil {
		c.enlist(tx, h, l, phaseClosed)
		return tx.beginStep(c, stepDrop, nil)
	}
	if err := tx.removeWithOrigin(&h.Key); err != nil {
		return resp.Value{}, err
	}
	if h, err = tx.addRoot(c, l.Name, l.Field, l.Salts); err != nil {
		return resp.Value{}, err
	}
	tx.setSource(h, source)
	if err := tx.addEmptyOrigin(h, c.layout(), source); err != nil {
		return resp.Value{}, err
	}
	return tx.beginStep(c, stepCreate, nil)
}

// changeCommand returns the command that words name and the index of its key, if it is a change of the stream name.
func (tx *Tx) changeCommand(name []byte, words [][]byte) (cmd *keyspace.Command, key int, refusal *resp.Value) {
	if len(words) == 0 {
		return nil, 0, &command.ErrSyntax
	}
	if cmd, refusal = tx.Machine.Lookup(words); refusal != nil {
		return nil, 0, refusal
	}
	if cmd != &xcfgset && !slices.Contains(xgroup.Subs, cmd) || cmd == &xgroupHelp || !bytes.Equal(words[cmd.Keys.First], name) {
		return nil, 0, &command.ErrSyntax
	}
	if cmd.Check != nil {
		refusal = cmd.Check(words)
	}
	return cmd, cmd.Keys.First, refusal
}

// changeByCommand begins an XGROUP or an XCFGSET.
func (tx *Tx) changeByCommand(h *Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	cmd, _, refusal := tx.changeCommand(h.Name, words)
	if refusal == nil {
		refusal = refuseOnRoot(h, cmd, words)
	}
	if refusal != nil {
		return *refusal, nil
	}
	if keys := cfgSetKeys(words); cmd == &xgroupCfgSet && len(keys) > 1 {
		return tx.changeDeadLetter(h, l, words, words[keys[1]])
	}
	again, err := tx.declaresAgain(h, cmd, words)
	if err != nil {
		return resp.Value{}, err
	}
	if again {
		return tx.answerRepeat(h, l, cmd, words)
	}
	if tx.mayMoveBack(cmd, words) {
		c := &change{words: words, reply: resp.OK}
		c.enlist(tx, h, l, phaseChanging)
		return tx.beginStep(c, stepLocate, nil)
	}
	if cmd == &xcfgset && tx.dependsOnEntries(words) {
		c := &change{words: words, reply: resp.OK}
		c.enlist(tx, h, l, phaseChanging)
		return tx.beginStep(c, stepCheck, nil)
	}
	return tx.spreadCommand(h, l, cmd, words)
}

// refuseOnRoot returns the refusal of a command that an ordinary stream might take, or nil.
func refuseOnRoot(h *Head, cmd *keyspace.Command, words [][]byte) *resp.Value {
	size := 0
	for _, word := range words {
		size += len(word)
	}
	switch {
	case size > maxChangeBytes:
		return &errChangeBytes
	case cmd == &xcfgset:
		if _, _, c, refusal := parseCfg(words[2:]); refusal == nil && c.compact != nil && *c.compact != "" && *c.compact != string(h.part.field) {
			return detail.Got(errCompactByOther, *c.compact)
		}
	case cmd == &xgroupCreate && len(words[3]) > partition.MaxNameBytes:
		return &errRootGroupName
	case cmd == &xgroupCreate, cmd == &xgroupSetID:
		for i := 5; i < len(words); i++ {
			if command.IsWord(words[i], "ENTRIESREAD") {
				return &errChangeRead
			}
			if command.IsWord(words[i], "ORDERED") {
				if i++; i < len(words) && !bytes.Equal(words[i], h.part.field) {
					return detail.Got(errOrderedByOther, words[i])
				}
			} else if command.IsWord(words[i], "FAIR") {
				i++
				if i < len(words) && !bytes.Equal(words[i], h.part.field) {
					return detail.Got(errFairByOther, words[i])
				}
			}
		}
	}
	return nil
}

// spreadCommand runs a command on the root, and then on the partitions if it has changed something.
func (tx *Tx) spreadCommand(h *Head, l *partition.Layout, cmd *keyspace.Command, words [][]byte) (resp.Value, error) {
	reply, err := tx.runOnRoot(h, cmd, words)
	if err != nil || reply.IsErr() || cmd == &xgroupDestroy && reply.Int == 0 {
		return reply, err
	}
	if tx.isAboutConsumer(cmd) {
		return tx.beginConsumerStep(h, l, words, reply)
	}
	c := &change{words: words, reply: reply}
	c.enlist(tx, h, l, phaseChanging)
	if cmd == &xcfgset {
		c.members[0].template = streamTemplate{options: optionsOf(h)}
	}
	return tx.beginStep(c, stepCommand, nil)
}

// runOnRoot validates a command, and gives the root its effect. The root has no consumers.
func (tx *Tx) runOnRoot(h *Head, cmd *keyspace.Command, words [][]byte) (resp.Value, error) {
	switch cmd {
	case &xgroupCreateConsumer:
		if _, _, refusal, err := tx.xgroupTarget(words); refusal != nil || err != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.Int(1), nil
	case &xgroupCreate:
		if g, err := tx.group(h, words[3]); err != nil || g == nil && h.GroupCount >= maxPartitionedGroups {
			return errRootGroups, err
		}
	}
	return cmd.Run(&tx.Tx, words)
}

func runXStep(tx *Tx, argv [][]byte) (resp.Value, error) {
	c, ok := decodeChange(argv[3])
	if !ok || tx.Level < level.Three || !bytes.Equal(argv[1], c.layout().Name) {
		return command.ErrSyntax, nil
	}
	step, replies := changeStep(argv[2]), partReplies(argv[4:])
	switch step { // these have no root yet
	case stepInspect:
		return tx.afterInspect(c, replies)
	case stepReserve:
		return tx.afterReserve(c, replies)
	}
	roots, err := tx.rootsOf(c)
	if err != nil {
		return resp.Value{}, err
	}
	if roots == nil && step == stepDrop {
		return c.reply, nil
	}
	if roots == nil { // flushed: the change counts as done before that, and its partitions must not stay behind
		return tx.beginStep(c, stepDrop, nil)
	}
	switch step {
	case stepCreate:
		return tx.afterCreate(c, roots, replies)
	case stepDrop:
		for _, h := range roots {
			err = keyspace.FirstError(err, tx.Remove(&h.Key))
		}
		return c.reply, keyspace.FirstError(err, tx.resumeSource(c))
	case stepCheck:
		return tx.afterCheck(c, roots[0], replies)
	case stepLocate:
		return tx.afterLocate(c, roots[0], replies)
	case stepCommand, stepConsumer:
		return tx.afterCommand(c, step, roots, replies)
	case stepResume:
		return tx.afterResume(c, roots[0])
	case stepPrepare, stepCancel, stepCut, stepStart:
		return tx.afterScaleStep(c, step, roots, replies)
	case stepSeed:
		return tx.afterSeed(c, roots)
	case stepLend:
		return c.reply, tx.afterLend(c, roots[0], replies)
	case stepInherit:
		tx.endChange(roots...)
		return c.reply, tx.dropOrigin(roots[0])
	case stepClear, stepAdopt, stepOpen:
		return tx.afterRestoreStep(c, step, roots, replies)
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
func (tx *Tx) rootsOf(c *change) (roots []*Head, err error) {
	for _, m := range c.members {
		h, err := tx.head(m.layout.Name)
		if err != nil || !h.isRoot() || h.part.stamp.Number != m.layout.Number {
			return nil, err
		}
		roots = append(roots, h)
	}
	return roots, nil
}

// endChange lets the roots take commands and changes again.
func (tx *Tx) endChange(roots ...*Head) {
	for _, h := range roots {
		tx.setPhase(h, phaseReady)
		if tx.Level >= level.GroupLedger {
			tx.noteDebtor(h, nil) // for Tx.wakeLedgers
		}
	}
}

func (tx *Tx) setPhase(h *Head, phase partPhase) {
	h.part.phase = phase
	tx.dirty(h)
	tx.TouchKey(&h.Key)
}

// afterCreate opens a new stream, or removes it if the name of a partition was taken.
func (tx *Tx) afterCreate(c *change, roots []*Head, replies []resp.Value) (resp.Value, error) {
	if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
		c.reply = replies[i]
		return tx.beginStep(c, stepDrop, nil)
	}
	tx.endChange(roots...)
	if c.words != nil {
		return tx.nameDeadLetter(c)
	}
	return c.reply, nil
}

// afterCommand joins the replies of the partitions to an XGROUP or an XCFGSET.
func (tx *Tx) afterCommand(c *change, step changeStep, roots []*Head, replies []resp.Value) (resp.Value, error) {
	cmd, _, _ := tx.changeCommand(c.layout().Name, c.words)
	unfinished := false
	for _, v := range replies {
		switch {
		case cmd == &xgroupCreateConsumer && v.Kind == resp.KindInt:
			c.reply.Int = min(c.reply.Int, v.Int) // it is new only if no partition knew it
		case cmd == &xgroupDelConsumer && len(v.Elems) == 2:
			c.reply.Int += v.Elems[0].Int
			unfinished = unfinished || v.Elems[1].Int != 0
		}
	}
	if unfinished {
		return tx.beginStep(c, step, nil)
	}
	if step == stepCommand {
		tx.endChange(roots...)
	}
	return c.reply, nil
}
