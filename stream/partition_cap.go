package streams

import (
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
)

// A cap, such as XADD's MAXLEN, removes the oldest entries. The oldest of a converted stream are in the origin, which gets no XADD. If they
// stayed, a reader that compares its cursor with the first entry would not see that it has missed some.
//
// A partition that is above the cap has enough newer entries to have pushed out all of the origin on an ordinary stream. So with its first
// such trim it sends _XCAPPED, and the origin removes its entries up to the cut. Both remember that in familyHead.capped.
// A cap with ACKED or LIMIT would not have removed all of them, so it does not count.

// capping is the refPolicy of the first cap that has removed an entry, plus one. Zero means that none has.
type capping uint8

// noteCapped follows a trim t that has removed entries of h, which may be any stream. refs is the rule of the command or policy behind t.
func (tx *Tx) noteCapped(h *Head, t *trimArgs, refs refPolicy) error {
	isCap := t.by == trimMaxLen && refs != ackedRef && !t.limitGiven
	if !isCap || !h.isPartition() || h.isOrigin() || tx.Level < level.CapsReachTheOrigin || h.part.family.capped != 0 || tx.mirrorOf(h.Name) != nil {
		return nil
	}
	h.part.family.capped = capping(refs) + 1
	tx.dirty(h)
	l, err := tx.layout(h)
	if err != nil || !l.HasOrigin() {
		return err
	}
	capped := [][]byte{[]byte("_XCAPPED"), l.OriginName(), strconv.AppendUint(nil, l.Number, 10), strconv.AppendUint(nil, uint64(refs), 10)}
	_, err = txn.Begin(&tx.Tx, h.Name, intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(l.OriginName()), Cmds: [][][]byte{capped}}}, Unattended: true})
	return err
}

// _XCAPPED origin number refs: has an origin remove its entries up to the cut, with the refPolicy of this number.
var xcapped = keyspace.Command{
	Command: command.Command{
		Name: "_xcapped", Arity: 4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.CapsReachTheOrigin,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Tells an origin that a cap has removed newer entries than its own.",
	},
	Work: keyspace.Work{Fixed: 100},
	Run:  withTx(runXCapped),
}

func runXCapped(tx *Tx, argv [][]byte) (resp.Value, error) {
	refs, ok := keyspace.ParseUnsigned(argv[3])
	if !ok || refs >= uint64(ackedRef) {
		return command.ErrSyntax, nil
	}
	if tx.Level < level.CapsReachTheOrigin {
		return putOff(argv[1]), nil
	}
	h, err := tx.partitionOfStream(argv[1], argv[2])
	if !h.isOrigin() || h.part.family.capped != 0 {
		return resp.OK, err
	}
	h.part.family.capped = capping(refs) + 1
	tx.dirty(h)
	return resp.OK, tx.wake(h, tx.NowMS)
}

// trimCapped is the duty of an origin after _XCAPPED. Dead letters and replays that it has got since the CONVERT stay.
func trimCapped(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if !h.isOrigin() || h.part.family.capped == 0 {
		return 0, 0, nil
	}
	cut := h.part.family.cuts[0]
	hasOld := func() bool { return h.Length > 0 && !cut.Less(h.First) }
	if !hasOld() {
		return 0, 0, nil
	}
	after, _ := cut.Succ() // no cut is the greatest ID
	before := tx.Spent
	n, err := tx.trimStart(h, &trimArgs{by: trimMinID, minID: after, refs: refPolicy(h.part.family.capped - 1), work: most})
	switch {
	case !hasOld():
	case n > 0:
		nextMS = tx.NowMS
	default:
		nextMS = tx.NowMS + retainPauseMS
	}
	return 1 + tx.Spent - before, nextMS, err
}
