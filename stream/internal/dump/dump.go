package dump

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// DUMP, RESTORE and exports move a stream between servers in Redis's RDB format. That format knows nothing of blocks, runs
// or indexes, and a payload may come from Redis, from another release, or from a client that has made it up. So records are
// never copied. This family translates between them and an rdb.Stream, which has only the logical contents of a stream.
// Package rdb encodes and decodes that.
//
// A dumper reads a stream through the same iterators as commands do. A restore builds it again with the same functions as
// commands do, such as Tx.StoreEntry, Tx.CreateGroup and Tx.AddPending. So this family needs no code for blocks, runs or
// indexes. For example, three Raft records have each added an entry, and one entry is pending:
//
//	before DUMP               in the payload                after RESTORE
//	three records of entries  entries 1-0, 2-0 and 3-0      one block
//	a chunk of three          a node of three               a chunk of three
//	group g, number 7         group g, at 2-0               group g, number 1
//	consumer c, number 4      consumer c                    consumer c, number 1
//	a run with three keys     2-0 is pending for c          a run with three keys
//
// rdb.Stream is the one definition of the state of a stream. These ways lead through the family:
//
//	way       start             size                              cold entries   partitioned stream
//	DUMP      Stream     up to 64 MiB of memory            refused        refused
//	RESTORE   RestoreStream  the same, and 100,000 records
//	export    exportStream   any; one chunk at a time          read           merged, or by partition
//	load      Load           any; one chunk at a time
//	import    _XLOAD, _XADOPT   any; in pieces                                   by partition
//	mirror    _STATE, _SETSTATE any; in pages, without entries    copied apart   by partition
//
// A new field of a stream or a group belongs into NewDumper or Dumper.GroupHead, and into RestoreCounts or
// RestoreGroupCounts. All ways call these. A backup copies the records themselves, so it needs nothing.
//
// The code relies on these invariants:
//
//   - RESTORE checks the whole payload before it writes (CheckRestored). It refuses a stream that commands could not
//     have made, so the rest of the package may trust a restored stream like any other.
//   - DUMP keeps the borders of the chunks, so that a trim with "~" cuts a restored stream at the same entries.
//   - A payload grants no rights. RESTORE drops DEAD-LETTER, because nobody has checked that the user may write there.
//   - A payload has no local limits, because it may go to a cluster without a bucket.
//
// queue.go adds retry policies, scheduled entries and ordered groups, which Redis does not have. protocol/payload_options.go
// translates these for tools that write them as text.

// Dumper reads a stream into out.
type Dumper struct {
	Tx     *store.Tx
	H      *store.Head
	budget rdb.Budget
	Out    *rdb.Stream
	idmp   bool // whether out needs a format that has idempotent producers

	Room      entries.PageRoom // for items; see feed/state_page.go
	ForMirror bool             // whether out is a StatePage
	producer  map[string]int   // the index of each producer in out
}

// Stream returns the whole stream of h. It returns rdb.ErrTooLarge when the stream
// exceeds the budget.
func Stream(tx *store.Tx, h *store.Head) (*rdb.Stream, error) {
	d := NewDumper(tx, h, tx.DumpBudget(h.Name))
	if tx.Level >= level.Three && d.Out.Policy == nil && h.CountsLags() && h.Compaction.Field == "" && h.HasGaps() { // so that RESTORE notes them too
		d.Out.Policy = new(protocol.RuleSet).Append(nil)
	}
	if err := d.chunks(); err != nil {
		return nil, err
	}
	return d.rest()
}

