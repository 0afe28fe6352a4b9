package script

import (
	"bytes"
	"errors"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/lua"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// _EVAL script numkeys [key …] [arg …] context: stores a script and runs it. _EVALSHA runs a stored one. The router
// sends them for EVAL, EVALSHA and their _RO forms; see [Context].
//
// Every replica runs the script. It is one command, so it sees one time, and it is undone with its call.
var (
	evalCmd    = evalCommand("_eval", "Stores a script and runs it.", storedFromSource)
	evalSHACmd = evalCommand("_evalsha", "Runs a stored script.", storedBySHA)
)

// finder returns the script that an argument names, or a refusal.
type finder func(tx *keyspace.Tx, arg []byte) (*lua.Script, *resp.Value, error)

func evalCommand(name, summary string, find finder) keyspace.Command {
	return keyspace.Command{
		Name: name, Arity: -4, Flags: command.Write | command.Internal | command.Large, Group: keyspace.ScriptGroup,
		Keys:    command.Keys{Count: 2, Every: 1, Access: "RW access update"},
		Summary: summary, Level: level.Scripts,
		Work: keyspace.Work{Fixed: 12 * maxBudgetFactor * factorUnits},
		Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return observedEval(tx, argv, find) },
	}
}

var (
	errManyKeys     = resp.Err("ERR Number of keys can't be greater than number of args")
	errNegativeKeys = resp.Err("ERR Number of keys can't be negative")
	errWriteFlag    = resp.Err("ERR Can not execute a script with write flag using *_ro command.")
	errDisksFull    = resp.Err("NOSPACE The disks are nearly full, and the script needs room. The command was not done.")
	// errSpent is the reply of a command that finds the budget spent. No client sees it, because the script ends at its next step.
	errSpent = errLevel3Budget
)

// KeyCount returns the number of keys of a client's EVAL or EVALSHA, or the refusal of that number.
func KeyCount(argv [][]byte) (int, *resp.Value) {
	n, ok := command.ParseInt(argv[2])
	switch {
	case !ok:
		return 0, &command.ErrNotInteger
	case n > int64(len(argv)-3):
		return 0, &errManyKeys
	case n < 0:
		return 0, &errNegativeKeys
	}
	return int(n), nil
}

// eval runs the script that find returns for argv[1].
func eval(tx *keyspace.Tx, argv [][]byte, find finder) (resp.Value, error) {
	argv, context := argv[:len(argv)-1], parseContext(argv[len(argv)-1])
	n, refusal := KeyCount(argv)
	if refusal != nil {
		return *refusal, nil
	}
	if err := raiseBudget(tx); err != nil {
		return resp.Value{}, err
	}
	script, refusal, err := find(tx, argv[1])
	if script == nil {
		return keyspace.Refused(refusal, err)
	}
	if context.ReadOnly && script.Flags.Declared && !script.Flags.NoWrites {
		return errWriteFlag, nil
	}
	keys := argv[3 : 3+n]
	h, refusal := newHost(tx, context, script.Flags, keys)
	if refusal != nil {
		return *refusal, nil
	}
	in := lua.Input{Keys: make([][]byte, n), Args: argv[3+n:], Host: h, Seed: uint64(tx.NowMS)<<20 ^ tx.Store.Sys.Modified}
	in.Level3 = tx.Level < level.RevisedLua
	in.SharedReply = tx.Level >= level.LargeScriptReplies && !tx.Machine.(Machine).InExec()
	for i, key := range keys {
		in.Keys[i] = tx.DB.Name(key)
	}
	var v resp.Value
	tx.InScript = true
	if tx.Metered() {
		stateOf(tx).left.limit(context.LimitMS)
		stateOf(tx).left.run(tx, func() { v, err = h.run(script, in) })
	} else {
		meter := meteredBatch(tx)
		tx.KV, tx.Batch = meter, meter
		v, err = h.run(script, in)
		tx.KV, tx.Batch = meter.Batch, meter.Batch
	}
	tx.InScript = false
	tx.Changed = false // its commands were counted one by one
	switch {
	case errors.Is(err, errRefused):
		return *stateOf(tx).abort, nil
	case errors.Is(err, lua.ErrBudget):
		return v, keyspace.ErrOverspent
	case errors.Is(err, errNoRoom):
		stateOf(tx).abort = &errDisksFull
		return errDisksFull, nil
	}
	return v, err
}

// AsClientError puts ERR before an error of a script that begins with "_". Nodes take such errors for messages to themselves:
// after a redirect, the router would repeat a call that was done.
func AsClientError(v resp.Value) resp.Value {
	if bytes.HasPrefix(v.Str, []byte("_")) {
		v.Str = append([]byte("ERR "), v.Str...)
	}
	return v
}
