package state

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/internal/base/replybuf"
	"millrace/internal/format/growth"
	"millrace/internal/format/ownerror"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/script"
	"millrace/stream"
)

// ErrUnknownCommand is the error of Apply for a command that is not in the table. A newer
// version proposed it. This replica must stop, because skipping the command would make its
// state differ from the state of replicas that know it.
var ErrUnknownCommand = errors.New("stream: unknown command in a record")

// The refusals of calls beyond their budgets. Clients know EXECABORT as the error of an EXEC of which nothing was done.
var (
	errWork = resp.Err(fmt.Sprintf("EXECABORT Transaction discarded because it needs more than %d steps, about %d seconds of work; "+
		"send it in parts", keyspace.MaxWork, keyspace.MaxWorkSeconds))
	errLevel3Budget = resp.Err(fmt.Sprintf("EXECABORT Transaction discarded because it needs more than %d steps or %d MiB of replies and new values; "+
		"send it in parts, or read without MULTI", keyspace.MaxCallCost, keyspace.MaxCallReplyBytes>>20))
	errReadBudget = resp.Err(fmt.Sprintf("EXECABORT Transaction discarded because its replies need more than %d MiB; "+
		"send it in parts", keyspace.MaxReplies>>20))
)

// Apply runs the commands of one call at nowMS: a single command, or all of an EXEC. It returns one reply for each command, or the
// refusal of the whole call, which then has changed nothing. Such a refusal may be a redirect; see stream/internal/partitions/guard.go. After a
// Guard command that answers null, the other commands of the call are not run, and their replies are null. The slice of replies is
// valid until the next call. An error means that this replica cannot go on.
func (s *State) Apply(b kv.Batch, nowMS int64, cmds [][][]byte) (replies []resp.Value, refusal *resp.Value, err error) {
	s.growth = growth.Report{}
	tx, err := s.writing(b, nowMS)
	if err != nil {
		return nil, nil, err
	}
	early := tx.Level < level.Three && slices.ContainsFunc(cmds, needsLevelThree) ||
		tx.Level < level.Served.Max && slices.ContainsFunc(cmds, tx.needsLaterLevel)
	if early {
		return nil, &keyspace.ErrEarly, nil
	}
	var point keyspace.Savepoint
	undoable, err := tx.setBudget(cmds)
	if err == nil && undoable {
		err = s.streams.FlushKeys(b)
		point = s.store.Save(b)
	}
	tx.Memory.Halvings = s.halvings
	defer tx.StopMeter()
	if undoable && tx.needsMeter(cmds) {
		tx.Trial = s.trial
		tx.StartMeter(s.workBudget(), keyspace.NewMemory(cmp.Or(s.maxMemory, keyspace.MaxMemory), s.halvings))
	}
	if err == nil && len(cmds) > 1 {
		refusal, err = tx.firstRedirect(cmds)
	}
	if refusal != nil || err != nil {
		return nil, refusal, err
	}
	if replies, err = tx.runAll(cmds); tx.redirected && len(cmds) == 1 {
		return nil, &replies[0], nil
	}
	mustUndo := tx.refused != nil && tx.wrote
	if err == nil && tx.Spent <= tx.Budget && tx.Miss() == nil && !mustUndo {
		if err = tx.EndCall(); errors.Is(err, keyspace.ErrOverspent) {
			tx.Spent, err = tx.Budget+1, nil
		}
	}
	if tx.IsMiss(err) {
		if !undoable {
			return nil, nil, errors.New("stream: a call that cannot be undone has missed: " + tx.Miss().Error())
		}
		return s.undoMiss(b, point, cmds)
	}
	err = keyspace.FirstError(err, tx.Close())
	if reply := s.intents.Rehearsed(); reply != nil && err == nil {
		return []resp.Value{*reply}, nil, s.undo(b, point)
	}
	if err == nil && (tx.Spent > tx.Budget || s.scripts.Aborted()) {
		return nil, tx.refusalOfUndone(cmds), s.undo(b, point)
	}
	if err == nil && mustUndo {
		tx.Spent += undoCost
		return nil, tx.refused, s.undo(b, point)
	}
	if refusal := tx.NoSpaceRefusal(); refusal != nil && err == nil && len(cmds) > 1 { // a single XADD has changed nothing
		return nil, refusal, s.undo(b, point)
	}
	takenBytes, took := tx.taken(replies)
	report := growth.Report{Bytes: uint64(tx.added), Moved: uint64(min(tx.added, moveFactor*tx.removals.bytes)), Removed: tx.removed}
	if err == nil && !s.growthLimit.Allows(report) {
		return nil, &errGrowth, s.undo(b, point)
	}
	s.growth = report
	if s.changes != nil && tx.changes > 0 {
		s.changes.Add(tx.changes)
	}
	s.noteLevel(tx.Level)
	if took && s.takes != nil {
		s.takes.Took(tx.DB, takenBytes)
	}
	if err == nil {
		err = s.streams.EndCall(b)
	}
	return replies, tx.refused, err
}

