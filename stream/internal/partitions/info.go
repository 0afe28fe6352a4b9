package partitions

import (
	"encoding/binary"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The router merges XINFO and the status of a partitioned stream from the reads in this file.

// _XSUMMARY count bytes key [key …]: answers a map for each of the partitions, with the fields of XINFO STREAM but no entries. With
// a count of -1, "groups" is their number. Otherwise it is the list of FULL with that COUNT, and lists of more than so many bytes are refused.
var xsummary = keyspace.Command{
	Name: "_xsummary", Arity: -4, Flags: command.ReadOnly | command.Internal, Group: "stream",
	Keys:    command.Keys{First: 3, Last: -1, Step: 1, Access: "RO access"},
	Summary: "Describes partitions, without their entries.", Level: level.PartitionedStreams,
	Run: store.WithTx(runXSummary),
}

func runXSummary(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	count, okCount := command.ParseInt(argv[1])
	room, okRoom := command.ParseInt(argv[2])
	if !okCount || !okRoom || len(argv[3:]) > partition.Max {
		return command.ErrSyntax, nil
	}
	var out []resp.Value
	size := entries.ReplySize(tx)
	for _, key := range argv[3:] {
		h, err := tx.Head(key)
		if err != nil || !h.IsPartition() {
			return errNoPartition, err
		}
		fields, err := entries.InfoFields(tx, h, max(entries.RadixSample(tx)/uint64(h.Part.Count), 1))
		full := resp.Int(int64(h.GroupCount))
		if err == nil && count >= 0 {
			full, err = groups.FullInfo(tx, h, count)
		}
		if err = keyspace.FirstError(err, size.Add(&full)); err != nil {
			return entries.SizedReply(tx, resp.Value{}, err)
		}
		if room -= int64(keyspace.ReplyMemory(&full)); room < 0 {
			return *tx.Reworded(&errSummaryTooLarge, &errMergedTooLarge), nil
		}
		out = append(out, resp.Map(append(fields, resp.BulkString("groups"), full)...))
	}
	return resp.Array(out...), nil
}

var errSummaryTooLarge = resp.Err("ERR the reply of XINFO STREAM FULL is larger than the output limit of a client; ask for less with COUNT")

// errMergedTooLarge is the wording of errSummaryTooLarge below feature level 4.
var errMergedTooLarge = resp.Err("ERR the reply would take too much memory; ask for fewer entries with COUNT, if the command has it")

// _XSTATUS key [key …]: answers two numbers for each of the partitions: its length, and how many of its groups wait for its parent.
var xstatus = keyspace.Command{
	Name: "_xstatus", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "stream",
	Keys:    command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
	Summary: "Counts the entries and the waiting groups of partitions.", Level: level.PartitionedStreams,
	Run: store.WithTx(runXStatus),
}

func runXStatus(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if len(argv[1:]) > partition.Max {
		return command.ErrSyntax, nil
	}
	var out []resp.Value
	for _, key := range argv[1:] {
		h, err := tx.Head(key)
		if err != nil || !h.IsPartition() {
			return errNoPartition, err
		}
		groups, err := tx.ListGroups(h)
		if err = keyspace.FirstError(err, tx.Step(len(groups))); err != nil {
			return resp.Value{}, err
		}
		waiting := uint64(0)
		for _, g := range groups {
			if g.Waits() {
				waiting++
			}
		}
		out = append(out, protocol.CountValue(h.Length), protocol.CountValue(waiting))
	}
	return resp.Array(out...), nil
}

// _XGROUPS key: answers the maps of XINFO GROUPS, with three more fields at their ends. "undelivered" is the least ID that the
// group has yet to deliver, or null. "names" lists the consumers, because one consumer reads from many partitions.
// From level.OldNamesCostLittle on, it is one string with the [protocol.ConsumerHash] of each, which is empty if they are too many.
// "added" is the number of entries that the stream ever had.
var xgroups = keyspace.Command{
	Name: "_xgroups", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.PartitionedStreams,
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary:    "Describes the groups of a partition.",
	Complexity: "O(N) for N groups and consumers.",
	Run:        store.WithTx(runXGroups),
}

func runXGroups(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	reply, err := groups.RunXInfoGroups(tx, [][]byte{nil, nil, argv[1]})
	if err != nil || reply.IsErr() {
		return reply, err
	}
	list := consumerList{tx: tx, size: entries.ReplySize(tx)}
	for i := range reply.Elems {
		row := &reply.Elems[i]
		h, g, _, err := tx.StreamGroup(argv[1], row.Elems[1].Str)
		if err != nil {
			return resp.Value{}, err
		}
		names, err := list.names(h, g)
		if err != nil {
			return entries.SizedReply(tx, resp.Value{}, err)
		}
		undelivered, err := firstUndelivered(tx, h, g)
		if err != nil {
			return resp.Value{}, err
		}
		row.Elems = append(row.Elems,
			resp.BulkString("added"), resp.Int(int64(h.Added)),
			resp.BulkString("undelivered"), undelivered,
			resp.BulkString("names"), names)
	}
	return reply, nil
}

// maxHashedNames bounds the consumers that _XGROUPS lists for all partitions of a stream together, and again for its origin, because
// autoscalers ask every few seconds. Beyond the bound, XINFO GROUPS may count too few consumers.
const maxHashedNames = 1 << 20

// consumerList lists the consumers of the groups in one reply of _XGROUPS.
type consumerList struct {
	tx     *store.Tx
	size   *store.ReplySize
	hashed uint64 // consumers so far
}

// names returns the field "names" of g.
func (l *consumerList) names(h *store.Head, g *store.Group) (resp.Value, error) {
	if l.tx.Level >= level.OldNamesCostLittle && h.IsPartition() {
		hashes, err := l.hashes(h, g)
		return resp.Bulk(hashes), err
	}
	members, err := l.tx.ListConsumers(h, g, l.size)
	names := make([]resp.Value, len(members))
	for i, c := range members {
		names[i] = resp.Bulk(c.Name)
	}
	return resp.Array(names...), err
}

// hashes returns eight bytes for each consumer of g, or none if that would exceed the share of h in maxHashedNames.
func (l *consumerList) hashes(h *store.Head, g *store.Group) ([]byte, error) {
	layout, err := l.tx.LoadLayout(h)
	if err != nil {
		return nil, err
	}
	share := uint64(maxHashedNames)
	if !h.IsOrigin() {
		share /= uint64(layout.Len())
	}
	if g.Consumers == 0 || l.hashed+g.Consumers > share {
		return nil, nil
	}
	l.hashed += g.Consumers
	n := int(g.Consumers)
	if err := keyspace.FirstError(l.size.Take(8*n), l.tx.Step(n)); err != nil {
		return nil, err
	}
	hashes, prefix := make([]byte, 0, 8*n), store.AppendConsumerNameKey(nil, h.Prefix, g.GID, nil)
	err = l.tx.Scan(prefix, keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		hashes = binary.BigEndian.AppendUint64(hashes, protocol.ConsumerHash(key[len(prefix):]))
		return len(hashes) < 8*n, nil
	})
	return hashes, err
}

// firstUndelivered returns the least ID of h that g has yet to deliver, or null. Inside an absent cold block it is a lower bound.
func firstUndelivered(tx *store.Tx, h *store.Head, g *store.Group) (first resp.Value, err error) {
	if g.HasParkedUpTo(g.Delivered) {
		return entries.IDReply(g.Order.First), nil
	}
	from, end := g.Delivered.Succ()
	if first = resp.Null(); end != nil {
		return first, nil
	}
	id, ok, err := groups.FirstEntryBetween(tx, h, from, streamid.Max)
	if ok {
		first = entries.IDReply(id)
	}
	return first, err
}
