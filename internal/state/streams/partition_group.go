package streams

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// Each partition keeps its own position and pending list for a group. The commands of this file let a router see them as one.

// _XREADY, with the words of an XREADGROUP: answers 1 for each stream from which that command would get something, otherwise 0.
// So a router finds the partitions with entries without a record.
var xready = keyspace.Command{
	Command: command.Command{
		Name: "_xready", Arity: -7, Flags: command.ReadOnly | command.MovableKeys | command.Internal,
		Keys: xreadgroup.Keys, Group: "stream", Level: level.Three,
		Summary:    "Tells which streams have entries for a group.",
		Complexity: "O(K) for K streams.",
	},
	Run: withTx(runXReady),
}

func runXReady(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	if _, refusal, err := tx.groupReads(&a); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	answers := make([]resp.Value, len(a.Keys))
	for i := range answers {
		one := a
		one.Keys, one.IDs = a.Keys[i:i+1], a.IDs[i:i+1]
		ready, err := readyXReadGroup(tx, &one)
		if err != nil {
			return resp.Value{}, err
		}
		if answers[i] = resp.Int(0); ready {
			answers[i] = resp.Int(1)
		}
	}
	return resp.Array(answers...), nil
}

// _XGROUPS key: answers the maps of XINFO GROUPS, with three more fields at their ends. "undelivered" is the least ID that the
// group has yet to deliver, or null. "names" lists the consumers, because one consumer reads from many partitions.
// "added" is the number of entries that the stream ever had.
var xgroups = keyspace.Command{
	Command: command.Command{
		Name: "_xgroups", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.Three,
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary:    "Describes the groups of a partition.",
		Complexity: "O(N) for N groups and consumers.",
	},
	Run: withTx(runXGroups),
}

func runXGroups(tx *Tx, argv [][]byte) (resp.Value, error) {
	reply, err := runXInfoGroups(tx, [][]byte{nil, nil, argv[1]})
	if err != nil || reply.IsErr() {
		return reply, err
	}
	size := tx.replySize()
	for i := range reply.Elems {
		row := &reply.Elems[i]
		h, g, _, err := tx.streamGroup(argv[1], row.Elems[1].Str)
		if err != nil {
			return resp.Value{}, err
		}
		members, err := tx.listConsumers(h, g, size)
		if err != nil {
			return tx.sized(resp.Value{}, err)
		}
		names := make([]resp.Value, len(members))
		for i, c := range members {
			names[i] = resp.Bulk(c.name)
		}
		undelivered, err := tx.firstUndelivered(h, g)
		if err != nil {
			return resp.Value{}, err
		}
		row.Elems = append(row.Elems,
			resp.BulkString("added"), resp.Int(int64(h.Added)),
			resp.BulkString("undelivered"), undelivered,
			resp.BulkString("names"), resp.Array(names...))
	}
	return reply, nil
}

// firstUndelivered returns the least ID of h that g has yet to deliver, or null. Inside an absent cold block it is a lower bound.
func (tx *Tx) firstUndelivered(h *Head, g *group) (first resp.Value, err error) {
	if g.parked() > 0 {
		return idValue(g.order.first), nil
	}
	from, end := g.delivered.Succ()
	if first = resp.Null(); end != nil {
		return first, nil
	}
	id, ok, err := tx.firstBetween(h, from, MaxID)
	if ok {
		first = idValue(id)
	}
	return first, err
}
