package txn

import (
	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A committed transaction cannot be refused, so it would wait for as long as the bucket is away. Therefore its router rehearses
// the parts that may need cold entries before the commit. Their blocks are loaded then, or the transaction is refused as a whole.

// _MAYMISS: see intent.CmdMayMiss.
var mayMissCmd = keyspace.Command{
	Command: ofLevelFour(describe("_maymiss", command.ReadOnly, "Answers whether the part of a transaction may need cold entries.")),
	Run:     handler(runMayMiss).run,
}

// _REHEARSE: see intent.CmdRehearse. Package state undoes the call, because of [State.Rehearsed].
var rehearseCmd = keyspace.Command{
	Command: ofLevelFour(describe("_rehearse", command.Write, "Runs the part of a transaction and undoes it, so that its cold entries get loaded.")),
	Work:    nestedWork,
	Run:     handler(runRehearse).run,
}

func ofLevelFour(c command.Command) command.Command {
	c.Level = level.Rehearsals
	return c
}

func runMayMiss(tx *keyspace.Tx, _ uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	d, err := intent.DecodeDelivery(payload)
	if err != nil {
		return errMalformed, nil
	}
	for _, argv := range d.Cmds {
		if refuseNested(tx, argv) != nil {
			continue
		}
		if may, err := tx.Machine.(Machine).MayNeedCold(argv); may || err != nil {
			return answer(tx, intent.Done, []byte{1}), err
		}
	}
	return answer(tx, intent.Done, nil), nil
}

func runRehearse(tx *keyspace.Tx, _ uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	d, err := intent.DecodeDelivery(payload)
	switch {
	case err != nil:
		return errMalformed, nil
	case tx.Level < level.Rehearsals || !tx.Store.Sys.Tiered: // without cold entries, the call has no savepoint
		return answer(tx, intent.Done, nil), nil
	}
	done := answer(tx, intent.Done, nil)
	stateOf(tx).rehearsed = &done
	for i := 0; i < len(d.Cmds) && err == nil && tx.Spent <= keyspace.MaxCallCost; i++ {
		_, err = runNested(tx, d.Cmds[i])
	}
	return done, err
}
