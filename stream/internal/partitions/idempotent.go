package partitions

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A producer may repeat an idempotent XADD across a SCALE or a CONVERT. The key of its entry may then belong to a new partition, while
// only an ancestor of that partition knows the idempotent ID. So the router first asks the ancestors with _XKNOWN.

// _XKNOWN key word [word …]: looks up the idempotent ID of an XADD with these words in a partition, and answers the ID or the ticket that it got.
// Otherwise it answers null, or 0 if IDMP-DURATION has passed since the last SCALE or an origin knows no ID any more,
// so that the router need not ask again.
var xknown = keyspace.Command{
	Name: "_xknown", Arity: -5, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Looks up an idempotent ID in an ancestor of a partition.", Level: level.PartitionedStreams,
	Run: store.WithTx(runXKnown),
}

func runXKnown(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := protocol.ParseAdd(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, err := tx.LoadHead(argv[1])
	if err != nil || !h.IsPartition() {
		return keyspace.Refused(&errNoPartition, err)
	}
	// The newest rule finds the IDs of all levels. A read has the level of the shard's last write, which may be older than the cluster's.
	switch id, known, err := peekIID(tx, h, &a, level.AutoIDsHaveTimes); {
	case err != nil:
		return resp.Value{}, err
	case known && id.Seq > protocol.TicketMark && id.Seq^protocol.TicketMark <= h.Sched.Last:
		return entries.TicketValue(streamid.ID{MS: id.MS, Seq: id.Seq ^ protocol.TicketMark}), nil
	case known:
		return entries.IDReply(id), nil
	case h.IsOrigin() && knowsIIDs(h, tx.NowMS):
	case h.IsOrigin() || h.Part.ScaledMS == 0 || h.IDMP.Expired(h.Part.ScaledMS, tx.NowMS):
		return resp.Int(0), nil
	}
	return resp.Null(), nil
}

// peekIID is entries.knownIID without any change, so that a read may call it.
func peekIID(tx *store.Tx, h *store.Head, a *protocol.AddArgs, featureLevel uint8) (id streamid.ID, ok bool, err error) {
	if a.PID == nil {
		return streamid.ID{}, false, nil
	}
	a.TimedIID = a.HasTimedIID(featureLevel)
	rec, ok, err := entries.PeekIID(tx, h, a.PID, a.IdempotentID())
	if err == nil && !ok && a.TimedIID {
		return entries.PeekUntimedIID(tx, h, a)
	}
	return rec.ID, ok, err
}

// keyHasMoved reports whether an XADD would add an entry to the partition h that belongs to another one. It changes nothing.
func keyHasMoved(tx *store.Tx, h *store.Head, argv [][]byte) (bool, error) {
	argv, _ = entries.UnmarkNoSpace(tx, argv)
	a, refusal := protocol.ParseAdd(argv)
	if refusal != nil || a.UnfitForPartitions() != nil || h.Part.Holds(a.Words) {
		return false, nil
	}
	_, known, err := peekIID(tx, h, &a, tx.Level)
	return !known, err
}

// layoutForAdd returns the layout with which an XADD is redirected. l is the newest one.
//
// The router has asked the ancestors about the XADD of a transaction before the commit. The producer may have repeated it since, in any
// partition that has had its key meanwhile. So the courier gets the oldest layout that takes the key further, and visits each of them:
// after two SCALEs from 2 to 8, partition 1 forwards to 3, and 3 to 7. An XADD without an idempotent ID takes the same way, because it
// would otherwise overtake those of its key.
func layoutForAdd(tx *store.Tx, in *keyspace.Invocation, l *partition.Layout) *partition.Layout {
	if tx.Level < level.ForwardsFollowEachScale || !txn.Delivering(&tx.Tx) {
		return l
	}
	goesToOrigin := l.HasOrigin() && bytes.Equal(in.Args[1], l.Name) // in one part with the other commands on the stream
	if goesToOrigin || len(l.Earlier) == 0 {
		return l
	}
	_, from, _ := partition.ParseName(in.Args[1])
	isOfStream := in.Enveloped && in.Stamp.Number == l.Number
	if !isOfStream || from == partition.OriginNumber {
		return l.Before(0)
	}
	argv, _ := entries.UnmarkNoSpace(tx, in.Args)
	entry, _ := protocol.EntryOf(argv)
	key := partition.Key(entry, l.Field)
	for i, n := range l.Earlier {
		if from < n && partition.OfKey(key, n) != from {
			return l.Before(i)
		}
	}
	return l
}

// checkDirectAdd redirects a plain XADD to the partition h if an ancestor of h may know its idempotent ID. The router then learns
// the layout, asks the ancestors, and sends the XADD in an envelope.
func checkDirectAdd(tx *store.Tx, h *store.Head, argv [][]byte) (Objection, error) {
	if tx.Level < level.IdempotenceAcrossScales || h.Part.ScaledMS == 0 || h.IDMP.Expired(h.Part.ScaledMS, tx.NowMS) {
		return Objection{}, nil
	}
	argv, _ = entries.UnmarkNoSpace(tx, argv)
	if entry, idempotent := protocol.EntryOf(argv); !idempotent || !h.Part.Holds(entry) {
		return Objection{}, nil
	}
	o, err := redirectTo(tx, h, false)
	if err != nil {
		return o, err
	}
	if !o.Redirect.Layout.HasAncestors(h.Part.Index) {
		return Objection{}, nil
	}
	return o, nil
}
