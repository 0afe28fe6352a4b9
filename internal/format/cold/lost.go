package cold

import (
	"millrace/internal/base/wire"
	"millrace/resp"
)

// The commands by which an operator finds lost segments and gives their entries up. They need feature level 4.

// UsedSegment is a segment with live entries.
type UsedSegment struct {
	Segment
	Key  []byte // of its stream or partition
	Live []bool // for each row, whether it has live entries
}

// LiveRefs returns the blocks that have live entries.
func (s *UsedSegment) LiveRefs() (refs []Ref) {
	for i, ref := range s.Refs() {
		if s.Live[i] {
			refs = append(refs, ref)
		}
	}
	return refs
}

// UsedPage is a part of the segments that the streams of a shard use. It may be empty although more follow.
type UsedPage struct {
	Segments []UsedSegment
	Next     []byte // the cursor of the next page; empty after the last one
}

// UsedCommand returns the read of a [UsedPage]. The first cursor is empty.
func UsedCommand(cursor []byte) [][]byte { return words("_tierused", cursor) }

// UsedCursor returns the cursor of the page that begins in a stream, with the first segment that ends at id or later.
// It is the ID, a blank and the key.
func UsedCursor(key []byte, id string) []byte { return append([]byte(id+" "), key...) }

// Reply returns the reply that [ParseUsed] reads.
func (p *UsedPage) Reply() resp.Value {
	b := wire.AppendBytes(nil, p.Next)
	for i := range p.Segments {
		s := &p.Segments[i]
		b = wire.AppendBytes(wire.AppendBytes(b, s.Append(nil)), s.Key)
		for _, live := range s.Live {
			b = wire.AppendBool(b, live)
		}
	}
	return resp.Bulk(b)
}

// ParseUsed reads the reply of [UsedCommand].
func ParseUsed(v resp.Value) (UsedPage, error) {
	r, err := reader(v)
	if err != nil {
		return UsedPage{}, err
	}
	p := UsedPage{Next: r.Bytes()}
	for len(r.Rest) > 0 && !r.Bad {
		s, err := DecodeSegment(r.Bytes())
		if err != nil {
			return UsedPage{}, err
		}
		used := UsedSegment{Segment: s, Key: r.Bytes()}
		for range s.Rows {
			used.Live = append(used.Live, r.Bool())
		}
		p.Segments = append(p.Segments, used)
	}
	return p, done(r, "_TIERUSED")
}

// DropCommand returns the write that deletes all entries of some blocks of one segment, without reading them. It passes
// over blocks that the stream no longer has in that object. The reply is the number of deleted entries.
func DropCommand(key []byte, blocks []Ref) [][]byte {
	argv := words("_tierdrop", key, []byte(blocks[0].Object))
	for _, ref := range blocks {
		argv = append(argv, []byte(ref.Last.String()))
	}
	return argv
}
