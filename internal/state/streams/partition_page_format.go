package streams

import (
	"encoding/binary"

	"millrace/internal/base/wire"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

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
	From, To ID  // both included; the span is empty if To is before From
	Count    int // rows, without those that miss the filter
	Bytes    int // of the encoded rows; a page that has no room for its first row is empty
	Units    int // of the filter; the page ends with the row that reaches them
}

// Append appends the encoding of q.
func (q *PageQuery) Append(b []byte) []byte {
	b = append(wire.AppendBool(wire.AppendBool(wire.AppendBool(b, q.Reverse), q.Scheduled), q.Full), q.Proto)
	b = binary.AppendUvarint(wire.AppendBytes(b, q.Filter), uint64(len(q.Fields)))
	for _, f := range q.Fields {
		b = wire.AppendBytes(b, f)
	}
	for _, s := range q.Spans {
		b = keyspace.AppendUvarints(s.To.appendShort(s.From.appendShort(b)), uint64(s.Count), uint64(s.Bytes), uint64(s.Units))
	}
	return b
}

// decodePageQuery reads a query for so many keys.
func decodePageQuery(b []byte, keys int) (q PageQuery, ok bool) {
	r := keyspace.NewReader(b)
	q = PageQuery{Reverse: r.Bool(), Scheduled: r.Bool(), Full: r.Bool(), Proto: r.U8(), Filter: r.Bytes()}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		q.Fields = append(q.Fields, r.Bytes())
	}
	q.Spans = make([]PageSpan, keys)
	for i := range q.Spans {
		q.Spans[i] = PageSpan{readShortID(&r), readShortID(&r), readUpTo(&r, MaxPageRows), readUpTo(&r, keyspace.MaxReplyMemory), readUpTo(&r, FilterUnits)}
	}
	return q, r.Done()
}

// readUpTo returns a uvarint that must not be above most.
func readUpTo(r *keyspace.Reader, most int) int {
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
	Length uint64 // of the partition
	Last   ID     // the greatest ID that it has assigned
	Closed ID     // it gets no more entries up to this ID
	Copy   bool   // a mirror writes it, so that a reader cannot close it

	Rows []PageRow
	Data []byte // the encoded rows, one after the other

	More      bool // whether the span has further rows
	Next      ID   // the first of them
	NextBytes int  // its size, if the page has ended for lack of room; otherwise zero
}

// PageRow describes one row of a Page.
type PageRow struct {
	ID    ID
	Size  int // of its part of Page.Data; zero if the entry has missed the filter
	Units int // that the filter has taken
}

func (p *Page) values() (meta, data resp.Value) {
	b := wire.AppendBool(wire.AppendBool(make([]byte, 0, 40+12*len(p.Rows)), p.Copy), p.More)
	b = keyspace.AppendUvarints(p.Next.appendShort(p.Closed.appendShort(p.Last.appendShort(b))), p.Length, uint64(p.NextBytes))
	for _, row := range p.Rows {
		b = keyspace.AppendUvarints(row.ID.appendShort(b), uint64(row.Size), uint64(row.Units))
	}
	return resp.Bulk(b), resp.Bulk(p.Data)
}

// DecodePage reads the two strings of a page. Its Data is data.
func DecodePage(meta, data []byte) (p Page, ok bool) {
	r := keyspace.NewReader(meta)
	p = Page{Copy: r.Bool(), More: r.Bool(), Last: readShortID(&r), Closed: readShortID(&r), Next: readShortID(&r), Length: r.Uvarint(), Data: data}
	p.NextBytes = readUpTo(&r, keyspace.MaxReplyMemory)
	left := len(data)
	for len(r.Rest) > 0 && !r.Bad {
		row := PageRow{readShortID(&r), readUpTo(&r, left), readUpTo(&r, FilterUnits)}
		left -= row.Size
		p.Rows = append(p.Rows, row)
	}
	return p, r.Done() && left == 0
}
