package partition

import (
	"cmp"
	"encoding/binary"

	"millrace/internal/base/wire"
	"millrace/internal/kv"
)

// OriginNumber is the number in the name of an origin, such as {p256.9041}orders. No other partition can have it.
const OriginNumber = Max

// Origin describes the ordinary stream that XPART CONVERT has turned into a partition. That partition has no keys, and stays in the
// slot of the root. Among the partitions of a [Layout] it comes last, at the index Layout.Len.
//
//	+--------------------------------------+---------+
//	| salt, cut ms, cut seq, tickets:      | gone u8 |
//	| uvarints                             |         |
//	+--------------------------------------+---------+
type Origin struct {
	Salt          uint32
	CutMS, CutSeq uint64 // all IDs up to this one are of the origin
	Tickets       uint64 // all tickets up to this number are of the origin
	// Gone says that the origin was emptied and removed. That changes no stamp, because a command for the origin is redirected anyway.
	Gone bool
}

func (o *Origin) append(b []byte) []byte {
	for _, n := range [...]uint64{uint64(o.Salt), o.CutMS, o.CutSeq, o.Tickets} {
		b = binary.AppendUvarint(b, n)
	}
	return wire.AppendBool(b, o.Gone)
}

func readOrigin(r *wire.Reader) *Origin {
	salt := r.Uvarint()
	r.Require(salt == uint64(uint32(salt)))
	return &Origin{uint32(salt), r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Bool()}
}

// OriginSalt returns the least salt that puts the origin of a stream into the slot of its root. That takes 16,384 tries on average.
func OriginSalt(root []byte) uint32 {
	slot := kv.Slot(root)
	salt, tag := uint32(0), make([]byte, 0, 32)
	for kv.Slot(appendTag(tag, OriginNumber, salt)) != slot {
		salt++
	}
	return salt
}

// HasOrigin reports whether the stream was converted, and its origin still exists.
func (l *Layout) HasOrigin() bool { return l.Origin != nil && !l.Origin.Gone }

// Holders returns the number of streams that hold entries: the partitions, and the origin while it exists.
func (l *Layout) Holders() int {
	if l.HasOrigin() {
		return l.Len() + 1
	}
	return l.Len()
}

// OriginName returns the name of the origin of a converted stream.
func (l *Layout) OriginName() []byte { return Name(l.Name, OriginNumber, l.Origin.Salt) }

// Same reports whether both layouts route all commands alike.
func (l *Layout) Same(o *Layout) bool {
	return l.Stamp() == o.Stamp() && l.HasOrigin() == o.HasOrigin()
}

// OfID returns the holder of the entry with an ID. If l lacks that partition, it returns the one that would be its parent.
func (l *Layout) OfID(ms, seq uint64) int {
	if l.HasOrigin() && (l.Origin.Covers(ms, seq) || OfSeq(seq) == OriginNumber) {
		return l.Len()
	}
	return OfSeq(seq) % l.Len()
}

// OfTicket is OfID for the ticket with a number.
func (l *Layout) OfTicket(number uint64) int {
	if l.HasOrigin() && number <= l.Origin.Tickets {
		return l.Len()
	}
	return OfSeq(number) % l.Len()
}

// Covers reports whether an ID is not above the cut.
func (o *Origin) Covers(ms, seq uint64) bool {
	return cmp.Or(cmp.Compare(ms, o.CutMS), cmp.Compare(seq, o.CutSeq)) <= 0
}

// HasAncestors reports whether a parent or an origin has had the keys of partition p before it. The answer is the same after the
// origin is gone, because the partitions do not learn of that.
func (l *Layout) HasAncestors(p int) bool {
	_, isChild := l.Parent(p)
	return isChild || l.Origin != nil
}

// IsChild reports whether the groups of partition p may have to wait for a parent or an origin.
func (l *Layout) IsChild(p int) bool {
	_, isChild := l.Parent(p)
	return isChild || l.HasOrigin() && p < l.Len()
}