func NewDumper(tx *store.Tx, h *store.Head, budget rdb.Budget) *Dumper {
	return &Dumper{Tx: tx, H: h, budget: budget, Room: entries.PageRoom{Items: math.MaxInt, Bytes: math.MaxInt}, Out: &rdb.Stream{
		Length: h.Length, Last: h.Last, MaxDeleted: h.MaxDeleted, Added: h.Added, Fence: h.Fence, Policy: h.Policy.Rules(),
		Compact: []byte(h.Compaction.Field), Tickets: h.Sched.Last, Counts: countsOf(tx, h),
	}}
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

// GroupDump is a group that is being dumped.
type GroupDump struct {
	rdb.Group
	From  *store.Group
	index map[uint64]int  // of each consumer, by its number
	turns []protocol.Turn // of the pending entries without an owner
}

// GroupHead dumps all of g but its consumers and the entries that it holds.
func (d *Dumper) GroupHead(g *store.Group) *GroupDump {
	out := &GroupDump{From: g, index: map[uint64]int{}, Group: rdb.Group{
		Name: g.Name, Delivered: g.Delivered, EntriesRead: g.EntriesRead, Counts: groupCountsOf(d.Tx, d.H, g),
	}}
	if g.Ordered() {
		out.Order = &rdb.Order{Field: g.OrderedBy()}
	}
	return out
}

func (g *GroupDump) Finish() rdb.Group {
	g.Policy = g.From.Retry.Dumped(g.turns, g.index)
	return g.Group
}

// group dumps g with its consumers and its pending entries.
func (d *Dumper) group(g *store.Group) error {
	out := d.GroupHead(g)
	if err := d.budget.Group(g.Name); err != nil {
		return err
	}
	if err := d.Consumers(out, keyspace.MaxReplyMemory); err != nil {
		return err
	}
	_, err := d.HeldIn(out, streamid.ID{}, streamid.Max)
	d.Out.Groups = append(d.Out.Groups, out.Finish())
	return err
}

// Consumers dumps all consumers of g. It returns rdb.ErrTooLarge if they take more than so many bytes.
func (d *Dumper) Consumers(g *GroupDump, bytes int) error {
	members, err := d.Tx.ListConsumers(d.H, g.From, &store.ReplySize{Left: bytes})
	if errors.Is(err, keyspace.ErrReplySize) {
		return rdb.ErrTooLarge
	}
	for i := 0; i < len(members) && err == nil; i++ {
		err = d.consumer(g, members[i])
	}
	return err
}

// consumer dumps c, unless g has it already.
func (d *Dumper) consumer(g *GroupDump, c *store.Consumer) error {
	if _, has := g.index[c.CID]; has {
		return nil
	}
	g.index[c.CID] = len(g.Consumers)
	g.Consumers = append(g.Consumers, rdb.Consumer{Name: c.Name, SeenMS: c.SeenMS, ActiveMS: c.ActiveMS})
	d.Room.Bytes -= len(c.Name)
	return d.budget.Consumer(c.Name)
}

// HeldIn dumps the pending and parked entries of g from one ID to another, and returns the ID up to which it had room.
func (d *Dumper) HeldIn(g *GroupDump, from, to streamid.ID) (upTo streamid.ID, err error) {
	// Each of the two kinds may fill the room, and the one that does so first ends the range.
	upTo, room := to, d.Room
	err = EachParked(d.Tx, d.H, g.From, from, to, func(id streamid.ID, _ []byte) (bool, error) {
		if !room.Take(0) {
			upTo = id
		}
		return !room.Full(), nil
	})
	if err != nil {
		return upTo, err
	}
	err = d.Tx.EachPending(d.H, g.From, from, upTo, func(id streamid.ID, p store.PendingEntry) (bool, error) {
		if !d.Room.Take(0) {
			upTo = id
		}
		more := !d.Room.Full()
		return more, d.pending(g, id, p)
	})
	if err != nil {
		return upTo, err
	}
	return upTo, d.parkedIn(g, from, upTo)
}

func (d *Dumper) pending(g *GroupDump, id streamid.ID, p store.PendingEntry) error {
	if d.ForMirror { // a copy installs each turn under the present rules, which the source may have yet to apply
		p.Turn = g.From.Retry.Renew(p)
	}
	if d.ForMirror && p.State == protocol.TurnKept { // without ACK-TIMEOUT, it would stay with a worker that is lost with the source
		p = store.PendingEntry{Deliveries: p.Deliveries, Turn: g.From.Retry.Released(p, protocol.LongAgoMS, 0)}
	}
	if owner := cmp.Or(p.CID, p.Owner); owner != 0 && d.ForMirror {
		if err := d.owner(g, owner); err != nil {
			return err
		}
	}
	e := rdb.Pending{ID: id, DeliveredMS: p.DeliveredMS(), Deliveries: p.Deliveries}
	if p.CID == 0 {
		e.Owner, e.Place = rdb.Nobody, p.Time
		g.turns = append(g.turns, p.Turn)
		d.idmp = true // because the format with released entries has producers too
	} else {
		i, ok := g.index[p.CID]
		if !ok {
			return fmt.Errorf("stream: pending entry %v belongs to consumer %d, which does not exist", id, p.CID)
		}
		e.Owner = i
	}
	g.Pending = append(g.Pending, e)
	if err := d.keyOfPending(g, id); err != nil {
		return err
	}
	return d.budget.Pending()
}

// owner dumps the consumer with a number, unless it was deleted.
func (d *Dumper) owner(g *GroupDump, cid uint64) error {
	c, err := d.Tx.ConsumerByCID(d.H, g.From, cid)
	if errors.Is(err, store.ErrNoConsumer) {
		return nil
	}
	if err != nil {
		return err
	}
	return d.consumer(g, c)
}

// IDMPHead dumps the settings and the counts of the idempotent producers.
func (d *Dumper) IDMPHead() *rdb.IDMP {
	m := &d.H.IDMP
	return &rdb.IDMP{Seconds: m.Seconds, MaxSize: m.MaxSize, Added: m.Added, Duplicates: m.Duplicates}
}

// producers dumps the idempotent producers. It leaves them out when the stream has neither
// producers nor settings other than those of a new stream, and no entry is released, so
// that an older Redis can read the payload.
func (d *Dumper) producers() error {
	sys, err := d.Tx.System()
	if err != nil {
		return err
	}
	m, set := d.H.IDMP, sys.Settings
	if m.IIDs+m.Added+m.Duplicates == 0 && m.Seconds == set.IdmpSeconds && m.MaxSize == set.IdmpMaxSize && !d.idmp {
		return nil
	}
	d.Out.IDMP = d.IDMPHead()
	_, err = d.TokensIn(streamid.ID{}, streamid.Max)
	// As in Redis, the producers have the order of their names.
	slices.SortFunc(d.Out.IDMP.Producers, func(a, b rdb.Producer) int { return bytes.Compare(a.Name, b.Name) })
	return err
}

// TokensIn dumps the idempotent IDs in a span of SectionTokens, and returns the ID up to which it had room.
func (d *Dumper) TokensIn(from, to streamid.ID) (upTo streamid.ID, err error) {
	upTo = to
	err = EachToken(d.Tx, d.H, from, to, func(number uint64, pid, iid store.IDMPKey) (bool, error) {
		t, err := readToken(d.Tx, d.H, pid, iid)
		if err != nil {
			return false, err
		}
		if !d.ForMirror {
			t.Number, t.RecordedMS = 0, 0
		}
		if !d.Room.Take(len(t.PID) + len(t.Text)) {
			upTo = streamid.ID{Seq: number}
		}
		return !d.Room.Full(), d.token(t)
	})
	return upTo, err
}

func (d *Dumper) token(t Token) error {
	out := d.Out.IDMP
	i, has := d.producer[string(t.PID)]
	if !has {
		if d.producer == nil {
			d.producer = make(map[string]int)
		}
		i = len(out.Producers)
		d.producer[string(t.PID)] = i
		out.Producers = append(out.Producers, rdb.Producer{Name: t.PID})
		if err := d.budget.Producer(t.PID); err != nil {
			return err
		}
	}
	out.Producers[i].IIDs = append(out.Producers[i].IIDs, t.IID)
	return d.budget.IID(t.PID, t.Text)
}

// Token is an idempotent ID with its producer.
type Token struct {
	PID []byte
	rdb.IID
}

// readToken reads an idempotent ID that exists.
func readToken(tx *store.Tx, h *store.Head, pid, iid store.IDMPKey) (Token, error) {
	v, ok, err := tx.KV.Get(h.IIDKey(pid, iid))
	if err != nil || !ok {
		return Token{}, keyspace.FirstError(err, fmt.Errorf("stream: idempotent ID %.80q of %q has an age and no record", iid, pid))
	}
	rec, err := entries.DecodeIID(h, v)
	if err != nil {
		return Token{}, err
	}
	t := Token{PID: []byte(pid), IID: rdb.IID{Text: []byte(iid), Entry: rec.ID, Number: rec.Seq, RecordedMS: rec.RecordedMS}}
	if len(rec.LongPID) > 0 {
		t.PID = bytes.Clone(rec.LongPID)
	}
	if len(iid) == entries.IDMPKeyMax {
		v, _, err = tx.KV.Get(h.IIDOrderKey(pid, rec.Seq))
		t.Text = bytes.Clone(v)
	}
	return t, err
}

// EachToken calls f on the idempotent IDs in a span of SectionTokens, until f returns false or an error.
func EachToken(tx *store.Tx, h *store.Head, from, to streamid.ID, f func(number uint64, pid, iid store.IDMPKey) (bool, error)) error {
	m := &h.IDMP
	lo, hi := max(from.Seq, m.OldestSeq), streamid.Lesser(to, streamid.ID{Seq: m.NextSeq - 1}).Seq
	if m.IIDs == 0 || from.MS > 0 || hi < lo {
		return nil
	}
	return tx.Scan(h.IIDAgeKey(lo), h.IIDAgeKey(hi+1), func(key, value []byte) (bool, error) {
		_, pid, iid, err := store.DecodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		return f(binary.BigEndian.Uint64(key[len(key)-8:]), pid, iid)
	})
}

// LastUpTo returns the last entry of h that is not behind an ID, or 0-0.
func LastUpTo(tx *store.Tx, h *store.Head, id streamid.ID) (last streamid.ID, err error) {
	err = tx.WalkEntries(h, streamid.ID{}, id, true, func(id streamid.ID, _ []byte) (bool, error) {
		last = id
		return false, nil
	})
	return last, err
}
