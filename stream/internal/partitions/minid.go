package partitions

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// On Redis, a group that has delivered an ID has delivered all lower ones. So a worker may trim up to the last ID that it has
// finished, and a janitor up to the oldest pending one. But partitions deliver independently of each other:
//
//	partition 0   1-0  4-0  7-0 |        the group has delivered all three, and the worker sends MINID 7-0
//	partition 1   2-1 | 5-1  8-1         5-1 is not delivered yet, so this partition gets MINID 2-2
//
// Therefore a router first reads the positions of all partitions, and then gives each its own threshold. If a MINID is at most the
// successor of a group's greatest position, the group keeps its undelivered entries. A greater MINID would take undelivered entries on
// Redis too. It is a trim by age, which does not wait for that group. Positions move forward, so a threshold stays safe after the read.
//
// 5-1 may also be delivered after the program has chosen its MINID, and be pending when the trim comes. That delivery is later than the
// time in 7-0, so a pending entry stays if its last delivery is that late. A trim by age takes it once the delivery is old enough too.
// The first pending entry of a partition decides for all, because a careful program does not trim past one that it has known.

// sparedDeliveries bounds the deliveries of a pending entry that stays. Otherwise an entry that is claimed for ever would stop
// all trims by age.
const sparedDeliveries = 10

// _XPOSITIONS key [key …]: answers a string for each partition, for [protocol.Positions.Add].
var xpositions = keyspace.Command{
	Name: "_xpositions", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.MinIDsSpareHeldBack,
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
	Summary:    "Tells how far the groups of partitions have come.",
	Complexity: "O(N) for N groups in all partitions.",
	Run:        store.WithTx(runXPositions),
}

func runXPositions(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	var replies []resp.Value
	for _, name := range argv[1:] {
		h, err := tx.LoadHead(name)
		if err != nil || !h.IsPartition() {
			return keyspace.Refused(&errNoPartition, err)
		}
		p, err := positionsOf(tx, h)
		if err != nil {
			return resp.Value{}, err
		}
		replies = append(replies, resp.Bulk(p.Encode()))
	}
	return resp.Array(replies...), nil
}

func positionsOf(tx *store.Tx, h *store.Head) (protocol.PartPositions, error) {
	all := protocol.PartPositions{Last: h.Last}
	groups, err := tx.ListGroups(h)
	if err != nil {
		return all, err
	}
	for _, g := range groups {
		position := protocol.GroupPosition{Hash: protocol.ConsumerHash(g.Name), Delivered: g.Delivered}
		err := tx.EachPending(h, g, h.First, h.LastEntry, func(id streamid.ID, p store.PendingEntry) (bool, error) {
			if hasOwner := p.CID != 0; hasOwner && p.Deliveries <= sparedDeliveries {
				position.Pending = id
				position.AtMS = p.Time
			}
			return false, nil
		})
		if err != nil {
			return all, err
		}
		all.Groups = append(all.Groups, position)
	}
	return all, tx.Step(len(groups))
}
