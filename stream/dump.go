package streams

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
	"millrace/stream/rdb"
)

// DUMP, RESTORE and exports move a stream between servers in Redis's RDB format. That format knows nothing of blocks, runs
// or indexes, and a payload may come from Redis, from another release, or from a client that has made it up. So records are
// never copied. This family translates between them and an rdb.Stream, which has only the logical contents of a stream.
// Package rdb encodes and decodes that.
//
// A dumper reads a stream through the same iterators as commands do. A restore builds it again with the same functions as
// commands do, such as Tx.storeEntry, Tx.createGroup and Tx.addPending. So this family needs no code for blocks, runs or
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
//	DUMP      Tx.dumpStream     up to 64 MiB of memory            refused        refused
//	RESTORE   Tx.restoreStream  the same, and 100,000 records
//	export    Tx.exportStream   any; one chunk at a time          read           merged, or by partition
//	load      Tx.Load           any; one chunk at a time
//	import    _XLOAD, _XADOPT   any; in pieces                                   by partition
//	mirror    _STATE, _SETSTATE any; in pages, without entries    copied apart   by partition
//
// A new field of a stream or a group belongs into newDumper or dumper.groupHead, and into Tx.restoreCounts or
// Tx.restoreGroupCounts. All ways call these. A backup copies the records themselves, so it needs nothing.
//
// The code relies on these invariants:
//
//   - RESTORE checks the whole payload before it writes (checkRestoredStream). It refuses a stream that commands could not
//     have made, so the rest of the package may trust a restored stream like any other.
//   - DUMP keeps the borders of the chunks, so that a trim with "~" cuts a restored stream at the same entries.
//   - A payload grants no rights. RESTORE drops DEAD-LETTER, because nobody has checked that the user may write there.
//   - A payload has no local limits, because it may go to a cluster without a bucket.
//
// dump_queue.go adds retry policies, scheduled entries and ordered groups, which Redis does not have. dump_options.go
// translates these for tools that write them as text.

// dumper reads a stream into out.
type dumper struct {
	tx     *Tx
	h      *Head
	budget rdb.Budget
	out    *rdb.Stream
	idmp   bool // whether out needs a format that has idempotent producers

	room      pageRoom       // for items; see dump_page.go
	forMirror bool           // whether out is a StatePage
	producer  map[string]int // the index of each producer in out
}

// pageRoom is the room that a page has left.
type pageRoom struct{ items, bytes int }

func (r pageRoom) full() bool { return r.items <= 0 || r.bytes <= 0 }

// take counts an item of so many bytes, and reports whether there is room for another.
func (r *pageRoom) take(bytes int) bool {
	r.items--
	r.bytes -= bytes
	return !r.full()
}

// dumpStream returns the whole stream of h. It returns rdb.ErrTooLarge when the stream
// exceeds the budget.
func (tx *Tx) dumpStream(h *Head) (*rdb.Stream, error) {
	d := tx.newDumper(h, tx.DumpBudget(h.Name))
	if tx.Level >= level.Three && d.out.Policy == nil && h.countsLags() && h.compaction.field == "" && h.hasGaps() { // so that RESTORE notes them too
		d.out.Policy = new(ruleSet).append(nil)
	}
	if err := d.chunks(); err != nil {
		return nil, err
	}
	return d.rest()
}

func (tx *Tx) newDumper(h *Head, budget rdb.Budget) *dumper {
	return &dumper{tx: tx, h: h, budget: budget, room: pageRoom{math.MaxInt, math.MaxInt}, out: &rdb.Stream{
		Length: h.Length, Last: rdb.ID(h.Last), MaxDeleted: rdb.ID(h.MaxDeleted), Added: h.Added, Fence: h.Fence, Policy: h.policy.rules(),
		Compact: []byte(h.compaction.field), Tickets: h.sched.last, Counts: tx.countsOf(h),
	}}
}

// rest dumps all but the entries.
func (d *dumper) rest() (*rdb.Stream, error) {
	if _, err := d.scheduledIn(ID{}, MaxID); err != nil {
		return nil, err
	}
	groups, err := d.tx.listGroups(d.h)
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		if err := d.group(g); err != nil {
			return nil, err
		}
	}
	return d.out, d.producers()
}

// chunks dumps the entries, chunk by chunk.
func (d *dumper) chunks() error {
	firsts, err := d.firsts()
	if err != nil || len(firsts) == 0 {
		return err
	}
	var n *rdb.Chunk
	return d.tx.eachEntry(d.h, ID{}, MaxID, false, func(id ID, raw []byte) (bool, error) {
		if len(firsts) > 0 && !id.Less(firsts[0]) {
			d.out.Chunks = append(d.out.Chunks, rdb.Chunk{ID: rdb.ID(firsts[0])})
			n, firsts = &d.out.Chunks[len(d.out.Chunks)-1], firsts[1:]
		}
		words, err := entryWords(bytes.Clone(raw))
		if err != nil {
			return false, fmt.Errorf("entry %v: %w", id, err)
		}
		if n == nil {
			return false, fmt.Errorf("stream: entry %v is before the first chunk", id)
		}
		n.Entries = append(n.Entries, rdb.Entry{ID: rdb.ID(id), Words: words})
		if atMS := endOf(raw); atMS != 0 {
			d.out.Ends = append(d.out.Ends, rdb.End{ID: rdb.ID(id), AtMS: atMS})
		}
		return true, d.budget.Entry(len(words), len(raw))
	})
}

