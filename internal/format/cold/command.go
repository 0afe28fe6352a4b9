package cold

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"millrace/internal/base/wire"
	"millrace/resp"
	"millrace/stream/streamid"
)

// The commands are internal and have no keys: the caller sends each to one shard. The writes need feature level 3.
// Each parser returns an error reply as an error.
//
// An upload has three steps:
//
//  1. _TIERBEGIN names a fresh object. An upload of the stream that was under way becomes garbage.
//  2. _TIERREAD gives the blocks, which the leader seals and writes into the object.
//  3. _TIERCOMMIT puts the segment into the manifest and deletes the local entries, if the object is still that of step 1.

func words(name string, args ...[]byte) [][]byte { return append([][]byte{[]byte(name)}, args...) }

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

// reader returns a reader of a reply that is one string.
func reader(v resp.Value) (*wire.Reader, error) {
	if v.IsErr() {
		return nil, errors.New(string(v.Str))
	}
	return &wire.Reader{Rest: v.Str}, nil
}

func done(r *wire.Reader, what string) error {
	if !r.Done() {
		return fmt.Errorf("%w: the reply of %s", ErrFormat, what)
	}
	return nil
}

// LoadCommand returns the write that puts a block into the replicated state, where Apply finds it. The reply is OK.
func LoadCommand(r Ref, stored []byte) [][]byte { return words("_tierload", r.Append(nil), stored) }

// Work is one page of the work of a shard's leader.
type Work struct {
	NowMS   int64    // the shard's time
	Streams [][]byte // names for which [BeginCommand] is due
	Sweep   bool     // whether [SweepCommand] is due
	Garbage bool     // whether the garbage list has objects, of any age
	Next    []byte   // the cursor of the next page; empty after the last one
	Lagging []Lag    // only for [LagCommand]
}

// Lag describes a stream that is far beyond a local limit.
type Lag struct {
	Name       []byte
	LocalBytes uint64
}

// LagCommand is [WorkCommand] that also fills Lagging, for which it reads each stream of the page.
func LagCommand(graceMS int64, cursor []byte) [][]byte {
	return append(WorkCommand(graceMS, cursor), []byte("LAG"))
}

// WorkCommand returns the read of a page of [Work]. The first cursor is empty. Sweep and Garbage are complete only over all pages.
// Deletions are due for a rewrite after graceMS.
func WorkCommand(graceMS int64, cursor []byte) [][]byte {
	return words("_tierwork", number(graceMS), cursor)
}

// Reply returns the reply that [ParseWork] reads.
func (w *Work) Reply() resp.Value {
	b := wire.AppendBool(wire.AppendBool(binary.AppendVarint(nil, w.NowMS), w.Sweep), w.Garbage)
	b = binary.AppendUvarint(wire.AppendBytes(b, w.Next), uint64(len(w.Lagging)))
	for _, l := range w.Lagging {
		b = binary.AppendUvarint(wire.AppendBytes(b, l.Name), l.LocalBytes)
	}
	for _, name := range w.Streams {
		b = wire.AppendBytes(b, name)
	}
	return resp.Bulk(b)
}

// ParseWork reads the reply of [WorkCommand].
func ParseWork(v resp.Value) (Work, error) {
	r, err := reader(v)
	if err != nil {
		return Work{}, err
	}
	w := Work{NowMS: r.Varint(), Sweep: r.Bool(), Garbage: r.Bool(), Next: r.Bytes()}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		w.Lagging = append(w.Lagging, Lag{r.Bytes(), r.Uvarint()})
	}
	for len(r.Rest) > 0 && !r.Bad {
		w.Streams = append(w.Streams, r.Bytes())
	}
	return w, done(r, "_TIERWORK")
}

// Upload is an upload that has begun.
type Upload struct {
	From, To streamid.ID // bound its entries, both included
	// Rewrite says that it replaces a segment with deleted entries. Then the object must take all blocks that
	// [ReadCommand] gives. Otherwise it may end after any block, and must end at SegmentBlocks or SegmentBytes.
	Rewrite bool
}

// BeginCommand returns the write that begins the next upload of a stream, into an object whose name was never used.
func BeginCommand(name []byte, object string, graceMS int64) [][]byte {
	return words("_tierbegin", name, []byte(object), number(graceMS))
}

// Reply returns the reply that [ParseBegin] reads. It is null for a nil u.
func (u *Upload) Reply() resp.Value {
	if u == nil {
		return resp.Null()
	}
	return resp.Bulk(wire.AppendBool(u.To.AppendShort(u.From.AppendShort(nil)), u.Rewrite))
}

// ParseBegin reads the reply of [BeginCommand]. It returns nil if there is nothing to upload.
func ParseBegin(v resp.Value) (*Upload, error) {
	r, err := reader(v)
	if err != nil || v.IsNull() {
		return nil, err
	}
	return &Upload{From: readID(r), To: readID(r), Rewrite: r.Bool()}, done(r, "_TIERBEGIN")
}

// Page is a part of an upload: about 1 MiB.
type Page struct {
	Blocks [][]byte    // for [Seal]
	Next   streamid.ID // where the next page begins; zero after the last one
}

// ErrAbandoned is the error of [ParsePage] if the upload is no longer the one of its stream.
var ErrAbandoned = errors.New("cold: the upload was abandoned")

// ReadCommand returns the read of the page of an upload that begins at from. The first begins at Upload.From. For a
// rewrite it reads cold blocks, as any read does.
func ReadCommand(name []byte, object string, from streamid.ID) [][]byte {
	return words("_tierread", name, []byte(object), []byte(from.String()))
}

