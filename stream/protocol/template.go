package protocol

import (
	"encoding/binary"

	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// MaxPartitionedGroups bounds the groups of a partitioned stream, because one step copies or examines all of them.
const MaxPartitionedGroups = 256

// StreamTemplate is what a new partition gets from its root.
//
//	+-----------------+--------------+---------------------------------+------------------------------------+
//	| rules, with     | compacts,    | IDMP-DURATION, IDMP-MAXSIZE:    | n, and then for each group: name,  |
//	| their length    | u8           | uvarints                        | short ID, ordered u8, GroupRules   |
//	+-----------------+--------------+---------------------------------+------------------------------------+
//
// From level 4 on, templateExpiring may be added to compacts.
type StreamTemplate struct {
	Options  StreamOptions
	Groups   []GroupTemplate
	Expiring bool // see store.localHead
}

const templateCompacts, templateExpiring = 1, 2

// StreamOptions are the values that XCFGSET sets.
type StreamOptions struct {
	Rules                 RuleSet
	Compacts              bool // by the partition field
	IDMPSeconds, IDMPSize uint64
}

// GroupTemplate is a group in a StreamTemplate.
type GroupTemplate struct {
	Name      []byte
	Delivered streamid.ID
	Ordered   bool // or fair, by the partition field
	Rules     GroupRules
	Loans     Loans // stored only if the rules have limits
}

// Append appends the encoding of t.
func (t *StreamTemplate) Append(b []byte) []byte {
	o := &t.Options
	b = wire.AppendBool(wire.AppendBytes(b, o.Rules.Append(nil)), o.Compacts)
	if t.Expiring {
		b[len(b)-1] += templateExpiring
	}
	b = binary.AppendUvarint(keyspace.AppendUvarints(b, o.IDMPSeconds, o.IDMPSize), uint64(len(t.Groups)))
	for _, g := range t.Groups {
		b = g.Rules.Append(wire.AppendBool(g.Delivered.AppendShort(wire.AppendBytes(b, g.Name)), g.Ordered))
		if !g.Rules.Limits.None() {
			b = g.Loans.Append(b)
		}
	}
	return b
}

// ReadTemplate reads the bytes that StreamTemplate.Append wrote. It marks r as bad unless commands could have made the template.
func ReadTemplate(r *keyspace.Reader) (t StreamTemplate) {
	rules, ok := ParseRules(r.Bytes())
	flags := r.U8()
	r.Require(flags <= templateCompacts+templateExpiring)
	t.Options, t.Expiring = StreamOptions{rules, flags&templateCompacts != 0, r.Uvarint(), r.Uvarint()}, flags&templateExpiring != 0
	n := r.Uvarint()
	r.Require(ok && t.Options.IDMPSeconds <= MaxIDMPSeconds && t.Options.IDMPSize <= MaxIDMPSize && n <= MaxPartitionedGroups)
	for ; n > 0 && !r.Bad; n-- {
		g := GroupTemplate{Name: r.Bytes(), Delivered: ReadShortID(r), Ordered: r.Bool(), Rules: ReadGroupRules(r)}
		if !g.Rules.Limits.None() {
			g.Loans = ReadLoans(r)
		}
		r.Require(len(g.Name) <= partition.MaxNameBytes && g.Rules.valid() && g.Rules.FilterRefusal() == nil)
		r.Require(g.Ordered || g.Rules.Limits.KeyPending == 0)
		t.Groups = append(t.Groups, g)
	}
	return t
}

// MaxOriginTickets leaves room for the tickets of the partitions below TicketMark.
const MaxOriginTickets = TicketMark / 2
