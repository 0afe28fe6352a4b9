package streams

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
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
// There are four ways through the family:
//
//	way       start             size                              cold entries   partitioned stream
//	DUMP      Tx.dumpStream     up to 64 MiB of memory            refused        refused
//	RESTORE   Tx.restoreStream  the same, and 100,000 records
//	export    Tx.exportStream   any; one chunk at a time          read           merged, or by partition
//	load      Tx.Load           any; one chunk at a time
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
	return &dumper{tx: tx, h: h, budget: budget, out: &rdb.Stream{
		Length: h.Length, Last: rdb.ID(h.Last), MaxDeleted: rdb.ID(h.MaxDeleted), Added: h.Added, Fence: h.Fence, Policy: h.policy.rules(),
		Compact: []byte(h.compaction.field), Counts: tx.countsOf(h),
	}}
}

// rest dumps all but the entries.
func (d *dumper) rest() (*rdb.Stream, error) {
	if err := d.scheduled(); err != nil {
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

// group dumps g with its consumers and its pending entries.
func (d *dumper) group(g *group) error {
	out := rdb.Group{Name: g.name, Delivered: rdb.ID(g.delivered), EntriesRead: g.entriesRead, Counts: d.tx.groupCountsOf(d.h, g)}
	if err := d.budget.Group(g.name); err != nil {
		return err
	}
	members, err := d.tx.listConsumers(d.h, g, &replySize{left: keyspace.MaxReplyMemory})
	if errors.Is(err, keyspace.ErrReplySize) {
		return rdb.ErrTooLarge
	}
	if err != nil {
		return err
	}
	index := make(map[uint64]int, len(members))
	for i, c := range members {
		if err := d.budget.Consumer(c.name); err != nil {
			return err
		}
		index[c.cid] = i
		out.Consumers = append(out.Consumers, rdb.Consumer{Name: c.name, SeenMS: c.seenMS, ActiveMS: c.activeMS})
	}
	var turns []turn
	err = d.tx.eachPending(d.h, g, ID{}, MaxID, func(id ID, p pendingEntry) (bool, error) {
		e := rdb.Pending{ID: rdb.ID(id), DeliveredMS: p.deliveredMS(), Deliveries: p.deliveries}
		if p.cid == 0 {
			e.Owner, e.Place = rdb.Nobody, p.time
			turns = append(turns, p.turn)
			d.idmp = true // because the format with released entries has producers too
		} else {
			i, ok := index[p.cid]
			if !ok {
				return false, fmt.Errorf("stream: pending entry %v belongs to consumer %d, which does not exist", id, p.cid)
			}
			e.Owner = i
		}
		out.Pending = append(out.Pending, e)
		return true, d.budget.Pending()
	})
	out.Policy = g.retry.dumped(turns, index)
	if err == nil {
		out.Order, err = d.order(g, out.Pending)
	}
	d.out.Groups = append(d.out.Groups, out)
	return err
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
	out := &rdb.IDMP{Seconds: m.Seconds, MaxSize: m.MaxSize, Added: m.Added, Duplicates: m.Duplicates}
	d.out.IDMP = out
	if m.IIDs == 0 {
		return nil
	}
	prefix := append(append([]byte(nil), d.h.Prefix...), kindIIDOrder)
	var last idmpKey // of the last producer
	err = d.tx.Scan(prefix, keyspace.After(prefix), func(key, iid []byte) (bool, error) {
		rest := key[len(prefix):]
		pid := idmpKey(rest[2 : 2+int(binary.BigEndian.Uint16(rest))])
		v, ok, err := d.tx.KV.Get(d.h.iidKey(pid, keyOfText(iid)))
		if err != nil || !ok {
			return false, keyspace.FirstError(err, fmt.Errorf("stream: idempotent ID %.80q of %q has an order and no record", iid, pid))
		}
		rec, err := decodeIID(d.h, v)
		if err != nil {
			return false, err
		}
		if pid != last {
			name := rec.longPID
			if len(name) == 0 {
				name = []byte(pid)
			}
			last, out.Producers = pid, append(out.Producers, rdb.Producer{Name: name})
			if err := d.budget.Producer(name); err != nil {
				return false, err
			}
		}
		p := &out.Producers[len(out.Producers)-1]
		p.IIDs = append(p.IIDs, rdb.IID{Text: bytes.Clone(iid), Entry: rdb.ID(rec.id)})
		return true, d.budget.IID(p.Name, iid)
	})
	// As in Redis, the producers have the order of their names. Here that is the order of keys
	// only among names of one length.
	slices.SortFunc(out.Producers, func(a, b rdb.Producer) int { return bytes.Compare(a.Name, b.Name) })
	return err
}
