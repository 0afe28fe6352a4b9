package streams

import (
	"encoding/binary"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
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

const (
	// deliverySkewMS is how far the clock of a delivery may be behind that of an ID in another shard.
	deliverySkewMS = 1000
	// sparedDeliveries bounds the deliveries of a pending entry that stays. Otherwise an entry that is claimed for ever would stop
	// all trims by age.
	sparedDeliveries = 10
)

// _XPOSITIONS key [key …]: answers a string for each partition, for [Positions.Add].
var xpositions = keyspace.Command{
	Command: command.Command{
		Name: "_xpositions", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.MinIDsSpareHeldBack,
		Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
		Summary:    "Tells how far the groups of partitions have come.",
		Complexity: "O(N) for N groups in all partitions.",
	},
	Run: withTx(runXPositions),
}

func runXPositions(tx *Tx, argv [][]byte) (resp.Value, error) {
	var replies []resp.Value
	for _, name := range argv[1:] {
		h, err := tx.loadHead(name)
		if err != nil || !h.isPartition() {
			return keyspace.Refused(&errNoPartition, err)
		}
		p, err := tx.positionsOf(h)
		if err != nil {
			return resp.Value{}, err
		}
		replies = append(replies, resp.Bulk(p.encode()))
	}
	return resp.Array(replies...), nil
}

// partPositions is the answer of one partition.
//
//	+----------------+-----------------------------------------------------------------------------+
//	| last: short ID | of each group: hash uvarint | delivered, pending: short IDs | atMS uvarint  |
//	+----------------+-----------------------------------------------------------------------------+
type partPositions struct {
	last   ID // Head.Last
	groups []groupPosition
}

type groupPosition struct {
	hash      uint64 // of the group's name. If two names collide, a trim only spares more
	delivered ID
	pending   ID     // the first pending entry that no trim has taken; 0-0: there is none that may stay
	atMS      uint64 // its last delivery
}

func (p *partPositions) encode() []byte {
	b := p.last.appendShort(nil)
	for _, g := range p.groups {
		b = binary.AppendUvarint(b, g.hash)
		b = g.delivered.appendShort(b)
		b = g.pending.appendShort(b)
		b = binary.AppendUvarint(b, g.atMS)
	}
	return b
}

func decodePositions(b []byte) (p partPositions, ok bool) {
	r := keyspace.NewReader(b)
	p.last = readShortID(&r)
	for len(r.Rest) > 0 && !r.Bad {
		p.groups = append(p.groups, groupPosition{hash: r.Uvarint(), delivered: readShortID(&r), pending: readShortID(&r), atMS: r.Uvarint()})
	}
	return p, r.Done()
}

func (tx *Tx) positionsOf(h *Head) (partPositions, error) {
	all := partPositions{last: h.Last}
	groups, err := tx.listGroups(h)
	if err != nil {
		return all, err
	}
	for _, g := range groups {
		position := groupPosition{hash: ConsumerHash(g.name), delivered: g.delivered}
		err := tx.eachPending(h, g, h.First, h.LastEntry, func(id ID, p pendingEntry) (bool, error) {
			if hasOwner := p.cid != 0; hasOwner && p.deliveries <= sparedDeliveries {
				position.pending = id
				position.atMS = p.time
			}
			return false, nil
		})
		if err != nil {
			return all, err
		}
		all.groups = append(all.groups, position)
	}
	return all, tx.Step(len(groups))
}

// Positions says how far the groups of a partitioned stream have come in each partition.
type Positions struct {
	partitions []partPositions
	furthest   map[uint64]ID // the greatest position of each group, by the hash of its name
}

// NewPositions returns empty positions for so many partitions, with the origin.
func NewPositions(partitions int) *Positions {
	return &Positions{partitions: make([]partPositions, partitions), furthest: make(map[uint64]ID)}
}

// Add takes the answer of partition p to _XPOSITIONS, and reports whether it is well-formed.
func (s *Positions) Add(p int, answer []byte) (ok bool) {
	s.partitions[p], ok = decodePositions(answer)
	for _, g := range s.partitions[p].groups {
		s.furthest[g.hash] = maxID(s.furthest[g.hash], g.delivered)
	}
	return ok
}

// Threshold returns the MINID that partition p gets in place of the one for the whole stream. All partitions must have been added.
func (s *Positions) Threshold(p int, wanted ID) ID {
	threshold := wanted
	for _, g := range s.partitions[p].groups {
		if isByAge := following(s.furthest[g.hash]).Less(wanted); isByAge {
			continue
		}
		threshold = minID(threshold, following(g.delivered))
		if mayBeLate := !g.pending.IsZero() && g.atMS+deliverySkewMS >= wanted.MS; mayBeLate {
			threshold = minID(threshold, g.pending)
		}
	}
	return threshold
}

// Doomed returns the ID before which a trim with the MINID wanted gives up all entries of partition p. Unlike the threshold, it is
// below all future entries. So later trims may go as far without asking.
func (s *Positions) Doomed(p int, wanted ID) ID {
	return minID(s.Threshold(p, wanted), following(s.partitions[p].last))
}

// UncheckedMinID returns the MINID of an XADD or an XTRIM, and its index in argv. ok is false for other commands, and for a trim that
// cannot take an entry from a group, because it has ACKED or the MINID 0-0.
func UncheckedMinID(argv [][]byte) (id ID, at int, ok bool) {
	var t trimArgs
	var refusal *resp.Value
	switch {
	case command.IsWord(argv[0], "XADD") && string(argv[2]) != "*":
		var a addArgs
		a, refusal = parseAdd(argv)
		t = a.trim
	case command.IsWord(argv[0], "XTRIM") && string(argv[len(argv)-1]) == ofAddMark:
		t, refusal = parseTrim(argv[:len(argv)-1])
	case command.IsWord(argv[0], "XTRIM"):
		t, refusal = parseTrim(argv)
	}
	if refusal != nil || t.by != trimMinID || t.refs == ackedRef || t.minID.IsZero() {
		return ID{}, 0, false
	}
	for at = 2; !command.IsWord(argv[at], "MINID"); at++ {
		last, _ := new(addArgs).idempotency(argv, at) // a producer may be named MINID
		at = max(at, last)
	}
	at, _ = new(trimArgs).option(argv, at)
	return t.minID, at, true
}
