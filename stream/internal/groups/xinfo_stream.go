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

// XINFO describes streams, groups and consumers.
var xinfo = keyspace.Command{
	Command: command.Command{
		Name: "xinfo", Arity: -2,
		Categories: []string{"slow"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Describes streams, groups and consumers.",
		Complexity: "As each subcommand says.",
	},
	Subs: []*keyspace.Command{
		&xinfoConsumers,
		&xinfoGroups,
		&xinfoHelp,
		&xinfoStream,
	},
}

// XINFO HELP: lists the subcommands.
var xinfoHelp = keyspace.Command{
	Command: command.Command{
		Name: "xinfo|help", Arity: 2, Flags: command.Loading | command.Stale,
		Categories: []string{"stream", "slow"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Lists the subcommands, with a sentence on each.",
		Complexity: "O(1)",
	},
	Run: store.WithTx(func(*store.Tx, [][]byte) (resp.Value, error) {
		return keyspace.HelpText(
			"XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
			"CONSUMERS <key> <groupname>",
			"    Describe each consumer of a group.",
			"GROUPS <key> [POLICY]",
			"    Describe each group of a stream. POLICY describes when they deliver entries again.",
			"STREAM <key> [FULL [COUNT <count>] | POLICY | COUNTS]",
			"    Describe a stream; FULL adds entries, groups and consumers. POLICY describes which entries it deletes by itself. COUNTS reads no entry.",
			"HELP",
			"    List the subcommands.",
		), nil
	}),
}

// XINFO STREAM key [FULL [COUNT count] | POLICY | COUNTS]: answers a map about the stream, and with FULL also
// its entries, groups and consumers. POLICY answers another map, about the entries that the stream deletes by
// itself. It is Millrace's own, because some clients refuse fields that they do not know. COUNTS leaves out the first
// and the last entry, and so never needs the bucket of tiered storage.
var xinfoStream = keyspace.Command{
	Command: command.Command{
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
	},
	Run: store.WithTx(runXInfoStream),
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
