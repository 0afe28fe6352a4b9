package entries

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XDEL key ID [ID …]: deletes entries and answers the number of those that existed.
var xdel = keyspace.Command{
	Name: "xdel", Arity: -3, Flags: command.Write | command.Fast,
	Usage:      "key id...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "stream", "fast"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Removes entries from a stream and counts them.",
	Complexity: "O(K) for K IDs, however long the stream is.",
	IDs:        protocol.IDsFrom(2, false),
	Work:       keyspace.Work{Fixed: 100, Word: 10},
	Run:        store.WithTx(runXDel),
}

// runXDel runs XDEL. The command has no Check, because Redis does not look at the IDs when the key is missing.
func runXDel(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return resp.Int(0), nil
	}
	ids, refusal := protocol.ParseIDs(argv[2:])
	if refusal != nil {
		return *refusal, nil
	}
	n := int64(0)
	f := retention.NewFinder(tx, h, len(ids))
	err = retention.EachRising(ids, func(i int, again bool) error {
		if again {
			return nil
		}
		ok, err := f.DeleteEntry(ids[i], true)
		if ok {
			n++
		}
		return err
	})
	return resp.Int(n), f.Close(err)
}

// XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id …]: deletes entries, with regard
// to the groups. It answers a number for each ID:
//
//	-1  there is no such entry
//	1   the entry was deleted
//	2   the entry stays, because a group has not read and acknowledged it
var xdelex = keyspace.Command{
	Name: "xdelex", Arity: -5, Flags: command.Write | command.Fast,
	Usage:      "key condition:[KEEPREF|DELREF|ACKED] IDS ids:(numids:int id...)",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "stream", "fast"},
	Since:      "8.2.0", Group: "stream",
	Summary:    "Removes entries from a stream, and says what happens to groups that still need them.",
	Complexity: "O(K) for K IDs; with DELREF or ACKED, O(K*G) for G groups.",
	IDs:        protocol.IDsCounted,
	Work:       keyspace.Work{Fixed: 100, Word: 10, WordGroup: 24},
	Run:        store.WithTx(runXDelEx), // without a Check, because Redis looks at the key before the options
}

// The answers of XDELEX and XACKDEL for one ID.
const (
	IDMissing = -1
	IDDeleted = 1
	IDKept    = 2
)

// ParseIDList reads the options of XDELEX and XACKDEL from argv[i] on: a policy and IDS, in
// any order. It does not parse the IDs, because Redis does not look at them when the key is
// missing.
func ParseIDList(argv [][]byte, i int) (refs protocol.RefPolicy, ids [][]byte, refusal *resp.Value) {
	given := false
	for ; i < len(argv); i++ {
		if p, ok := protocol.ParseRefPolicy(argv[i]); ok {
			if given {
				return 0, nil, &command.ErrSyntax
			}
			refs, given = p, true
			continue
		}
		if !command.IsWord(argv[i], "IDS") || i+1 >= len(argv) {
			return 0, nil, &command.ErrSyntax
		}
		n, ok := command.ParseInt(argv[i+1])
		if !ok || n < 1 {
			return 0, nil, &protocol.ErrNumIDs
		}
		if n > int64(len(argv)-i-2) {
			return 0, nil, &protocol.ErrNumIDsCount
		}
		ids = argv[i+2 : i+2+int(n)]
		i += 1 + int(n)
	}
	if ids == nil {
		return 0, nil, &protocol.ErrIDsRequired
	}
	return refs, ids, nil
}

func runXDelEx(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.Stream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	refs, words, refusal := ParseIDList(argv, 2)
	if refusal != nil {
		return *refusal, nil
	}
	out := make([]resp.Value, len(words))
	if h == nil {
		for i := range out {
			out[i] = resp.Int(IDMissing)
		}
		return resp.Array(out...), nil
	}
	ids, refusal := protocol.ParseIDs(words)
	if refusal != nil {
		return *refusal, nil
	}
	f := retention.NewFinder(tx, h, len(ids))
	last := int64(IDMissing) // of the ID before
	err = retention.EachRising(ids, func(i int, again bool) error {
		if again && last == IDDeleted {
			last = IDMissing
		} else if !again {
			if last, err = deleteWithRefs(f, ids[i], refs); err != nil {
				return err
			}
		}
		out[i] = resp.Int(last)
		return nil
	})
	return resp.Array(out...), f.Close(err)
}

// deleteWithRefs deletes the entry id under the policy refs, and returns IDMissing, IDDeleted
// or IDKept. As in Redis, the policies also apply to an ID without an entry: ACKED answers
// IDKept when a group still needs it, and DELREF drops it from the pending entries.
func deleteWithRefs(f *retention.Finder, id streamid.ID, refs protocol.RefPolicy) (int64, error) {
	switch refs {
	case protocol.AckedRef:
		if held, err := f.Referenced(id, nil); err != nil || held {
			return IDKept, err
		}
	case protocol.DelRef:
		if err := f.DropReferences(id, nil); err != nil {
			return 0, err
		}
	}
	ok, err := f.DeleteEntry(id, true)
	if ok {
		return IDDeleted, err
	}
	return IDMissing, err
}
