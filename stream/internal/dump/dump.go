package dump

import (
	"bytes"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// Dumper reads the stream H into Out. A mirror calls its methods one by one, and bounds a page by Room.
type Dumper struct {
	Tx     *store.Tx
	H      *store.Head
	budget rdb.Budget
	Out    *rdb.Stream
	idmp   bool // whether Out needs a format that has idempotent producers

	Room      store.PageRoom // for items; see feed/state_page.go
	ForMirror bool           // whether Out is for a protocol.StatePage
	producer  map[string]int // the index of each producer in Out
}

// NewDumper returns a Dumper whose Out has the options and the counters of h. Its methods add the other parts, and return
// rdb.ErrTooLarge when these exceed the budget.
func NewDumper(tx *store.Tx, h *store.Head, budget rdb.Budget) *Dumper {
	return &Dumper{Tx: tx, H: h, budget: budget, Room: store.PageRoom{Items: math.MaxInt, Bytes: math.MaxInt}, Out: &rdb.Stream{
		Length: h.Length, Last: h.Last, MaxDeleted: h.MaxDeleted, Added: h.Added, Fence: h.Fence, Policy: dumpedRules(h.Policy),
		Compact: []byte(h.Compaction.Field), Tickets: h.Sched.Last, Counts: countsOf(tx, h),
	}}
}

// Stream returns the whole stream of h. It returns rdb.ErrTooLarge when the stream
// exceeds the budget.
func Stream(tx *store.Tx, h *store.Head) (*rdb.Stream, error) {
	d := NewDumper(tx, h, tx.DumpBudget(h.Name))
	if tx.Level >= level.GapsKeepLag && d.Out.Policy == nil && h.CountsLags() && h.Compaction.Field == "" && h.HasGaps() { // so that RESTORE notes them too
		d.Out.Policy = new(protocol.RuleSet).Append(nil)
	}
	if err := d.chunks(); err != nil {
		return nil, err
	}
	return d.rest()
}

// rest dumps all but the entries.
func (d *Dumper) rest() (*rdb.Stream, error) {
	if _, err := d.ScheduledIn(streamid.ID{}, streamid.Max); err != nil {
		return nil, err
	}
	groups, err := d.Tx.ListGroups(d.H)
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		if err := d.group(g); err != nil {
			return nil, err
		}
	}
	return d.Out, d.producers()
}

// chunks dumps the entries, chunk by chunk.
func (d *Dumper) chunks() error {
	firsts, err := d.firsts()
	if err != nil || len(firsts) == 0 {
		return err
	}
	var n *rdb.Chunk
	return d.Tx.EachEntry(d.H, streamid.ID{}, streamid.Max, false, func(id streamid.ID, raw []byte) (bool, error) {
		if len(firsts) > 0 && !id.Less(firsts[0]) {
			d.Out.Chunks = append(d.Out.Chunks, rdb.Chunk{ID: firsts[0]})
			n, firsts = &d.Out.Chunks[len(d.Out.Chunks)-1], firsts[1:]
		}
		words, err := protocol.EntryWords(bytes.Clone(raw))
		if err != nil {
			return false, fmt.Errorf("entry %v: %w", id, err)
		}
		if n == nil {
			return false, fmt.Errorf("stream: entry %v is before the first chunk", id)
		}
		n.Entries = append(n.Entries, rdb.Entry{ID: id, Words: words})
		if atMS := store.EndOf(raw); atMS != 0 {
			d.Out.Ends = append(d.Out.Ends, rdb.End{ID: id, AtMS: atMS})
		}
		return true, d.budget.Entry(len(words), len(raw))
	})
}

// firsts returns the first IDs of all chunks, in order.
func (d *Dumper) firsts() ([]streamid.ID, error) {
	h := d.H
	if h.Chunks == 0 {
		return nil, nil
	}
	var ids []streamid.ID
	if h.Chunks > 1 {
		front, err := d.Tx.ChunkOf(h, h.First)
		if err != nil {
			return nil, err
		}
		lo, hi := d.Tx.Bounds(h, store.KindChunk, front.First, h.Tail.First)
		err = d.Tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			ids = append(ids, store.IDOfKey(key))
			return true, d.budget.Chunk()
		})
		if err != nil {
			return nil, err
		}
	}
	if uint64(len(ids)) != h.Chunks-1 {
		return nil, fmt.Errorf("stream: %q counts %d chunks before its last and has %d", h.Name, h.Chunks-1, len(ids))
	}
	return append(ids, h.Tail.First), d.budget.Chunk()
}

// ScheduledIn dumps the scheduled entries from one ticket to another, and returns the ticket up to which it had room.
func (d *Dumper) ScheduledIn(from, to streamid.ID) (upTo streamid.ID, err error) {
	upTo = to
	err = d.Tx.EachScheduledIn(d.H, from, to, func(ticket streamid.ID, record []byte) (bool, error) {
		d.Out.Scheduled = append(d.Out.Scheduled, rdb.Scheduled{Ticket: ticket, Record: bytes.Clone(record)})
		if !d.Room.Take(len(record)) {
			upTo = ticket
		}
		return !d.Room.Full(), d.budget.Entry(0, len(record))
	})
	return upTo, err
}

// dumpedRules returns the stream's own rules for DUMP, or nil if there are none. It leaves the local limits out, because
// a payload may go to a cluster without a bucket.
func dumpedRules(p *store.Policy) []byte {
	if p == nil || p.Own.WithoutLocal() == (protocol.RuleSet{}) {
		return nil
	}
	return new(p.Own.WithoutLocal()).Append(nil)
}
