package protocol

import (
	"encoding/binary"
	"strconv"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// OfAddMark ends the XTRIM that takes the MINID of an XADD to the other partitions. Like the trim of the XADD itself, it takes
// whole cold blocks, and so needs no bucket. The mark needs level 4, and Command.Check refuses it from clients.
const OfAddMark = "_OFADD"

// MinIDTrim is the option MINID of an XADD.
type MinIDTrim struct {
	MinID  streamid.ID
	Approx bool
	Argv   [][]byte // an XTRIM with the same effect
}

// MinIDTrimOf returns the trim of an XADD, or nil unless it has a MINID above 0-0 and suits a partitioned stream.
func MinIDTrimOf(argv [][]byte) *MinIDTrim {
	if string(argv[2]) == "*" {
		return nil
	}
	a, refusal := ParseAdd(argv)
	t := &a.Trim
	if refusal != nil || t.By != TrimMinID || t.MinID.IsZero() || a.UnfitForPartitions() != nil {
		return nil
	}
	refs := [...]string{KeepRef: "KEEPREF", DelRef: "DELREF", AckedRef: "ACKED"}[t.Refs]
	words := [][]byte{[]byte("XTRIM"), argv[1], []byte(refs), []byte("MINID")}
	if t.Approx {
		words = append(words, []byte("~"))
	}
	words = append(words, t.MinID.Append(nil))
	if t.LimitGiven {
		words = append(words, []byte("LIMIT"), strconv.AppendUint(nil, t.Limit, 10))
	}
	return &MinIDTrim{t.MinID, t.Approx, append(words, []byte(OfAddMark))}
}

// UncheckedMinID returns the MINID of an XADD or an XTRIM, and its index in argv. ok is false for other commands, and for a trim that
// cannot take an entry from a group, because it has ACKED or the MINID 0-0.
func UncheckedMinID(argv [][]byte) (id streamid.ID, at int, ok bool) {
	var t TrimArgs
	var refusal *resp.Value
	switch {
	case command.IsWord(argv[0], "XADD") && string(argv[2]) != "*":
		var a AddArgs
		a, refusal = ParseAdd(argv)
		t = a.Trim
	case command.IsWord(argv[0], "XTRIM") && string(argv[len(argv)-1]) == OfAddMark:
		t, refusal = ParseTrim(argv[:len(argv)-1])
	case command.IsWord(argv[0], "XTRIM"):
		t, refusal = ParseTrim(argv)
	}
	if refusal != nil || t.By != TrimMinID || t.Refs == AckedRef || t.MinID.IsZero() {
		return streamid.ID{}, 0, false
	}
	for at = 2; !command.IsWord(argv[at], "MINID"); at++ {
		last, _ := new(AddArgs).idempotency(argv, at) // a producer may be named MINID
		at = max(at, last)
	}
	at, _ = new(TrimArgs).option(argv, at)
	return t.MinID, at, true
}

// deliverySkewMS is how far the clock of a delivery may be behind that of an ID in another shard.
const deliverySkewMS = 1000

// PartPositions is the answer of one partition to _XPOSITIONS. partitions/minid.go explains why a trim by MINID needs it.
//
//	+----------------+-----------------------------------------------------------------------------+
//	| last: short ID | of each group: hash uvarint | delivered, pending: short IDs | AtMS uvarint  |
//	+----------------+-----------------------------------------------------------------------------+
type PartPositions struct {
	Last   streamid.ID // store.Head.Last
	Groups []GroupPosition
}

// GroupPosition says how far one group has come in a partition.
type GroupPosition struct {
	Hash      uint64 // of the group's name. If two names collide, a trim only spares more
	Delivered streamid.ID
	Pending   streamid.ID // the first pending entry that no trim has taken; 0-0: there is none that may stay
	AtMS      uint64      // its last delivery
}

// Encode returns the answer that [Positions.Add] takes.
func (p *PartPositions) Encode() []byte {
	b := p.Last.AppendShort(nil)
	for _, g := range p.Groups {
		b = binary.AppendUvarint(b, g.Hash)
		b = g.Delivered.AppendShort(b)
		b = g.Pending.AppendShort(b)
		b = binary.AppendUvarint(b, g.AtMS)
	}
	return b
}

func decodePositions(b []byte) (p PartPositions, ok bool) {
	r := keyspace.NewReader(b)
	p.Last = ReadShortID(&r)
	for len(r.Rest) > 0 && !r.Bad {
		p.Groups = append(p.Groups, GroupPosition{Hash: r.Uvarint(), Delivered: ReadShortID(&r), Pending: ReadShortID(&r), AtMS: r.Uvarint()})
	}
	return p, r.Done()
}

// Positions says how far the groups of a partitioned stream have come in each partition.
type Positions struct {
	partitions []PartPositions
	furthest   map[uint64]streamid.ID // the greatest position of each group, by the hash of its name
}

// NewPositions returns empty positions for so many partitions, with the origin.
func NewPositions(partitions int) *Positions {
	return &Positions{partitions: make([]PartPositions, partitions), furthest: make(map[uint64]streamid.ID)}
}

// Add takes the answer of partition p to _XPOSITIONS, and reports whether it is well-formed.
func (s *Positions) Add(p int, answer []byte) (ok bool) {
	s.partitions[p], ok = decodePositions(answer)
	for _, g := range s.partitions[p].Groups {
		s.furthest[g.Hash] = streamid.Greater(s.furthest[g.Hash], g.Delivered)
	}
	return ok
}

// Threshold returns the MINID that partition p gets in place of the one for the whole stream. All partitions must have been added.
func (s *Positions) Threshold(p int, wanted streamid.ID) streamid.ID {
	threshold := wanted
	for _, g := range s.partitions[p].Groups {
		if isByAge := streamid.Following(s.furthest[g.Hash]).Less(wanted); isByAge {
			continue
		}
		threshold = streamid.Lesser(threshold, streamid.Following(g.Delivered))
		if mayBeLate := !g.Pending.IsZero() && g.AtMS+deliverySkewMS >= wanted.MS; mayBeLate {
			threshold = streamid.Lesser(threshold, g.Pending)
		}
	}
	return threshold
}

// Doomed returns the ID before which a trim with the MINID wanted gives up all entries of partition p. Unlike the threshold, it is
// below all future entries. So later trims may go as far without asking.
func (s *Positions) Doomed(p int, wanted streamid.ID) streamid.ID {
	return streamid.Lesser(s.Threshold(p, wanted), streamid.Following(s.partitions[p].Last))
}
