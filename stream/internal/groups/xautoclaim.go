package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XAUTOCLAIM key group consumer min-idle-ms start [COUNT n] [JUSTID]: gives the consumer the
// pending entries from start on that have been idle for long enough. Pending entries that
// were deleted from the stream are dropped. It answers the ID at which the next call
// continues, the claimed entries, and the IDs of the dropped ones.
var xautoclaim = keyspace.Command{
	Name: "xautoclaim", Arity: -6, Flags: command.Write | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Tips:  []string{"nondeterministic_output"},
	Usage: "key group consumer min-idle-time start [COUNT count:int] [JUSTID]",
	History: []string{
		"7.0.0 The reply has a third element: IDs of pending entries that no longer exist in the stream, and are dropped.",
	},
	Categories: []string{"write", "stream", "fast"}, Since: "6.2.0", Group: "stream",
	Summary:    "Gives a consumer pending entries that have been idle for too long, found by a walk over the pending list.",
	Complexity: "O(COUNT): at most ten pending entries are looked at for each one that may be claimed.",
	Check: func(argv [][]byte) *resp.Value {
		if _, refusal := protocol.ParseAutoClaimArgs(argv); refusal != nil {
			return refusal
		}
		return command.CheckGroupNames(argv[2:4]...)
	},
	Work: keyspace.Work{Fixed: 13*protocol.MaxAutoClaim + 2*protocol.AutoClaimLooks*protocol.MaxAutoClaim + 2*MaxAutoHidden},
	Run:  store.WithTx(runXAutoClaim),
}

// MaxAutoHidden bounds the leftovers of deleted consumers that one XAUTOCLAIM passes.
const MaxAutoHidden = 50_000

func runXAutoClaim(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := protocol.ParseAutoClaimArgs(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, g, refusal, err := Existing(tx, argv[1], argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case a.Count >= protocol.AutoClaimMemory:
		return protocol.ErrAutoMemory, nil
	}
	c, err := Attend(tx, h, g, argv[3])
	if err != nil {
		return resp.Value{}, err
	}
	left := min(a.Count, protocol.MaxAutoClaim)
	looks := left * protocol.AutoClaimLooks
	how := ClaimArgs{MinIdleMS: a.MinIdleMS, TimeMS: tx.NowMS, Retries: -1, JustID: a.JustID}
	if err := BeginClaim(tx, h, g, c, &how); err != nil {
		return resp.Value{}, err
	}
	var next streamid.ID
	var claimed, deleted []resp.Value
	memory, most := 0, tx.Room(protocol.MaxReadGroupBytes)
	cursor, hidden := tx.EntryCursor(h), MaxAutoHidden
	err = tx.EachStored(h, g, a.Start, streamid.Max, func(id streamid.ID, p store.PendingEntry) (bool, error) {
		if g.Hides(p) && hidden > 0 {
			hidden--
			return true, nil
		}
		if looks == 0 || left == 0 || hidden == 0 || memory >= most || cursor.Exhausted() {
			next = id
			return false, nil
		}
		looks--
		switch {
		case tx.Level >= level.ClaimsObeyPolicy: // ClaimPending applies the policy
		case g.Retry.Waits(p, tx.NowMS) || p.Spent(tx.NowMS):
			return true, nil
		case g.Retry.UsedUp(p) && p.Claimable(tx.NowMS, a.MinIdleMS) && !a.JustID:
			left--
			return true, giveUp(tx, h, g, id, p)
		}
		raw, exists, err := cursor.Get(id)
		if endsAtMiss(tx, err, len(claimed)+len(deleted) > 0) {
			next = id
			return false, nil
		}
		if err = keyspace.FirstError(err, tx.StepRead(len(raw))); err != nil {
			return false, err
		}
		e := Claimable{ID: id, Pending: p, Raw: raw, Exists: exists}
		alone := claimsAlone(tx, h, g, c, e, &how)
		if alone && len(claimed) > 0 {
			next = id
			return false, nil
		}
		v, outcome, err := ClaimPending(tx, h, g, c, e, &how)
		switch outcome {
		case ClaimTaken:
			claimed = append(claimed, v)
			memory += keyspace.ReplyMemory(&v)
			left--
			if alone {
				left = 0
			}
		case ClaimDeleted:
			deleted = append(deleted, entries.IDReply(id))
			left--
		case claimGivenUp:
			left--
		}
		return true, err
	})
	if err = keyspace.FirstError(err, cursor.Close()); err != nil {
		return resp.Value{}, err
	}
	return resp.Array(entries.IDReply(next), resp.Array(claimed...), resp.Array(deleted...)), nil
}