// ExpectReply says whether anybody gets the replies of the next calls of Apply. If not, they have their true sizes but may lack their
// contents. Otherwise their entries may lie in lists, which may be nil and must have no Limit. Neither changes a stored byte or a unit.
// A new State makes whole replies in memory of their own.
func (s *State) ExpectReply(wanted bool, lists *replybuf.Builder) {
	s.unanswered, s.lists = !wanted, lists
}

// Spent returns the units that the last call of Apply has spent, with those for the blocks that it has read; see keyspace/budget.go.
func (s *State) Spent() int { return s.tx.Spent + s.tx.BlockUnits() }

// IgnoreBudget lets calls spend as much as they like. Package shard needs it for one of its mutants.
func (s *State) IgnoreBudget(yes bool) { s.spendthrift = yes }

// LowerBudgets replaces the budgets of an EXEC without scripts, so that tests reach them quickly. Zero keeps the default.
func (s *State) LowerBudgets(units, bytes int) { s.maxWork, s.maxMemory = units, bytes }

// LowerTrimBound replaces the chunks, or the operations, after which a trim stops, so that tests reach them quickly.
func (s *State) LowerTrimBound(n int) { s.streams.TrimBound = n }

// setBudget sets the units that a write may spend, and reports whether it may have to be undone: it is an EXEC, it
// has a large reply or a limit of growth, or it may need a cold block.
func (tx *call) setBudget(cmds [][][]byte) (undoable bool, err error) {
	if len(cmds) > 1 {
		tx.Budget, undoable = keyspace.MaxCallCost, true
	} else if c, _ := Lookup(partition.Inner(cmds[0])); c != nil && c.Is(command.Large) {
		tx.Budget, undoable = tx.largeBudget(), true
	} else if tx.Level >= level.MemoryBudgets && meteredAlone(c) {
		tx.Budget, undoable = keyspace.MaxCallCost, true
	}
	if mutant.BudgetOnLeaderOnly && tx.state.spendthrift {
		tx.Budget, undoable = math.MaxInt, false
	}
	undoable = undoable || tx.state.growthLimit != growth.Limit{}
	if undoable || !tx.Store.Sys.Tiered {
		return undoable, nil
	}
	in := invoke(cmds[0])
	return tx.MayMiss(&in)
}

// TextFewerIDs ends the refusal of a command that names entries, if its reply would be too large. It has changed nothing.
const TextFewerIDs = "name fewer IDs at a time"

// largeBudget returns the units of a Large command. Its reply takes at most half of the memory that the leader has for clients.
func (tx *call) largeBudget() int {
	if tx.Level < level.RepliesFit || tx.state.halvings == 0 {
		return keyspace.MaxLargeCost
	}
	return keyspace.MaxLargeCost >> (tx.state.halvings - 1)
}

// needsMeter reports whether a write has the budgets of level 4 for an EXEC or a script, in place of those from setBudget.
func (tx *call) needsMeter(cmds [][][]byte) bool {
	if tx.Level < level.MemoryBudgets || tx.Budget == math.MaxInt {
		return false
	}
	return len(cmds) > 1 || script.IsEval(cmds[0]) || meteredAlone(invoke(cmds[0]).Cmd)
}

// meteredAlone reports whether a call with the one command c, which may be nil, has the budgets of an EXEC.
func meteredAlone(c *keyspace.Command) bool { return c != nil && c.Metered || onlyInExec(c) }

// onlyInExec reports whether a call with the one command c, which may be nil, must be an EXEC. That holds for the removal of a
// range of members or of a database, because otherwise the router sends steps.
func onlyInExec(c *keyspace.Command) bool {
	return c == &flushAtOnceCmd || c != nil && c.Step != nil && c.Group == "sorted-set"
}

