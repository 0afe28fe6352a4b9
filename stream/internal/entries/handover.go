package entries

import (
	"maps"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// After a SCALE or a CONVERT, a delayed entry may wait in a partition that no longer has its key. Promote then begins two kinds of
// intents: a handover takes due entries to the partitions of their keys, and a question to the ancestors of a partition keeps the
// entries of each key in order. partitions/handover.go and partitions/handover_order.go explain both, and have the commands that answer.

// The bounds of one handover. It has at least one entry.
const (
	MaxHandedEntries = 256
	maxHandedBytes   = 256 << 10
)

// handover collects the due entries of a partition whose keys are in others.
type handover struct {
	to             map[int]*handedEntries // by partition
	entries, bytes int
	last           streamid.ID // the greatest ticket
}

// handedEntries are the entries for one partition, in the order of their tickets.
type handedEntries struct {
	tickets []byte // short IDs
	records []byte // for each, the time of its ticket as a uvarint, and its record with its length
}

// MovedTo returns the partition that has the key of a scheduled entry of h. moved is false if that is h itself.
func MovedTo(tx *store.Tx, h *store.Head, record []byte) (p int, moved bool, err error) {
	if !h.IsPartition() || len(h.Part.Family.Cuts) == 0 || tx.Level < level.Handovers {
		return 0, false, nil
	}
	s, err := protocol.DecodeScheduled(record)
	if err != nil {
		return 0, false, err
	}
	words, err := protocol.EntryWords(s.Entry)
	p = partition.OfKey(partition.Key(words, h.Part.Field), h.Part.Count)
	return p, p != h.Part.Index, err
}

// add adds an entry for partition p, and reports whether there was room for it.
func (o *handover) add(p int, ticket streamid.ID, record []byte) bool {
	if o.entries == MaxHandedEntries || o.entries > 0 && o.bytes+len(record) > maxHandedBytes {
		return false
	}
	if o.to == nil {
		o.to = make(map[int]*handedEntries)
	}
	if o.to[p] == nil {
		o.to[p] = &handedEntries{}
	}
	e := o.to[p]
	e.tickets, e.records = ticket.AppendShort(e.tickets), wire.AppendBytes(keyspace.AppendUvarints(e.records, ticket.MS), record)
	o.entries, o.bytes, o.last = o.entries+1, o.bytes+len(record), ticket
	return true
}

// beginHandover begins the intent of o, unless o is empty. The shard does not refuse it, because a partition has one at most.
func beginHandover(tx *store.Tx, h *store.Head, o *handover) error {
	if o.entries == 0 {
		return nil
	}
	l, err := tx.LoadLayout(h)
	if err != nil {
		return err
	}
	number := strconv.AppendUint(nil, l.Number, 10)
	in := intent.Intent{Then: [][]byte{[]byte("_XHANDED"), h.Name, number}, Unattended: true}
	for _, p := range slices.Sorted(maps.Keys(o.to)) {
		name := l.NameOf(p)
		in.Parts = append(in.Parts, intent.Part{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XTAKE"), name, number, o.to[p].records}}})
		in.Then = append(in.Then, o.to[p].tickets)
	}
	h.Part.Family.Handed = o.last
	tx.Dirty(h)
	_, err = txn.Begin(&tx.Tx, h.Name, in)
	return err
}

// maxClearWaitMS is how long a due entry waits for ancestors that make no progress. Then it is promoted out of order.
const maxClearWaitMS = 10_000

// AncestorsOf returns the names of the partitions that had the keys of partition p before it.
func AncestorsOf(l *partition.Layout, p int) (names [][]byte) {
	if l.HasOrigin() {
		names = append(names, l.OriginName())
	}
	for _, size := range l.Earlier {
		if size <= p {
			names = append(names, l.NameOf(p%size))
		}
	}
	return slices.CompactFunc(names, slices.Equal)
}

// awaitAncestors returns the time until which the due entry with a ticket waits for the ancestors of h, or zero if it need not wait.
// h may be any stream.
func awaitAncestors(tx *store.Tx, h *store.Head, ticket streamid.ID) (untilMS int64, err error) {
	if !h.IsPartition() || h.IsOrigin() || tx.Level < level.Handovers || ticket.MS < h.Part.Family.Cleared.UpTo.MS {
		return 0, nil
	}
	c := &h.Part.Family.Cleared
	if err := AskAncestors(tx, h); err != nil || !c.Asking {
		return 0, err
	}
	if c.SinceMS == 0 {
		c.SinceMS = uint64(tx.NowMS)
		tx.Dirty(h)
	}
	if untilMS = int64(max(ticket.MS, c.SinceMS)) + maxClearWaitMS; untilMS <= tx.NowMS {
		return 0, nil
	}
	return untilMS, nil
}

// AskAncestors asks the ancestors of the partition h for their earliest delayed entry, unless a question is under way or h has no
// ancestors. The shard does not refuse the intent, because a partition has one at most.
func AskAncestors(tx *store.Tx, h *store.Head) error {
	c := &h.Part.Family.Cleared
	if c.Asking {
		return nil
	}
	l, err := tx.LoadLayout(h)
	if err != nil {
		return err
	}
	number := strconv.AppendUint(nil, l.Number, 10)
	in := intent.Intent{Then: [][]byte{[]byte("_XCLEARED"), h.Name, number}, Unattended: true}
	for _, name := range AncestorsOf(l, h.Part.Index) {
		in.Parts = append(in.Parts, intent.Part{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XEARLIEST"), name, number, c.UpTo.AppendShort(nil)}}})
	}
	tx.Dirty(h)
	if c.Asking = len(in.Parts) > 0; !c.Asking {
		c.UpTo = streamid.Max
		return nil
	}
	_, err = txn.Begin(&tx.Tx, h.Name, in)
	return err
}

// handsOver reports whether the scheduled entry with a ticket may have been added to another partition already. h may be any stream.
func handsOver(h *store.Head, ticket streamid.ID) bool {
	return h.IsPartition() && !h.Part.Family.Handed.IsZero() && !h.Part.Family.Handed.Less(ticket)
}
