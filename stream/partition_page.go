package streams

import (
	"encoding/binary"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The bounds of reads, which the router keeps when it merges partitions.
const (
	// MaxPageRows bounds PageSpan.Count.
	MaxPageRows = 1 << 14
	// FilterUnits is the work after which a read with a filter ends.
	FilterUnits = maxClaimSkips
	// MaxRangeBytes is the size above which the reply of XRANGE or XINFO STREAM FULL is refused.
	MaxRangeBytes = keyspace.MaxReplyMemory
)

// _XPAGE query key [key …]: answers a [Page] for each of the partitions, as a [PageQuery] describes it.
var xpage = keyspace.Command{
	Command: command.Command{
		Name: "_xpage", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 2, Last: -1, Step: 1, Access: "RO access"},
		Summary: "Returns some entries of partitions, with their last IDs and watermarks.", Level: level.Three,
	},
	Run: withTx(runXPage),
}

func runXPage(tx *Tx, argv [][]byte) (resp.Value, error) {
	keys := argv[2:]
	q, ok := decodePageQuery(argv[1], len(keys))
	if !ok || len(keys) > partition.Max {
		return command.ErrSyntax, nil
	}
	w := pageWriter{tx: tx, query: &q}
	if len(q.Filter) > 0 {
		var refusal *resp.Value
		if w.filter, refusal = compileFilter(string(q.Filter)); refusal != nil {
			return *refusal, nil
		}
	}
	out, size := make([]resp.Value, 0, 2*len(keys)), tx.replySize()
	for i, key := range keys {
		h, err := tx.head(key)
		if err != nil || !h.isPartition() {
			return errNoPartition, err
		}
		if i == 0 {
			var m *Mirror
			m, err = tx.copiedBy(h)
			w.Copy = m != nil
		}
		if err = keyspace.FirstError(err, w.fill(h, q.Spans[i])); err == nil {
			err = size.take(len(w.Data))
		}
		if err != nil {
			return tx.sized(resp.Value{}, err)
		}
		meta, data := w.values()
		out = append(out, meta, data)
	}
	return resp.Array(out...), nil
}

// pageWriter makes the pages of one _XPAGE.
type pageWriter struct {
	Page
	tx     *Tx
	query  *PageQuery
	filter *filter.Filter
	left   PageSpan // what the page may still take
}

// fill makes the page of h.
func (w *pageWriter) fill(h *Head, span PageSpan) error {
	w.Page, w.left = Page{Length: h.Length, Last: h.Last, Closed: h.closedUpTo(), Copy: w.Copy, Rows: w.Rows[:0]}, span
	if w.query.Scheduled {
		return w.tx.eachScheduled(h, span.From, w.addScheduled)
	}
	err := w.tx.eachEntry(h, span.From, span.To, w.query.Reverse, w.addEntry)
	if err != nil && w.tx.IsMiss(err) && w.endsBeforeCold(h, span) {
		w.tx.forgive(err)
		return nil
	}
	return err
}

// NextIsCold is the Page.NextBytes of a page that has ended before an absent cold block. No row is so small.
const NextIsCold = 1

// endsBeforeCold ends a page that has missed its first cold entry, and reports whether it did. The other partitions may have
// all the rows that the reader wants. If not, it asks again from that entry on, and then the page waits for the block.
func (w *pageWriter) endsBeforeCold(h *Head, span PageSpan) bool {
	if n := len(w.Rows); n > 0 && h.isCold(w.Rows[n-1].ID) {
		return false
	}
	c := w.tx.coldIter(h, span.From, span.To)
	switch {
	case w.query.Reverse && c.blockUpTo(span.To) && c.gaps.live.to.Less(span.To):
		w.Next = c.gaps.live.to
	case !w.query.Reverse && c.blockFrom(span.From) && span.From.Less(maxID(c.gaps.live.from, h.First)):
		w.Next = maxID(c.gaps.live.from, h.First)
	default:
		return false
	}
	w.More, w.NextBytes = true, NextIsCold
	return true
}

// admits reports whether the page takes the row id with so many bytes. If not, the page ends before it.
func (w *pageWriter) admits(id ID, size int) bool {
	if w.left.Count > 0 && w.left.Units > 0 && size <= w.left.Bytes {
		return true
	}
	w.More, w.Next, w.NextBytes = true, id, size
	return false
}

// note counts a row whose bytes are in Data.
func (w *pageWriter) note(row PageRow) {
	w.Rows = append(w.Rows, row)
	w.left.Count -= min(row.Size, 1)
	w.left.Bytes -= row.Size
	w.left.Units -= row.Units
}

