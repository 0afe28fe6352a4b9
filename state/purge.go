package state

import (
	"millrace/internal/base/level"
	"millrace/internal/format/remains"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/state/pop"
)

// _PURGESTATUS: see remains.StatusCommand. The other commands of a purge are in package stream.
var purgeStatusCmd = keyspace.Command{
	Name: "_purgestatus", Arity: 1, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.Vacuum,
	Summary: "Answers which intents, receipts, leases and objects a purge has to wait for.",
	Run:     runPurgeStatus,
}

func runPurgeStatus(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	status, err := callOf(tx).PurgeStatus()
	if err != nil {
		return resp.Value{}, err
	}
	if status.Backlogs, err = txn.Backlogs(tx); err != nil {
		return resp.Value{}, err
	}
	leases, err := pop.Backlogs(tx)
	status.Backlogs = append(status.Backlogs, leases...)
	return remains.Reply(&status), err
}