// firsts returns the first IDs of all chunks, in order.
func (d *dumper) firsts() ([]ID, error) {
	h := d.h
	if h.Chunks == 0 {
		return nil, nil
	}
	var ids []ID
	if h.Chunks > 1 {
		front, err := d.tx.chunkOf(h, h.First)
		if err != nil {
			return nil, err
		}
		lo, hi := d.tx.bounds(h, kindChunk, front.First, h.Tail.First)
		err = d.tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			ids = append(ids, idOfKey(key))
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

// groupDump is a group that is being dumped.
type groupDump struct {
	rdb.Group
	from  *group
	index map[uint64]int // of each consumer, by its number
	turns []turn         // of the pending entries without an owner
}

// groupHead dumps all of g but its consumers and the entries that it holds.
func (d *dumper) groupHead(g *group) *groupDump {
	out := &groupDump{from: g, index: map[uint64]int{}, Group: rdb.Group{
		Name: g.name, Delivered: rdb.ID(g.delivered), EntriesRead: g.entriesRead, Counts: d.tx.groupCountsOf(d.h, g),
	}}
	if g.ordered() {
		out.Order = &rdb.Order{Field: g.orderedBy()}
	}
	return out
}

func (g *groupDump) finish() rdb.Group {
	g.Policy = g.from.retry.dumped(g.turns, g.index)
	return g.Group
}

// group dumps g with its consumers and its pending entries.
func (d *dumper) group(g *group) error {
	out := d.groupHead(g)
	if err := d.budget.Group(g.name); err != nil {
		return err
	}
	if err := d.consumers(out, keyspace.MaxReplyMemory); err != nil {
		return err
	}
	_, err := d.heldIn(out, ID{}, MaxID)
	d.out.Groups = append(d.out.Groups, out.finish())
	return err
}

// consumers dumps all consumers of g. It returns rdb.ErrTooLarge if they take more than so many bytes.
func (d *dumper) consumers(g *groupDump, bytes int) error {
	members, err := d.tx.listConsumers(d.h, g.from, &replySize{left: bytes})
	if errors.Is(err, keyspace.ErrReplySize) {
		return rdb.ErrTooLarge
	}
	for i := 0; i < len(members) && err == nil; i++ {
		err = d.consumer(g, members[i])
	}
	return err
}

// consumer dumps c, unless g has it already.
func (d *dumper) consumer(g *groupDump, c *consumer) error {
	if _, has := g.index[c.cid]; has {
		return nil
	}
	g.index[c.cid] = len(g.Consumers)
	g.Consumers = append(g.Consumers, rdb.Consumer{Name: c.name, SeenMS: c.seenMS, ActiveMS: c.activeMS})
	d.room.bytes -= len(c.name)
	return d.budget.Consumer(c.name)
}

// heldIn dumps the pending and parked entries of g from one ID to another, and returns the ID up to which it had room.
func (d *dumper) heldIn(g *groupDump, from, to ID) (upTo ID, err error) {
	// Each of the two kinds may fill the room, and the one that does so first ends the range.
	upTo, room := to, d.room
	err = d.tx.eachParked(d.h, g.from, from, to, func(id ID, _ []byte) (bool, error) {
		if !room.take(0) {
			upTo = id
		}
		return !room.full(), nil
	})
	if err != nil {
		return upTo, err
	}
	err = d.tx.eachPending(d.h, g.from, from, upTo, func(id ID, p pendingEntry) (bool, error) {
		if !d.room.take(0) {
			upTo = id
		}
		more := !d.room.full()
		return more, d.pending(g, id, p)
	})
	if err != nil {
		return upTo, err
	}
	return upTo, d.parkedIn(g, from, upTo)
}

func (d *dumper) pending(g *groupDump, id ID, p pendingEntry) error {
	if d.forMirror { // a copy installs each turn under the present rules, which the source may have yet to apply
		p.turn = g.from.retry.renew(p)
	}
	if d.forMirror && p.state == turnKept { // without ACK-TIMEOUT, it would stay with a worker that is lost with the source
		p = pendingEntry{deliveries: p.deliveries, turn: g.from.retry.released(p, longAgoMS, 0)}
	}
	if owner := cmp.Or(p.cid, p.owner); owner != 0 && d.forMirror {
		if err := d.owner(g, owner); err != nil {
			return err
		}
	}
	e := rdb.Pending{ID: rdb.ID(id), DeliveredMS: p.deliveredMS(), Deliveries: p.deliveries}
	if p.cid == 0 {
		e.Owner, e.Place = rdb.Nobody, p.time
		g.turns = append(g.turns, p.turn)
		d.idmp = true // because the format with released entries has producers too
	} else {
		i, ok := g.index[p.cid]
		if !ok {
			return fmt.Errorf("stream: pending entry %v belongs to consumer %d, which does not exist", id, p.cid)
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
func (d *dumper) owner(g *groupDump, cid uint64) error {
	c, err := d.tx.consumerByCID(d.h, g.from, cid)
	if errors.Is(err, errNoConsumer) {
		return nil
	}
	if err != nil {
		return err
	}
	return d.consumer(g, c)
}

// idmpHead dumps the settings and the counts of the idempotent producers.
func (d *dumper) idmpHead() *rdb.IDMP {
	m := &d.h.IDMP
	return &rdb.IDMP{Seconds: m.Seconds, MaxSize: m.MaxSize, Added: m.Added, Duplicates: m.Duplicates}
}

// producers dumps the idempotent producers. It leaves them out when the stream has neither
// producers nor settings other than those of a new stream, and no entry is released, so
// that an older Redis can read the payload.
func (d *dumper) producers() error {
	sys, err := d.tx.System()
	if err != nil {
		return err
	}
	m, set := d.h.IDMP, sys.Settings
	if m.IIDs+m.Added+m.Duplicates == 0 && m.Seconds == set.IdmpSeconds && m.MaxSize == set.IdmpMaxSize && !d.idmp {
		return nil
	}
	d.out.IDMP = d.idmpHead()
	_, err = d.tokensIn(ID{}, MaxID)
	// As in Redis, the producers have the order of their names.
	slices.SortFunc(d.out.IDMP.Producers, func(a, b rdb.Producer) int { return bytes.Compare(a.Name, b.Name) })
	return err
}

// tokensIn dumps the idempotent IDs in a span of SectionTokens, and returns the ID up to which it had room.
func (d *dumper) tokensIn(from, to ID) (upTo ID, err error) {
	upTo = to
	err = d.tx.eachToken(d.h, from, to, func(number uint64, pid, iid idmpKey) (bool, error) {
		t, err := d.tx.readToken(d.h, pid, iid)
		if err != nil {
			return false, err
		}
		if !d.forMirror {
			t.Number, t.RecordedMS = 0, 0
		}
		if !d.room.take(len(t.pid) + len(t.Text)) {
			upTo = ID{Seq: number}
		}
		return !d.room.full(), d.token(t)
	})
	return upTo, err
}

func (d *dumper) token(t token) error {
	out := d.out.IDMP
	i, has := d.producer[string(t.pid)]
	if !has {
		if d.producer == nil {
			d.producer = make(map[string]int)
		}
		i = len(out.Producers)
		d.producer[string(t.pid)] = i
		out.Producers = append(out.Producers, rdb.Producer{Name: t.pid})
		if err := d.budget.Producer(t.pid); err != nil {
			return err
		}
	}
	out.Producers[i].IIDs = append(out.Producers[i].IIDs, t.IID)
	return d.budget.IID(t.pid, t.Text)
}

// token is an idempotent ID with its producer.
type token struct {
	pid []byte
	rdb.IID
}

// readToken reads an idempotent ID that exists.
func (tx *Tx) readToken(h *Head, pid, iid idmpKey) (token, error) {
	v, ok, err := tx.KV.Get(h.iidKey(pid, iid))
	if err != nil || !ok {
		return token{}, keyspace.FirstError(err, fmt.Errorf("stream: idempotent ID %.80q of %q has an age and no record", iid, pid))
	}
	rec, err := decodeIID(h, v)
	if err != nil {
		return token{}, err
	}
	t := token{pid: []byte(pid), IID: rdb.IID{Text: []byte(iid), Entry: rdb.ID(rec.id), Number: rec.seq, RecordedMS: rec.recordedMS}}
	if len(rec.longPID) > 0 {
		t.pid = bytes.Clone(rec.longPID)
	}
	if len(iid) == idmpKeyMax {
		v, _, err = tx.KV.Get(h.iidOrderKey(pid, rec.seq))
		t.Text = bytes.Clone(v)
	}
	return t, err
}

// eachToken calls f on the idempotent IDs in a span of SectionTokens, until f returns false or an error.
func (tx *Tx) eachToken(h *Head, from, to ID, f func(number uint64, pid, iid idmpKey) (bool, error)) error {
	m := &h.IDMP
	lo, hi := max(from.Seq, m.OldestSeq), minID(to, ID{Seq: m.NextSeq - 1}).Seq
	if m.IIDs == 0 || from.MS > 0 || hi < lo {
		return nil
	}
	return tx.Scan(h.iidAgeKey(lo), h.iidAgeKey(hi+1), func(key, value []byte) (bool, error) {
		_, pid, iid, err := decodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		return f(binary.BigEndian.Uint64(key[len(key)-8:]), pid, iid)
	})
}
