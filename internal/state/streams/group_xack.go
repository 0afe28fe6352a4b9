package streams

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// XACK key group ID [ID ...]: acknowledges entries, so that they are no longer pending, and
// answers the number of those that were.
var xack = keyspace.Command{
	Command: command.Command{
		Name: "xack", Arity: -4, Flags: command.Write | command.Fast | command.Idle, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Usage:      "key group id...",
		Categories: []string{"write", "stream", "fast"}, Since: "5.0.0", Group: "stream",
		Summary:    "Takes entries off the pending list of a group and counts them.",
		Complexity: "O(K) for K IDs.",
		IDs:        idsFrom(3, false),
	},
	Work: keyspace.Work{Fixed: 100 + tablePages, Word: 20},
	Run:  withTx(runXAck),
}

func runXAck(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.streamGroup(argv[1], argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case g == nil:
		return resp.Int(0), nil // even if the IDs are malformed, as in Redis
	}
	ids, refusal := parseIDs(argv[3:])
	if refusal != nil {
		return *refusal, nil
	}
	var acked int64
	err = eachRising(ids, func(i int, again bool) error {
		if again {
			return nil
		}
		_, ok, err := tx.getPending(h, g, ids[i])
		if err != nil || !ok {
			return err
		}
		acked++
		return tx.acknowledge(h, g, ids[i])
	})
	return resp.Int(acked), err
}
