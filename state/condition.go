package state

import (
	"bytes"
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

// undoCost is the number of units for undoing such an EXEC, which drops the caches and rebuilds the batch. Rivals lose conditions all
// the time, so there is no undo if the append is the first write.
const undoCost = 1024

// onlyReads reports whether c, which may be nil, leaves nothing to undo.
func onlyReads(c *keyspace.Command) bool {
	return c != nil && c.Is(command.ReadOnly) && c.Group != keyspace.ScriptGroup
}
