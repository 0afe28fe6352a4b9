package protocol

import (
	"encoding/binary"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/streamid"
)

// The bounds of reads, which the router keeps when it merges partitions.
const (
	// MaxPageRows bounds PageSpan.Count.
	MaxPageRows = 1 << 14
	// FilterUnits is the work after which a read with a filter ends.
	FilterUnits = MaxClaimSkips
	// MaxRangeBytes is the size above which the reply of XRANGE or XINFO STREAM FULL is refused.
	MaxRangeBytes = keyspace.MaxReplyMemory
)

// NextIsCold is the Page.NextBytes of a page that has ended before an absent cold block. No row is so small.
const NextIsCold = 1

// PageQuery is the first argument of _XPAGE. It says which rows a merged read wants from the partitions of one shard.
//
//	+--------------------------+-------+--------------+-----------------------+----------------------------------+
//	| reverse, scheduled, full | proto | filter, with | n, and then n fields, | for each key: from, to: short    |
//	| u8 each                  | u8    | its length   | with their lengths    | IDs; count, bytes, units: uvarint |
//	+--------------------------+-------+--------------+-----------------------+----------------------------------+
type PageQuery struct {
	Reverse bool
	// Scheduled asks for the rows of XSCHED LIST in place of entries, encoded in version Proto. Full is its option FULL.
	Scheduled, Full bool
	Proto           uint8
	Filter          []byte   // as in XREAD; empty: none
	Fields          [][]byte // as in XREAD; nil: all
	Spans           []PageSpan
}

// PageSpan bounds the page of one partition.
type PageSpan struct {
	From, To streamid.ID // both included; the span is empty if To is before From
	Count    int         // rows, without those that miss the filter
	Bytes    int         // of the encoded rows; a page that has no room for its first row is empty
	Units    int         // of the filter; the page ends with the row that reaches them
}

// Append appends the encoding of q.
func (q *PageQuery) Append(b []byte) []byte {
	b = append(wire.AppendBool(wire.AppendBool(wire.AppendBool(b, q.Reverse), q.Scheduled), q.Full), q.Proto)
	b = binary.AppendUvarint(wire.AppendBytes(b, q.Filter), uint64(len(q.Fields)))
	for _, f := range q.Fields {
		b = wire.AppendBytes(b, f)
	}
	for _, s := range q.Spans {
		b = keyspace.AppendUvarints(s.To.AppendShort(s.From.AppendShort(b)), uint64(s.Count), uint64(s.Bytes), uint64(s.Units))
	}
	return b
}

// DecodePageQuery reads a query for so many keys.
func DecodePageQuery(b []byte, keys int) (q PageQuery, ok bool) {
	r := keyspace.NewReader(b)
	q = PageQuery{Reverse: r.Bool(), Scheduled: r.Bool(), Full: r.Bool(), Proto: r.U8(), Filter: r.Bytes()}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		q.Fields = append(q.Fields, r.Bytes())
	}
	q.Spans = make([]PageSpan, keys)
	for i := range q.Spans {
		q.Spans[i] = PageSpan{
			From: ReadShortID(&r), To: ReadShortID(&r),
			Count: ReadUpTo(&r, MaxPageRows), Bytes: ReadUpTo(&r, keyspace.MaxReplyMemory), Units: ReadUpTo(&r, FilterUnits),
		}
	}
	return q, r.Done()
}

// ReadUpTo returns a uvarint that must not be above most.
func ReadUpTo(r *keyspace.Reader, most int) int {
	n := r.Uvarint()
	r.Require(n <= uint64(most))
	return int(min(n, uint64(most)))
}

// Page is the answer of one partition to _XPAGE. It travels as two bulk strings: this one, and Data.
//
//	+------------+--------------------+--------------------+-------------------------------------------------+
//	| copy, more | last, closed, next | length, next bytes | for each row: a short ID; size, units: uvarints |
//	| u8 each    | short IDs          | uvarints           |                                                 |
//	+------------+--------------------+--------------------+-------------------------------------------------+
type Page struct {
	Length uint64      // of the partition
	Last   streamid.ID // the greatest ID that it has assigned
	Closed streamid.ID // it gets no more entries up to this ID
	Copy   bool        // a mirror writes it, so that a reader cannot close it

	Rows []PageRow
	Data []byte // the encoded rows, one after the other

	More      bool        // whether the span has further rows
	Next      streamid.ID // the first of them
	NextBytes int         // its size, if the page has ended for lack of room; otherwise zero
}

// PageRow describes one row of a Page.
type PageRow struct {
	ID    streamid.ID
	Size  int // of its part of Page.Data; zero if the entry has missed the filter
	Units int // that the filter has taken
}

// Values returns the two strings as which p travels.
func (p *Page) Values() (meta, data resp.Value) {
	b := wire.AppendBool(wire.AppendBool(make([]byte, 0, 40+12*len(p.Rows)), p.Copy), p.More)
	b = keyspace.AppendUvarints(p.Next.AppendShort(p.Closed.AppendShort(p.Last.AppendShort(b))), p.Length, uint64(p.NextBytes))
	for _, row := range p.Rows {
		b = keyspace.AppendUvarints(row.ID.AppendShort(b), uint64(row.Size), uint64(row.Units))
	}
	return resp.Bulk(b), resp.Bulk(p.Data)
}

// DecodePage reads the two strings of a page. Its Data is data.
func DecodePage(meta, data []byte) (p Page, ok bool) {
	r := keyspace.NewReader(meta)
	p = Page{Copy: r.Bool(), More: r.Bool(), Last: ReadShortID(&r), Closed: ReadShortID(&r), Next: ReadShortID(&r), Length: r.Uvarint(), Data: data}
	p.NextBytes = ReadUpTo(&r, keyspace.MaxReplyMemory)
	left := len(data)
	for len(r.Rest) > 0 && !r.Bad {
		row := PageRow{ReadShortID(&r), ReadUpTo(&r, left), ReadUpTo(&r, FilterUnits)}
		left -= row.Size
		p.Rows = append(p.Rows, row)
	}
	return p, r.Done() && left == 0
}
