package groups

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XACK key group ID [ID ...]: acknowledges entries, so that they are no longer pending, and
// answers the number of those that were.
var xack = keyspace.Command{
	Name: "xack", Arity: -4, Flags: command.Write | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Usage:      "key group id...",
	Categories: []string{"write", "stream", "fast"}, Since: "5.0.0", Group: "stream",
	Summary:    "Takes entries off the pending list of a group and counts them.",
	Complexity: "O(K) for K IDs.",
	IDs:        protocol.IDsFrom(3, false),
	Work:       keyspace.Work{Fixed: 100 + store.TablePages, Word: 20},
	Run:        store.WithTx(runXAck),
}

func runXAck(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.StreamGroup(argv[1], argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case g == nil:
		return resp.Int(0), nil // even if the IDs are malformed, as in Redis
	}
	ids, refusal := protocol.ParseIDs(argv[3:])
	if refusal != nil {
		return *refusal, nil
	}
	var acked int64
	err = retention.EachRising(ids, func(i int, again bool) error {
		if again {
			return nil
		}
		_, ok, err := tx.GetPending(h, g, ids[i])
		if err != nil || !ok {
			return err
		}
		acked++
		return acknowledge(tx, h, g, ids[i])
	})
	return resp.Int(acked), err
}

// acknowledge takes the entry id off the pending list of g, because a consumer has finished it.
func acknowledge(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) error {
	if g.Retry != nil {
		g.Retry.DeadRun = 0
	}
	return tx.DropPending(h, g, id)
}

// XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id …]: acknowledges entries
// and deletes them from the stream. It answers a number for each ID:
//
//	-1  the entry is not pending
//	1   the entry was acknowledged and deleted
//	2   the entry was acknowledged, but another group has not read and acknowledged it
var xackdel = keyspace.Command{
	Name: "xackdel", Arity: -6, Flags: command.Write | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update delete"},
	Usage:      "key group condition:[KEEPREF|DELREF|ACKED] IDS ids:(numids:int id...)",
	Categories: []string{"write", "stream", "fast"}, Since: "8.2.0", Group: "stream",
	Summary:    "Takes entries off the pending list of a group and removes them from the stream.",
	Complexity: "O(K) for K IDs; with DELREF or ACKED, O(K*G) for G groups.",
	IDs:        protocol.IDsCounted,
	Work:       keyspace.Work{Fixed: 100, Word: 18, WordGroup: 24},
	Run:        store.WithTx(runXAckDel), // without a Check, because Redis looks at the key before the options
}

func runXAckDel(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.StreamGroup(argv[1], argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	refs, words, refusal := entries.ParseIDList(argv, 3)
	if refusal != nil {
		return *refusal, nil
	}
	out := make([]resp.Value, len(words))
	if g == nil { // even if the IDs are malformed, as in Redis
		for i := range out {
			out[i] = resp.Int(entries.IDMissing)
		}
		return resp.Array(out...), nil
	}
	ids, refusal := protocol.ParseIDs(words)
	if refusal != nil {
		return *refusal, nil
	}
	f := retention.NewFinder(tx, h, len(ids))
	err = retention.EachRising(ids, func(i int, again bool) error {
		n := int64(entries.IDMissing) // again: it is not pending any more
		if !again {
			if n, err = ackDelete(f, g, ids[i], refs); err != nil {
				return err
			}
		}
		out[i] = resp.Int(n)
		return nil
	})
	return resp.Array(out...), f.Close(err)
}

// ackDelete runs XACKDEL for one ID and returns its answer: entries.IDMissing, entries.IDDeleted or entries.IDKept.
func ackDelete(f *retention.Finder, g *store.Group, id streamid.ID, refs protocol.RefPolicy) (int64, error) {
	_, ok, err := f.Tx.GetPending(f.H, g, id)
	if err != nil || !ok {
		return entries.IDMissing, err
	}
	if err := acknowledge(f.Tx, f.H, g, id); err != nil {
		return 0, err
	}
	switch refs {
	case protocol.DelRef:
		if err := f.DropReferences(id, g); err != nil {
			return 0, err
		}
	case protocol.AckedRef:
		if kept, err := f.Referenced(id, g); err != nil || kept {
			return entries.IDKept, err
		}
	}
	_, err = f.DeleteEntry(id, true)
	return entries.IDDeleted, err
}
