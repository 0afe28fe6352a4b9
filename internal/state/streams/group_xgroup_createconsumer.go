package streams

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// XGROUP CREATECONSUMER key group consumer: creates a consumer and answers 1, or 0 when it
// exists already.
var xgroupCreateConsumer = keyspace.Command{
	Command: command.Command{
		Name: "xgroup|createconsumer", Arity: 5, Flags: command.Write | command.DenyOOM, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW insert"},
		Usage:      "key groupname consumername",
		Categories: []string{"write", "stream", "slow"}, Since: "6.2.0", Group: "stream",
		Summary:    "Adds a consumer before its first read.",
		Complexity: "O(1)",
		Check:      func(argv [][]byte) *resp.Value { return command.CheckGroupNames(argv[3:]...) },
	},
	Work: keyspace.Work{Fixed: 50},
	Run:  withTx(runXGroupCreateConsumer),
}

func runXGroupCreateConsumer(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.xgroupTarget(argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	c, err := tx.consumer(h, g, argv[4])
	if err != nil {
		return resp.Value{}, err
	}
	if c != nil {
		return resp.Int(0), nil
	}
	if _, err := tx.createConsumer(h, g, argv[4]); err != nil {
		return resp.Value{}, err
	}
	return resp.Int(1), nil
}
