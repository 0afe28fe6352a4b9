package partitions

import (
	"math"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// _XPAGE query key [key …]: answers a [protocol.Page] for each of the partitions, as a [protocol.PageQuery] describes it.
var xpage = keyspace.Command{
	Name: "_xpage", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "stream",
	Keys:    command.Keys{First: 2, Last: -1, Step: 1, Access: "RO access"},
	Summary: "Returns some entries of partitions, with their last IDs and watermarks.", Level: level.PartitionedStreams,
	Run: store.WithTx(runXPage),
}

func runXPage(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	keys := argv[2:]
	q, ok := protocol.DecodePageQuery(argv[1], len(keys))
	if !ok || len(keys) > partition.Max {
		return command.ErrSyntax, nil
	}
	w := pageWriter{tx: tx, query: &q}
	if len(q.Filter) > 0 {
		var refusal *resp.Value
		if w.filter, refusal = protocol.CompileFilter(string(q.Filter)); refusal != nil {
			return *refusal, nil
		}
	}
	out, size := make([]resp.Value, 0, 2*len(keys)), store.ReplySize{Left: tx.ListRoom(keyspace.MaxReplyMemory)}
	for i, key := range keys {
		h, err := tx.Head(key)
		if err != nil || !h.IsPartition() {
			return errNoPartition, err
		}
		if i == 0 {
			var m *protocol.Mirror
			m, err = CopiedBy(tx, h)
			w.Copy = m != nil
		}
		if err = keyspace.FirstError(err, w.fill(h, q.Spans[i])); err == nil {
			err = size.Take(len(w.Data))
		}
		if err != nil {
			return entries.SizedReply(tx, resp.Value{}, err)
		}
		meta, data := w.Values()
		out = append(out, meta, data)
	}
	return resp.Array(out...), nil
}

// pageWriter makes the pages of one _XPAGE.
type pageWriter struct {
	protocol.Page
	tx      *store.Tx
	query   *protocol.PageQuery
	filter  *filter.Filter
	left    protocol.PageSpan // what the page may still take
	encoded []byte            // the latest row of addValue
}

// fill makes the page of h.
func (w *pageWriter) fill(h *store.Head, span protocol.PageSpan) error {
	w.Page, w.left = protocol.Page{Length: h.Length, Last: h.Last, Closed: h.ClosedUpTo(), Copy: w.Copy, Rows: w.Rows[:0]}, span
	if w.query.Scheduled {
		return w.tx.EachScheduled(h, span.From, w.addScheduled)
	}
	err := w.tx.EachEntry(h, span.From, span.To, w.query.Reverse, w.addEntry)
	if err != nil && w.tx.IsMiss(err) && w.endsBeforeCold(h, span) {
		w.tx.Forgive(err)
		return nil
	}
	return err
}

// endsBeforeCold ends a page that has missed its first cold entry, and reports whether it did. The other partitions may have
// all the rows that the reader wants. If not, it asks again from that entry on, and then the page waits for the block.
func (w *pageWriter) endsBeforeCold(h *store.Head, span protocol.PageSpan) bool {
	if n := len(w.Rows); n > 0 && h.IsCold(w.Rows[n-1].ID) {
		return false
	}
	c := w.tx.ColdIter(h, span.From, span.To)
	switch {
	case w.query.Reverse && c.BlockUpTo(span.To) && c.Gaps.Live.To.Less(span.To):
		w.Next = c.Gaps.Live.To
	case !w.query.Reverse && c.BlockFrom(span.From) && span.From.Less(streamid.Greater(c.Gaps.Live.From, h.First)):
		w.Next = streamid.Greater(c.Gaps.Live.From, h.First)
	default:
		return false
	}
	w.More, w.NextBytes = true, protocol.NextIsCold
	return true
}

// admits reports whether the page takes the row id with so many bytes. If not, the page ends before it.
func (w *pageWriter) admits(id streamid.ID, size int) bool {
	if w.left.Count > 0 && w.left.Units > 0 && size <= w.left.Bytes {
		return true
	}
	w.More, w.Next, w.NextBytes = true, id, size
	return false
}

// note counts a row whose bytes are in Data.
func (w *pageWriter) note(row protocol.PageRow) {
	w.Rows = append(w.Rows, row)
	w.left.Count -= min(row.Size, 1)
	w.left.Bytes -= row.Size
	w.left.Units -= row.Units
}

func (w *pageWriter) addEntry(id streamid.ID, raw []byte) (more bool, err error) {
	if !w.admits(id, 0) {
		return false, nil
	}
	var limit protocol.ReadLimit
	ok, err := entries.MatchesFilter(w.tx, w.filter, id, raw, &limit)
	row := protocol.PageRow{ID: id}
	if w.filter != nil {
		row.Units = min(max(-limit.Skips, 1), protocol.FilterUnits)
	}
	switch {
	case err != nil:
		return false, err
	case !ok:
		w.note(row)
		return true, nil
	case w.query.Fields != nil:
		v, err := entries.Reply(id, raw)
		if err != nil {
			return false, err
		}
		return w.addValue(row, protocol.Project(v, w.query.Fields))
	}
	if row.Size = entryReplyLen(id, raw); !w.admits(id, row.Size) {
		return false, nil
	}
	if err := w.reserve(row.Size); err != nil {
		return false, err
	}
	w.Data, err = entries.AppendEntryReply(resp.AppendArrayLen(w.Data, 2), id, raw)
	w.note(row)
	return true, err
}

func (w *pageWriter) addScheduled(ticket streamid.ID, record []byte) (more bool, err error) {
	if w.left.To.Less(ticket) || !w.admits(ticket, 0) {
		return false, nil
	}
	s, err := protocol.DecodeScheduled(record)
	if err != nil {
		return false, err
	}
	v, err := entries.ScheduledRow(w.tx, ticket, s, w.query.Full)
	if err != nil {
		return false, err
	}
	return w.addValue(protocol.PageRow{ID: ticket}, v)
}

// addValue adds v as a row, and reports whether it had room.
func (w *pageWriter) addValue(row protocol.PageRow, v resp.Value) (more bool, err error) {
	w.encoded = resp.AppendValue(w.encoded[:0], v, int(w.query.Proto))
	if row.Size = len(w.encoded); !w.admits(row.ID, row.Size) {
		return false, nil
	}
	if err := w.reserve(row.Size); err != nil {
		return false, err
	}
	w.Data = append(w.Data, w.encoded...)
	w.note(row)
	return true, nil
}

// firstPageBytes bounds the memory that a page reserves with its first row, because a reader at the end of a stream finds few.
const firstPageBytes = 16 << 10

// reserve makes room in Data for a row of so many bytes that the page admits, and for those that are likely to follow.
// It returns keyspace.ErrReplySize if there is no memory.
func (w *pageWriter) reserve(size int) error {
	if cap(w.Data)-len(w.Data) >= size {
		return nil
	}
	rows := int(min(uint64(w.left.Count), w.Length))
	likely := min(max(rows*(size+size/32), len(w.Data)/2), w.left.Bytes)
	if len(w.Data) == 0 {
		likely = min(likely, firstPageBytes)
	}
	var ok bool
	if w.Data, ok = w.tx.Lists.Grow(w.Data, size, likely); !ok {
		return keyspace.ErrReplySize
	}
	return nil
}

// entryReplyLen returns the size of the reply [id, [field, value, …]] for the entry with the record raw.
func entryReplyLen(id streamid.ID, raw []byte) int {
	n, words := 0, uint64(0)
	for field, value := range store.EntryFields(raw) {
		n, words = n+protocol.BulkLen(len(field))+protocol.BulkLen(len(value)), words+2
	}
	return len("*2\r\n") + protocol.BulkLen(protocol.Digits(id.MS)+1+protocol.Digits(id.Seq)) + len("*\r\n") + protocol.Digits(words) + n
}

// _XCLOSE id key [key …]: raises the watermarks of partitions to id, so that all their future IDs are above it. It needs
// no room, because merged reads depend on it.
var xclose = keyspace.Command{
	Name: "_xclose", Arity: -3, Flags: command.Write | command.Fast | command.Internal, Group: "stream",
	Keys:    command.Keys{First: 2, Last: -1, Step: 1, Access: "RW update"},
	Summary: "Raises the watermarks of partitions.", Level: level.PartitionedStreams,
	Work: keyspace.Work{Fixed: 10, Word: 4},
	Run:  store.WithTx(runXClose),
}

func runXClose(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	id, ok := protocol.ParseID(argv[1], 0)
	if !ok || id.MS > math.MaxInt64 { // so IDs never run out
		return protocol.ErrInvalidID, nil
	}
	heads := make([]*store.Head, len(argv)-2)
	for i, name := range argv[2:] {
		h, err := tx.LoadHead(name)
		if err != nil || !h.IsPartition() {
			return keyspace.Refused(&errNoPartition, err)
		}
		heads[i] = h
	}
	for _, h := range heads {
		if h.ClosedUpTo().Less(id) {
			h.Part.Watermark = id
			tx.QueueFlush(&h.Key)
		}
	}
	return resp.OK, nil
}
