package streams

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// XGROUP DELCONSUMER key group consumer: deletes the consumer and drops its pending entries.
// It answers their number. They are not delivered again, unless the group has a retry policy: then they are ready for the
// next consumer.
var xgroupDelConsumer = keyspace.Command{
	Command: command.Command{
		Name: "xgroup|delconsumer", Arity: 5, Flags: command.Write, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW delete"},
		Usage:      "key groupname consumername",
		Categories: []string{"write", "stream", "slow"}, Since: "5.0.0", Group: "stream",
		Summary:    "Deletes a consumer; its pending entries are lost to the group.",
		Complexity: "O(N) for a consumer with N pending entries, up to 4,096; more are removed later.",
	},
	Work: keyspace.Work{Fixed: 10 * makeRoomStep},
	Run:  withTx(runXGroupDelConsumer),
}

func runXGroupDelConsumer(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.xgroupTarget(argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	c, err := tx.consumer(h, g, argv[4])
	if err != nil || c == nil {
		return resp.Int(0), err
	}
	n := c.pending
	switch {
	case g.retry.on():
		if err := tx.giveBack(h, g, c, makeRoomStep); err != nil || c.pending > 0 {
			return errGivingBack, err
		}
	case n > keepLeftovers:
		if ok, err := tx.makeRoom(h, g); err != nil || !ok {
			return errLeftovers, err
		}
	}
	if err := tx.deleteConsumer(h, g, c); err != nil {
		return resp.Value{}, err
	}
	return resp.Int(int64(n)), nil
}