// firstRedirect returns the first redirect that one of the commands would get now, as a refusal, or nil.
func (tx *call) firstRedirect(cmds [][][]byte) (*resp.Value, error) {
	for _, argv := range cmds {
		switch redirect, err := tx.Redirect(argv); {
		case err != nil:
			return nil, err
		case redirect != nil:
			return new(resp.Err(redirect.Text())), nil
		}
	}
	return nil, nil
}

// runAll runs the commands of a write, as far as its budget allows.
func (tx *call) runAll(cmds [][][]byte) ([]resp.Value, error) {
	replies := tx.reply[:]
	if tx.several = len(cmds) > 1; len(cmds) != 1 {
		replies = make([]resp.Value, len(cmds))
	}
	for i, argv := range cmds {
		in := invoke(argv)
		tx.DB = in.DB
		if in.DB != 0 && tx.state.useDatabase != nil {
			tx.state.useDatabase(in.DB)
		}
		tx.placeReply(in.Cmd)
		tx.KnewToken = false
		v, ran, err := tx.run(&in)
		tx.Unanswered, tx.Lists = false, nil
		switch {
		case tx.IsMiss(err):
			return nil, tx.CompleteMiss(in.Cmd, in.Args)
		case errors.Is(err, keyspace.ErrOverspent):
			tx.Spent = tx.Budget + 1
			return nil, nil
		case err != nil:
			return nil, err
		case ran && !tx.SpendOn(in.Args, &v):
			return nil, nil
		}
		if tx.several && tx.undoesExec(&in, &v) {
			tx.aborted, tx.Spent = execUndone(&v), tx.Budget+1
			return nil, nil
		}
		if tx.refused = tx.refusalOfExec(&in, &v); tx.refused != nil {
			return nil, nil
		}
		if tx.repeatsExec(&in, cmds) {
			tx.refused, tx.wrote = refusalOfRepeat(&in, v, cmds, replies[:i]), true // the stream has counted a duplicate
			return nil, nil
		}
		replies[i] = v
		tx.wrote = tx.wrote || !onlyReads(in.Cmd)
		if guardFails(in.Cmd, v) {
			setNull(replies[i+1:])
			break
		}
	}
	return replies, nil
}

// placeReply passes ExpectReply on to the command c of the call, if that is an XREADGROUP. A script must not get it, because it looks
// at the replies of its commands. Neither must an XRANGE or an XREAD, because they have another bound if they have lists.
func (tx *call) placeReply(c *keyspace.Command) {
	if stream.IsGroupRead(c) {
		tx.Unanswered, tx.Lists = tx.state.unanswered, tx.state.lists
	}
}

// undoesExec reports whether the reply to a command of an EXEC is a refusal that Redis does not have. The other commands
// must not be kept then, because one of them may have taken the job that this one was to keep.
func (tx *call) undoesExec(in *keyspace.Invocation, reply *resp.Value) bool {
	if !reply.IsErr() || tx.Level < level.RefusalsUndo || !tx.Metered() {
		return false
	}
	if in.DB == 0 && !ownerror.IsWrongUnit(reply.Str) { // that one may be the XADD DELAY behind an XACK
		return false
	}
	ofScript := in.Cmd != nil && in.Cmd.Group == keyspace.ScriptGroup // it undoes its call by itself, and may answer FULL for reasons of its own
	return !ofScript && ownerror.Of(reply.Str) != ownerror.None
}

// guardFails reports whether c is a Guard that has answered null.
func guardFails(c *keyspace.Command, reply resp.Value) bool {
	return c != nil && c.Is(command.Guard) && reply.IsNull()
}

// setNull makes null the replies of the commands that a Guard has kept from running.
func setNull(replies []resp.Value) {
	for i := range replies {
		replies[i] = resp.Null()
	}
}

