package state

import (
	"bytes"
	"fmt"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/ownerror"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream"
)

// An append with IFLAST or FENCE guards its transaction. The other commands announce its entry or build on it, so they are not kept
// if the append fails, whatever the reason is. A script handles the errors of its commands by itself, and guards nothing.

// HasCondition reports whether a command is such an append.
func HasCondition(c *command.Command, argv [][]byte) bool { return stream.HasCondition(c, argv) }

var errNoStream = resp.Err(ownerror.ExecUndone + "the stream of an XADD with NOMKSTREAM and a condition does not exist")

// LostCondition returns the reply to an EXEC in which such an append has answered reply. It returns nil if the append has succeeded.
func LostCondition(reply resp.Value) *resp.Value {
	switch {
	case reply.IsNull():
		return &errNoStream
	case !reply.IsErr():
		return nil
	case bytes.HasPrefix(reply.Str, []byte("WRONGLAST ")), bytes.HasPrefix(reply.Str, []byte("FENCED ")):
		return new(resp.Err(string(reply.Str)))
	}
	return execUndone(&reply)
}

// execUndone returns the reply to an EXEC that does nothing because one of its commands has got a refusal.
func execUndone(refusal *resp.Value) *resp.Value {
	return new(resp.Err(ownerror.ExecUndone + strings.TrimPrefix(string(refusal.Str), "ERR ")))
}

// refusalOfExec returns the refusal of a whole EXEC that follows from the reply to one of its commands, or nil.
func (tx *call) refusalOfExec(in *keyspace.Invocation, reply *resp.Value) *resp.Value {
	failed := reply.IsErr() || reply.IsNull()
	switch {
	case !failed, !tx.several, in.Cmd == nil, in.Malformed != nil:
		return nil
	case txn.IsBegin(in.Cmd):
		return new(*reply)
	case tx.Level < level.ConditionsGuardTransactions:
		return nil
	case tx.NoSpaceRefusal() != nil: // Apply undoes the call, and the leader must see that refusal
		return nil
	case HasCondition(&in.Cmd.Command, in.Args):
		return LostCondition(*reply)
	}
	return nil
}

// repeatsExec reports whether the command in, which has just run, is such an append, has found its token known, and has other
// commands beside it. These must not run again, because their streams may have no tokens, or have forgotten them.
func (tx *call) repeatsExec(in *keyspace.Invocation, cmds [][][]byte) bool {
	if !tx.KnewToken || !tx.several || tx.Level < level.ConditionsGuardTransactions {
		return false
	}
	first := invoke(cmds[0]).Cmd
	onlyGuarded := len(cmds) == 2 && first != nil && first.Is(command.Guard)
	return !onlyGuarded && HasCondition(&in.Cmd.Command, in.Args)
}

var errTokenTwice = resp.Err(ownerror.ExecUndone + "an XADD with a condition has the same idempotent ID as an earlier one of the transaction")

// refusalOfRepeat returns the reply to such an EXEC, in which the append has answered id. earlier are the replies before that one.
func refusalOfRepeat(in *keyspace.Invocation, id resp.Value, cmds [][][]byte, earlier []resp.Value) *resp.Value {
	for i, reply := range earlier {
		if !bytes.Equal(reply.Str, id.Str) {
			continue
		}
		if other := invoke(cmds[i]); other.Cmd == in.Cmd && bytes.Equal(other.Args[1], in.Args[1]) {
			return &errTokenTwice // the entry is about to be undone
		}
	}
	return new(resp.Err(fmt.Sprintf("ALREADYDONE The ID of the entry is %s. Its token is known, so the transaction was done before, and not again.", id.Str)))
}

// undoCost is the number of units for undoing such an EXEC, which drops the caches and rebuilds the batch. Rivals lose conditions all
// the time, so there is no undo if the append is the first write.
const undoCost = 1024

// onlyReads reports whether c, which may be nil, leaves nothing to undo.
func onlyReads(c *keyspace.Command) bool {
	return c != nil && c.Is(command.ReadOnly) && c.Group != keyspace.ScriptGroup
}
