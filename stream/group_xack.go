package streams

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XACK key group ID [ID ...]: acknowledges entries, so that they are no longer pending, and
// answers the number of those that were.
var xack = keyspace.Command{
	Command: command.Command{
		Name: "xack", Arity: -4, Flags: command.Write | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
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

// XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id …]: acknowledges entries
// and deletes them from the stream. It answers a number for each ID:
//
//	-1  the entry is not pending
//	1   the entry was acknowledged and deleted
//	2   the entry was acknowledged, but another group has not read and acknowledged it
var xackdel = keyspace.Command{
	Command: command.Command{
		Name: "xackdel", Arity: -6, Flags: command.Write | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update delete"},
		Usage:      "key group condition:[KEEPREF|DELREF|ACKED] IDS ids:(numids:int id...)",
		Categories: []string{"write", "stream", "fast"}, Since: "8.2.0", Group: "stream",
		Summary:    "Takes entries off the pending list of a group and removes them from the stream.",
		Complexity: "O(K) for K IDs; with DELREF or ACKED, O(K*G) for G groups.",
		IDs:        idsCounted,
	},
	Work: keyspace.Work{Fixed: 100, Word: 18, WordGroup: 24},
	Run:  withTx(runXAckDel), // without a Check, because Redis looks at the key before the options
}

func runXAckDel(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.streamGroup(argv[1], argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	refs, words, refusal := parseIDList(argv, 3)
	if refusal != nil {
		return *refusal, nil
	}
	out := make([]resp.Value, len(words))
	if g == nil { // even if the IDs are malformed, as in Redis
		for i := range out {
			out[i] = resp.Int(idMissing)
		}
		return resp.Array(out...), nil
	}
	ids, refusal := parseIDs(words)
	if refusal != nil {
		return *refusal, nil
	}
	f := tx.finder(h, len(ids))
	err = eachRising(ids, func(i int, again bool) error {
		n := int64(idMissing) // again: it is not pending any more
		if !again {
			if n, err = f.ackDelete(g, ids[i], refs); err != nil {
				return err
			}
		}
		out[i] = resp.Int(n)
		return nil
	})
	return resp.Array(out...), f.close(err)
}

// ackDelete runs XACKDEL for one ID and returns its answer: idMissing, idDeleted or idKept.
func (f *finder) ackDelete(g *group, id ID, refs refPolicy) (int64, error) {
	_, ok, err := f.tx.getPending(f.h, g, id)
	if err != nil || !ok {
		return idMissing, err
	}
	if err := f.tx.acknowledge(f.h, g, id); err != nil {
		return 0, err
	}
	switch refs {
	case delRef:
		if err := f.dropReferences(id, g); err != nil {
			return 0, err
		}
	case ackedRef:
		if kept, err := f.referenced(id, g); err != nil || kept {
			return idKept, err
		}
	}
	_, err = f.deleteEntry(id, true)
	return idDeleted, err
}