// refusalOfUndone returns the refusal of a call that has spent its budget, or that a command has aborted.
func (tx *call) refusalOfUndone(cmds [][][]byte) *resp.Value {
	if tx.aborted != nil {
		return tx.aborted
	}
	tx.overspent = tx.Metered() && !tx.state.scripts.Aborted()
	switch refusal := tx.state.scripts.Refusal(tx.Keyspace(), len(cmds) > 1); {
	case refusal != nil:
		return refusal
	case tx.Trial && len(cmds) > 1:
		return &errTrialExec
	case tx.Trial:
		return &errTrialCommand
	case len(cmds) == 1 && !tx.Metered():
		return new(resp.Err(fmt.Sprintf("ERR the reply would take more than %d MiB of memory; %s", tx.Budget*keyspace.ReplyUnit>>20, TextFewerIDs)))
	case len(cmds) == 1 && invoke(cmds[0]).Cmd.Metered:
		return new(resp.Err(fmt.Sprintf("ERR the command needs more than %d steps or %d MiB of memory, and has changed nothing; combine fewer members at a time",
			tx.Budget, tx.Memory.Budget>>20)))
	case tx.Level < level.MemoryBudgets:
		return &errLevel3Budget
	case tx.Memory.Exceeded:
		return memoryRefusal(&tx.Memory)
	}
	return &errWork
}

// undoMiss undoes a call that needs cold blocks, and returns its refusal. The part of an intent must not be refused for good, so it
// runs again without the command that needs too many, or one that is lost.
func (s *State) undoMiss(b kv.Batch, p keyspace.Savepoint, cmds [][][]byte) (replies []resp.Value, refusal *resp.Value, err error) {
	final := s.intents.RefusalOfLost(s.tx.Miss())
	if refusal, err = s.tx.RefuseMiss(); err == nil {
		err = s.undo(b, p)
	}
	if stream.IsTooCold(refusal) {
		if reply := s.intents.Rehearsed(); reply != nil { // the delivery will go in several steps
			return []resp.Value{*reply}, nil, err
		}
		final = refusal
	}
	if final != nil && err == nil && s.intents.MayRepeat() {
		s.intents.Repeat(final, func() { replies, refusal, err = s.Apply(b, s.tx.NowMS, cmds) })
	}
	return replies, refusal, err
}

// undo takes b back to p. The caches hold what the call has changed, so they are dropped.
func (s *State) undo(b kv.Batch, p keyspace.Savepoint) error {
	s.scripts.ForgetSources()
	if !mutant.UndoKeepsCache {
		s.streams.Reset()
	}
	return s.store.Undo(b, p)
}

// SetLevel sets the feature level of the record whose calls are applied next. A new State has the newest level.
// The rules of a shard never go back: after one call at level 3, a record of level 2 follows the rules of level 3.
func (s *State) SetLevel(l uint8) { s.level.Store(uint32(l)) }

// ClockJumped says that so much of the time since the last record may not have passed. It precedes the calls of a record.
func (s *State) ClockJumped(b kv.Batch, ms int64) error {
	if s.store.Sys == nil {
		if err := s.streams.Load(b); err != nil {
			return err
		}
	}
	if sys := s.store.Sys; sys.CountsJumps {
		sys.JumpedMS, sys.Dirty = sys.JumpedMS+ms, true
	}
	return nil
}

// recordLevel returns the level of the last SetLevel. It may run beside the goroutine that applies.
func (s *State) recordLevel() uint8 { return uint8(s.level.Load()) }

// noteLevel keeps the level of a call that was applied in the system record. Release 0.1 cannot read that note, so levels
// below 3 leave none. Neither does a shard that has never had a key, because it has no state that rules could disagree about.
func (s *State) noteLevel(l uint8) {
	if l >= level.LevelIsStored && l > s.store.Sys.Level && s.store.Sys.Modified > 0 {
		s.store.Sys.Level, s.store.Sys.Dirty = l, true
	}
}

// needsLevelThree reports whether a command gets keyspace.ErrEarly in a record below level 3. The internal commands of partitions,
// intents and mirrors do not: their senders expect answers of their own.
func needsLevelThree(argv [][]byte) bool {
	in := invoke(argv)
	c := in.Cmd
	if c == nil || c.Level < level.Three || in.DB != 0 {
		return in.DB != 0
	}
	return !c.Is(command.Internal) || c.Group != "stream" && c.Group != "transactions" && !c.Is(command.Guard)
}

// needsLaterLevel is needsLevelThree for the levels from 4 on. Internal commands check these levels themselves.
func (tx *call) needsLaterLevel(argv [][]byte) bool {
	c := invoke(argv).Cmd
	return c != nil && c.Level >= level.Four && c.Level > tx.Level && !c.Is(command.Internal)
}
