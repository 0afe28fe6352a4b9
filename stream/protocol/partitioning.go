package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strings"

	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// Partitioning is the state of a partitioned stream that an rdb.Stream has no place for.
type Partitioning struct {
	// Layout has neither a number nor a version.
	Layout partition.Layout
	// Watermark is below all future IDs.
	Watermark  streamid.ID
	Partitions []Partition // an origin comes last
}

// Partition is one partition of a Partitioning.
type Partition struct {
	*rdb.Key               // its stream, without the retention, which is that of the root
	Cuts     []streamid.ID // one for each SCALE since it exists
	Waiting  []string      // the groups that wait for its parent
	Stray    streamid.ID   // its last entry whose key belongs to another partition, or 0-0; an import finds it among the entries
}

// Definition returns the argument of XPART RESTORE. root has the options and groups, and pieces the number of pieces of each draft.
//
//	+--------+-------------+----------+------------------------------------------+
//	| u8 = 1 | layout, with| template | for each partition: an adoption, with    |
//	|        | its length  |          | its length                               |
//	+--------+-------------+----------+------------------------------------------+
func (p *Partitioning) Definition(root *rdb.Stream, token string, pieces []uint64) []byte {
	rules, _ := ParseRules(root.Policy) // SetRetention has written them
	t := StreamTemplate{Options: StreamOptions{Rules: rules, Compacts: len(root.Compact) > 0}}
	if m := root.IDMP; m != nil {
		t.Options.IDMPSeconds, t.Options.IDMPSize = m.Seconds, m.MaxSize
	}
	for i, g := range root.Groups {
		policy, _, _ := ReadDumpedPolicy(&root.Groups[i]) // SetRetry has written it
		t.Groups = append(t.Groups, GroupTemplate{Name: g.Name, Delivered: g.Delivered, Ordered: g.Order != nil, Rules: policy.GroupRules})
	}
	watermark := p.Watermark
	for _, part := range p.Partitions {
		watermark = streamid.Greater(watermark, part.Stream.Last)
	}
	b := t.Append(wire.AppendBytes([]byte{definitionFormat}, p.Layout.Append(nil)))
	for i, part := range p.Partitions {
		a := Adoption{Token: token, Pieces: pieces[i], Watermark: watermark, Family: FamilyHead{Stray: part.Stray, Keyless: part.Stream.Counts.Keyless}, Waits: make([]byte, WaitsBytes)}
		a.Family.Cuts = append(a.Family.Cuts, part.Cuts...)
		for j, g := range root.Groups[:min(len(root.Groups), MaxPartitionedGroups)] {
			if slices.Contains(part.Waiting, string(g.Name)) {
				a.Waits[j/8] |= 1 << (j % 8)
			}
		}
		b = wire.AppendBytes(b, a.append(nil))
	}
	return b
}

// Check returns an error unless commands could have made a stream with this root and these partitions. It does not look at entries.
func (p *Partitioning) Check(root *rdb.Stream) error {
	otherField := func(field []byte) bool { return !bytes.Equal(field, p.Layout.Field) }
	same := func(a, b rdb.Group) bool {
		if a.Order == nil || b.Order == nil {
			return bytes.Equal(a.Name, b.Name) && a.Order == b.Order
		}
		return bytes.Equal(a.Name, b.Name) && !otherField(a.Order.Field) && !otherField(b.Order.Field)
	}
	_, _, _, ok := DecodeDefinition(p.Definition(root, "", make([]uint64, len(p.Partitions))))
	switch {
	case len(p.Partitions) != p.Layout.Holders():
		return errors.New("it does not have one partition for each salt")
	case slices.ContainsFunc(p.Partitions, func(part Partition) bool { return !slices.EqualFunc(root.Groups, part.Stream.Groups, same) }):
		return errors.New("a partition has other groups than its stream")
	case !ok || len(root.Compact) > 0 && otherField(root.Compact):
		return errors.New("no partitioned stream has this name, field, options, groups, earlier sizes and cuts")
	}
	return nil
}

// The format and the bounds of a definition.
const (
	definitionFormat = 1
	// maxDefinitionBytes leaves room for the rest of a plan in the command that carries the definition from step to step.
	maxDefinitionBytes = 2 << 20
	// WaitsBytes is the length of Adoption.Waits.
	WaitsBytes = MaxPartitionedGroups / 8
)

