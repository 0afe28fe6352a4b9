package partitions

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A cap, such as XADD's MAXLEN, removes the oldest entries. The oldest of a converted stream are in the origin, which gets no XADD. If they
// stayed, a reader that compares its cursor with the first entry would not see that it has missed some.
//
// A partition that is above the cap has enough newer entries to have pushed out all of the origin on an ordinary stream. So with its first
// such trim it sends _XCAPPED, and the origin removes its entries up to the cut. Both remember that in FamilyHead.Capped.
// A cap with ACKED or LIMIT would not have removed all of them, so it does not count.

// _XCAPPED origin number refs: has an origin remove its entries up to the cut, with the protocol.RefPolicy of this number.
var xcapped = keyspace.Command{
	Name: "_xcapped", Arity: 4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.CapsReachTheOrigin,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Tells an origin that a cap has removed newer entries than its own.",
	Work:    keyspace.Work{Fixed: 100},
	Run:     store.WithTx(runXCapped),
}

func runXCapped(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	refs, ok := keyspace.ParseUnsigned(argv[3])
	if !ok || refs >= uint64(protocol.AckedRef) {
		return command.ErrSyntax, nil
	}
	if tx.Level < level.CapsReachTheOrigin {
		return putOff(argv[1]), nil
	}
	h, err := partitionOfStream(tx, argv[1], argv[2])
	if !h.IsOrigin() || h.Part.Family.Capped != 0 {
		return resp.OK, err
	}
	h.Part.Family.Capped = protocol.Capping(refs) + 1
	tx.Dirty(h)
	return resp.OK, tx.Wake(h, tx.NowMS)
}

// TrimCapped is the duty of an origin after _XCAPPED. Dead letters and replays that it has got since the CONVERT stay.
func TrimCapped(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if !h.IsOrigin() || h.Part.Family.Capped == 0 {
		return 0, 0, nil
	}
	cut := h.Part.Family.Cuts[0]
	hasOld := func() bool { return h.Length > 0 && !cut.Less(h.First) }
	if !hasOld() {
		return 0, 0, nil
	}
	after, _ := cut.Succ() // no cut is the greatest ID
	before := tx.Spent
	n, err := retention.TrimStart(tx, h, &protocol.TrimArgs{By: protocol.TrimMinID, MinID: after, Refs: protocol.RefPolicy(h.Part.Family.Capped - 1), Work: most})
	switch {
	case !hasOld():
	case n > 0:
		nextMS = tx.NowMS
	default:
		nextMS = tx.NowMS + retention.RetainPauseMS
	}
	return 1 + tx.Spent - before, nextMS, err
}