// Reply returns the reply that [ParsePage] reads.
func (p *Page) Reply() resp.Value {
	elems := []resp.Value{resp.Bulk(p.Next.AppendShort(nil))}
	for _, b := range p.Blocks {
		elems = append(elems, resp.Bulk(b))
	}
	return resp.Array(elems...)
}

// ParsePage reads the reply of [ReadCommand].
func ParsePage(v resp.Value) (Page, error) {
	if _, err := reader(v); err != nil {
		return Page{}, err
	}
	if len(v.Elems) == 0 {
		return Page{}, ErrAbandoned
	}
	r := &wire.Reader{Rest: v.Elems[0].Str}
	p := Page{Next: readID(r)}
	for _, e := range v.Elems[1:] {
		p.Blocks = append(p.Blocks, e.Str)
	}
	return p, done(r, "_TIERREAD")
}

// CommitCommand returns the write that ends an upload. The bucket must have the object. Without rows there
// need be none, and the upload ends without a segment. The command may be repeated.
func CommitCommand(name []byte, object string, rows []Row) [][]byte {
	s := Segment{Object: object, Rows: rows}
	return words(CommitName, name, s.Append(nil))
}

// CommitName is the first word of [CommitCommand].
const CommitName = "_tiercommit"

// Committed returns the segment of a [CommitCommand] that has rows. ok is false for any other command.
func Committed(argv [][]byte) (s Segment, ok bool) {
	if len(argv) != 3 || string(argv[0]) != CommitName {
		return Segment{}, false
	}
	s, err := DecodeSegment(argv[2])
	return s, err == nil && len(s.Rows) > 0
}

// ParseCommit reads the reply of [CommitCommand]: whether this command has put the segment into the manifest. False
// proves that nothing uses the object only if no earlier attempt of the same command has an unknown outcome.
func ParseCommit(v resp.Value) (bool, error) {
	_, err := reader(v)
	return err == nil && v.Int == 1, err
}

// SweepCommand returns the write that puts some segments of deleted streams on the garbage list, and drops old loaded
// blocks. The reply is OK.
func SweepCommand() [][]byte { return words("_tiersweep") }

// GarbagePage is a part of the garbage list of a shard.
type GarbagePage struct {
	NowMS   int64 // the shard's time
	Objects []Garbage
	Next    []byte // the cursor of the next page; empty after the last one
}

// GarbageCommand returns the read of a page of the garbage list. The first cursor is empty. The list has only objects that
// have been garbage for graceMS.
func GarbageCommand(graceMS int64, cursor []byte) [][]byte {
	return words("_tiergarbage", number(graceMS), cursor)
}

// Reply returns the reply that [ParseGarbage] reads.
func (p *GarbagePage) Reply() resp.Value {
	b := wire.AppendBytes(binary.AppendVarint(nil, p.NowMS), p.Next)
	for _, g := range p.Objects {
		b = wire.AppendBytes(wire.AppendBytes(b, g.Key), g.Object)
		b = binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(b, g.BornMS), g.DiedMS), g.Size)
	}
	return resp.Bulk(b)
}

// ParseGarbage reads the reply of [GarbageCommand].
func ParseGarbage(v resp.Value) (GarbagePage, error) {
	r, err := reader(v)
	if err != nil {
		return GarbagePage{}, err
	}
	p := GarbagePage{NowMS: r.Varint(), Next: r.Bytes()}
	for len(r.Rest) > 0 && !r.Bad {
		p.Objects = append(p.Objects, Garbage{Key: r.Bytes(), Object: readObject(r), BornMS: r.Varint(), DiedMS: r.Varint(), Size: r.Varint()})
	}
	return p, done(r, "_TIERGARBAGE")
}

// PageItems is the greatest number of streams or objects in a page, and of keys in a [ForgetCommand].
const PageItems = 256

// ForgetCommand returns the write that takes deleted objects off the garbage list, by their keys. The reply is OK.
func ForgetCommand(keys ...[]byte) [][]byte { return words("_tierforget", keys...) }

// SegmentPage is a part of the manifests of a shard. It includes uploads that are under way, which have no rows,
// and the segments of deleted streams that are not on the garbage list yet.
type SegmentPage struct {
	Segments []Segment
	Next     []byte // the cursor of the next page; empty after the last one
}

// SegmentsCommand returns the read of a page of the manifests. The first cursor is empty.
func SegmentsCommand(cursor []byte) [][]byte { return words("_tiersegments", cursor) }

// Reply returns the reply that [ParseSegments] reads.
func (p *SegmentPage) Reply() resp.Value {
	b := wire.AppendBytes(nil, p.Next)
	for i := range p.Segments {
		b = wire.AppendBytes(b, p.Segments[i].Append(nil))
	}
	return resp.Bulk(b)
}

// ParseSegments reads the reply of [SegmentsCommand].
func ParseSegments(v resp.Value) (SegmentPage, error) {
	r, err := reader(v)
	if err != nil {
		return SegmentPage{}, err
	}
	p := SegmentPage{Next: r.Bytes()}
	for len(r.Rest) > 0 && !r.Bad {
		s, err := DecodeSegment(r.Bytes())
		if err != nil {
			return SegmentPage{}, err
		}
		p.Segments = append(p.Segments, s)
	}
	return p, done(r, "_TIERSEGMENTS")
}
