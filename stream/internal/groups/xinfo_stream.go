package groups

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XINFO STREAM key [FULL [COUNT count] | POLICY | COUNTS]: answers a map about the stream, and with FULL also
// its entries, groups and consumers. POLICY answers another map, about the entries that the stream deletes by
// itself. It is Millrace's own, because some clients refuse fields that they do not know. COUNTS leaves out the first
// and the last entry, and so never needs the bucket of tiered storage.
var xinfoStream = keyspace.Command{
	Name: "xinfo|stream", Arity: -3, Flags: command.ReadOnly,
	Usage: "key variant:[FULL full:([COUNT count:int]) | POLICY | COUNTS]",
	History: []string{
		"6.0.0 `FULL` is new.",
		"7.0.0 Five fields are new: of a stream, `entries-added`, `max-deleted-entry-id`, `recorded-first-entry-id`; of a group, `entries-read` and `lag`.",
		"7.2.0 `active-time` is new, and `seen-time` is that of the last attempt to read.",
		"8.6.0 Six fields on idempotent producers are new: `idmp-maxsize` and `idmp-duration`, `iids-duplicates` and `iids-added`, `pids-tracked` and `iids-tracked`.",
	},
	Keys:       command.Keys{First: 2, Last: 2, Step: 1, Access: "RO access"},
	Categories: []string{"read", "stream", "slow"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Describes a stream, and on request each of its entries, groups and consumers, or its policy.",
	Complexity: "O(C) for C chunks, of which at most 10,000 are read; with FULL, O(C+N) for N entries, groups and consumers in the answer.",
	Run:        store.WithTx(runXInfoStream),
}

func runXInfoStream(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.Stream(argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	if len(argv) == 4 && command.IsWord(argv[3], "POLICY") {
		p, err := retention.ShownPolicy(tx, h)
		return entries.WithKeyless(retention.PolicyFields(tx, h, p), h.Keyless()), err
	}
	a, refusal := protocol.ParseStreamInfo(argv)
	if refusal != nil {
		return *refusal, nil
	}
	out, err := entries.InfoFields(tx, h, entries.RadixSample(tx))
	if err != nil {
		return resp.Value{}, err
	}
	if a.Full {
		list, err := entries.ReadEntries(tx, h, streamid.ID{}, streamid.Max, a.Count, false)
		if err != nil || list.IsErr() {
			return list, err
		}
		groups, err := FullInfo(tx, h, a.Count)
		if err != nil {
			return entries.SizedReply(tx, groups, err)
		}
		out = append(out, resp.BulkString("entries"), list, resp.BulkString("groups"), groups)
		return resp.Map(out...), nil
	}
	if out = append(out, resp.BulkString("groups"), resp.Int(int64(h.GroupCount))); a.Counts {
		return resp.Map(out...), nil
	}
	first, err := entryOrNull(tx, h, h.First)
	if err != nil {
		return resp.Value{}, err
	}
	last, err := entryOrNull(tx, h, h.LastEntry)
	if err != nil {
		return resp.Value{}, err
	}
	out = append(out,
		resp.BulkString("first-entry"), first,
		resp.BulkString("last-entry"), last)
	return resp.Map(out...), nil
}

// entryOrNull returns the entry id of h as a reply, or null when there is none.
func entryOrNull(tx *store.Tx, h *store.Head, id streamid.ID) (resp.Value, error) {
	raw, ok, err := tx.GetEntry(h, id)
	if err != nil || !ok {
		return resp.Null(), err
	}
	b, err := entries.AppendEntryReply(nil, id, raw)
	return resp.Encoded(2, b), err
}

// FullInfo returns the groups of h as XINFO STREAM FULL answers them, with up to count
// pending entries of each group and of each consumer. A zero count means all of them.
func FullInfo(tx *store.Tx, h *store.Head, count int64) (resp.Value, error) {
	size := entries.ReplySize(tx)
	groups, err := groupsIn(tx, h, size)
	if err != nil {
		return resp.Value{}, err
	}
	rows, lags := make([]resp.Value, len(groups)), newLagCounter(tx, h)
	for i, g := range groups {
		if rows[i], err = fullGroup(tx, h, g, count, size, lags); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Array(rows...), nil
}

// fullGroup returns one group for FullInfo.
func fullGroup(tx *store.Tx, h *store.Head, g *store.Group, count int64, size *store.ReplySize, lags *LagCounter) (resp.Value, error) {
	pending, err := upTo(count, size, func(visit func(streamid.ID, store.PendingEntry) (bool, error)) error {
		return tx.EachPending(h, g, streamid.ID{}, streamid.Max, visit)
	}, func(id streamid.ID, p store.PendingEntry) (resp.Value, error) {
		name, err := ownerName(tx, h, g, p)
		return resp.Array(entries.IDReply(id), resp.Bulk(name), resp.Int(p.DeliveredMS()), resp.Int(int64(p.Deliveries))), err
	})
	if err != nil {
		return resp.Value{}, err
	}
	members, err := tx.ListConsumers(h, g, size)
	if err != nil {
		return resp.Value{}, err
	}
	consumers := make([]resp.Value, len(members))
	released := g.Pending // less the entries that have an owner
	for i, c := range members {
		released -= c.Pending
		owned, err := upTo(count, size, func(visit func(streamid.ID, store.PendingEntry) (bool, error)) error {
			return tx.EachOwned(h, g, c, streamid.ID{}, streamid.Max, visit)
		}, func(id streamid.ID, p store.PendingEntry) (resp.Value, error) {
			return resp.Array(entries.IDReply(id), resp.Int(p.DeliveredMS()), resp.Int(int64(p.Deliveries))), nil
		})
		if err != nil {
			return resp.Value{}, err
		}
		consumers[i] = resp.Map(
			resp.BulkString("name"), resp.Bulk(c.Name),
			resp.BulkString("seen-time"), resp.Int(c.SeenMS),
			resp.BulkString("active-time"), resp.Int(c.ActiveMS),
			resp.BulkString("pel-count"), resp.Int(int64(c.Pending)),
			resp.BulkString("pending"), owned,
		)
	}
	read, lag, err := lags.Progress(g)
	return resp.Map(
		resp.BulkString("name"), resp.Bulk(g.Name),
		resp.BulkString("last-delivered-id"), entries.IDReply(g.Delivered),
		resp.BulkString("entries-read"), read,
		resp.BulkString("lag"), lag,
		resp.BulkString("pel-count"), resp.Int(int64(g.Pending)),
		resp.BulkString("nacked-count"), resp.Int(int64(released)),
		resp.BulkString("pending"), pending,
		resp.BulkString("consumers"), resp.Array(consumers...),
	), err
}

// upTo returns an array with the results of show for the first count pending entries that
// walk visits. A zero count means all of them, unless size ends the reply.
func upTo(
	count int64, size *store.ReplySize,
	walk func(visit func(streamid.ID, store.PendingEntry) (bool, error)) error,
	show func(streamid.ID, store.PendingEntry) (resp.Value, error),
) (resp.Value, error) {
	var rows []resp.Value
	err := walk(func(id streamid.ID, p store.PendingEntry) (bool, error) {
		row, err := show(id, p)
		rows = append(rows, row)
		return int64(len(rows)) != count, keyspace.FirstError(err, size.Add(&row))
	})
	return resp.Array(rows...), err
}