// DecodeDefinition reads a definition, and reports whether it is valid. words has the encoded adoption of each partition.
func DecodeDefinition(b []byte) (l *partition.Layout, t StreamTemplate, words [][]byte, ok bool) {
	r := keyspace.NewReader(bytes.Clone(b))
	r.Require(r.U8() == definitionFormat && len(b) <= maxDefinitionBytes)
	l, err := partition.DecodeLayout(r.Bytes())
	if err != nil || l.Len() == 0 {
		return nil, t, nil, false
	}
	r.Require(len(l.Name) > 0 && len(l.Name) <= partition.MaxNameBytes && len(l.Field) > 0 && len(l.Field) <= partition.MaxFieldBytes)
	sizes := append(slices.Clone(l.Earlier), l.Len())
	for i, n := range l.Earlier {
		r.Require(n < sizes[i+1] && sizes[i+1]%n == 0)
	}
	if o := l.Origin; o != nil {
		inSlot := kv.Slot(l.OriginName()) == kv.Slot(l.Name)
		r.Require(inSlot && !o.Gone && o.CutMS < math.MaxInt64 && o.Tickets <= MaxOriginTickets)
	}
	t = ReadTemplate(&r)
	r.Require(!t.Options.Rules.HasLocal())
	for i, g := range t.Groups {
		r.Require(command.CheckGroupNames(g.Name) == nil && (i == 0 || bytes.Compare(t.Groups[i-1].Name, g.Name) < 0))
		r.Require(g.Loans == Loans{})
	}
	for p := range l.Holders() {
		words = append(words, r.Bytes())
		_, ok := DecodeAdoption(words[p], l, p)
		r.Require(ok)
	}
	return l, t, words, r.Done()
}

// Adoption is the word of one partition in the steps INSPECT and ADOPT.
//
//	+-------------+---------+-----------+------------+-------------+
//	| token, with | pieces  | watermark | family:    | waits, with |
//	| its length  | uvarint | short ID  | FamilyHead | its length  |
//	+-------------+---------+-----------+------------+-------------+
type Adoption struct {
	Token     string // in the name of the draft
	Pieces    uint64 // of the whole draft
	Watermark streamid.ID
	Family    FamilyHead // only Cuts, Stray and Keyless
	Waits     []byte     // a bit for each group of the template
}

func (a *Adoption) append(b []byte) []byte {
	b = a.Watermark.AppendShort(binary.AppendUvarint(wire.AppendBytes(b, a.Token), a.Pieces))
	return wire.AppendBytes(a.Family.Append(b), a.Waits)
}

// DecodeAdoption reads the word of partition p of l, and reports whether it is valid.
func DecodeAdoption(b []byte, l *partition.Layout, p int) (a Adoption, ok bool) {
	r := keyspace.NewReader(b)
	a = Adoption{Token: string(r.Bytes()), Pieces: r.Uvarint(), Watermark: ReadShortID(&r), Family: ReadFamily(&r), Waits: r.Bytes()}
	a.Family = FamilyHead{Cuts: a.Family.Cuts, Stray: a.Family.Stray, Keyless: a.Family.Keyless}
	cuts, scales := a.Family.Cuts, 0
	for _, n := range l.Earlier {
		if p < n {
			scales++
		}
	}
	if l.HasOrigin() {
		r.Require(!a.Watermark.Less(CutIn(l)))
	}
	if p == l.Len() {
		scales = 1
		r.Require(slices.Equal(cuts, []streamid.ID{CutIn(l)}))
	}
	r.Require(len(a.Token) <= maxDraftToken && !strings.Contains(a.Token, "{") && len(a.Waits) == WaitsBytes && a.Watermark.MS <= math.MaxInt64)
	r.Require(len(cuts) == scales && slices.IsSortedFunc(append(slices.Clone(cuts), a.Watermark), streamid.ID.Compare))
	return a, r.Done()
}

// CutIn returns the cut of the converted stream l.
func CutIn(l *partition.Layout) streamid.ID {
	return streamid.ID{MS: l.Origin.CutMS, Seq: l.Origin.CutSeq}
}