func (w *pageWriter) addEntry(id ID, raw []byte) (more bool, err error) {
	if !w.admits(id, 0) {
		return false, nil
	}
	var limit readLimit
	ok, err := w.tx.matches(w.filter, id, raw, &limit)
	row := PageRow{ID: id}
	if w.filter != nil {
		row.Units = min(max(-limit.skips, 1), FilterUnits)
	}
	switch {
	case err != nil:
		return false, err
	case !ok:
		w.note(row)
		return true, nil
	case w.query.Fields != nil:
		v, err := entryValue(id, raw)
		return err == nil && w.addValue(row, Project(v, w.query.Fields)), err
	}
	if row.Size = entryReplyLen(id, raw); !w.admits(id, row.Size) {
		return false, nil
	}
	w.Data, err = appendEntryReply(resp.AppendArrayLen(w.Data, 2), id, raw)
	w.note(row)
	return true, err
}

func (w *pageWriter) addScheduled(ticket ID, record []byte) (more bool, err error) {
	if w.left.To.Less(ticket) || !w.admits(ticket, 0) {
		return false, nil
	}
	s, err := decodeScheduled(record)
	if err != nil {
		return false, err
	}
	v, err := w.tx.scheduledRow(ticket, s, w.query.Full)
	return err == nil && w.addValue(PageRow{ID: ticket}, v), err
}

// addValue adds v as a row, and reports whether it had room.
func (w *pageWriter) addValue(row PageRow, v resp.Value) bool {
	b := resp.AppendValue(w.Data, v, int(w.query.Proto))
	if row.Size = len(b) - len(w.Data); !w.admits(row.ID, row.Size) {
		return false
	}
	w.Data = b
	w.note(row)
	return true
}

// entryReplyLen returns the size of the reply [id, [field, value, …]] for the entry with the record raw.
func entryReplyLen(id ID, raw []byte) int {
	n, words := 0, uint64(0)
	for field, value := range entryFields(raw) {
		n, words = n+bulkLen(len(field))+bulkLen(len(value)), words+2
	}
	return len("*2\r\n") + bulkLen(digits(id.MS)+1+digits(id.Seq)) + len("*\r\n") + digits(words) + n
}

// _XSUMMARY count bytes key [key …]: answers a map for each of the partitions, with the fields of XINFO STREAM but no entries. With
// a count of -1, "groups" is their number. Otherwise it is the list of FULL with that COUNT, and lists of more than so many bytes are refused.
var xsummary = keyspace.Command{
	Command: command.Command{
		Name: "_xsummary", Arity: -4, Flags: command.ReadOnly | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 3, Last: -1, Step: 1, Access: "RO access"},
		Summary: "Describes partitions, without their entries.", Level: level.Three,
	},
	Run: withTx(runXSummary),
}

func runXSummary(tx *Tx, argv [][]byte) (resp.Value, error) {
	count, okCount := command.ParseInt(argv[1])
	room, okRoom := command.ParseInt(argv[2])
	if !okCount || !okRoom || len(argv[3:]) > partition.Max {
		return command.ErrSyntax, nil
	}
	var out []resp.Value
	size := tx.replySize()
	for _, key := range argv[3:] {
		h, err := tx.head(key)
		if err != nil || !h.isPartition() {
			return errNoPartition, err
		}
		fields, err := tx.streamFields(h, max(tx.radixSample()/uint64(h.part.count), 1))
		groups := resp.Int(int64(h.GroupCount))
		if err == nil && count >= 0 {
			groups, err = tx.fullGroups(h, count)
		}
		if err = keyspace.FirstError(err, size.add(&groups)); err != nil {
			return tx.sized(resp.Value{}, err)
		}
		if room -= int64(keyspace.ReplyMemory(&groups)); room < 0 {
			return *tx.Reworded(&errSummaryTooLarge, &ErrMergedTooLarge), nil
		}
		out = append(out, resp.Map(append(fields, resp.BulkString("groups"), groups)...))
	}
	return resp.Array(out...), nil
}

var errSummaryTooLarge = resp.Err("ERR the reply of XINFO STREAM FULL is larger than the output limit of a client; ask for less with COUNT")

// ErrMergedTooLarge is the wording of errSummaryTooLarge below feature level 4.
var ErrMergedTooLarge = resp.Err("ERR the reply would take too much memory; ask for fewer entries with COUNT, if the command has it")

// _XSTATUS key [key …]: answers two numbers for each of the partitions: its length, and how many of its groups wait for its parent.
var xstatus = keyspace.Command{
	Command: command.Command{
		Name: "_xstatus", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
		Summary: "Counts the entries and the waiting groups of partitions.", Level: level.Three,
	},
	Run: withTx(runXStatus),
}

func runXStatus(tx *Tx, argv [][]byte) (resp.Value, error) {
	if len(argv[1:]) > partition.Max {
		return command.ErrSyntax, nil
	}
	var out []resp.Value
	for _, key := range argv[1:] {
		h, err := tx.head(key)
		if err != nil || !h.isPartition() {
			return errNoPartition, err
		}
		groups, err := tx.listGroups(h)
		if err = keyspace.FirstError(err, tx.Step(len(groups))); err != nil {
			return resp.Value{}, err
		}
		waiting := uint64(0)
		for _, g := range groups {
			if g.waits() {
				waiting++
			}
		}
		out = append(out, countValue(h.Length), countValue(waiting))
	}
	return resp.Array(out...), nil
}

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
