package groups

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
)

// XINFO describes streams, groups and consumers.
var xinfo = keyspace.Command{
	Name: "xinfo", Arity: -2,
	Categories: []string{"slow"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Describes streams, groups and consumers.",
	Complexity: "As each subcommand says.",
	Subs: []*keyspace.Command{
		&xinfoConsumers,
		&xinfoGroups,
		&xinfoHelp,
		&xinfoStream,
	},
}

// XINFO HELP: lists the subcommands.
var xinfoHelp = keyspace.Command{
	Name: "xinfo|help", Arity: 2, Flags: command.Loading | command.Stale,
	Categories: []string{"stream", "slow"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Lists the subcommands, with a sentence on each.",
	Complexity: "O(1)",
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

// XINFO CONSUMERS key group: answers a map for each consumer of the group, in the order of
// their names.
var xinfoConsumers = keyspace.Command{
	Name: "xinfo|consumers", Arity: 4, Flags: command.ReadOnly,
	Tips:  []string{"nondeterministic_output"},
	Usage: "key groupname",
	History: []string{
		"7.2.0 `inactive` is new, and `idle` counts from the last attempt to read.",
	},
	Keys:       command.Keys{First: 2, Last: 2, Step: 1, Access: "RO access"},
	Categories: []string{"read", "stream", "slow"}, Since: "5.0.0", Group: "stream",
	Summary:    "Describes each consumer of a group.",
	Complexity: "O(N) for N consumers.",
	Run:        store.WithTx(runXInfoConsumers),
}

func runXInfoConsumers(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.StreamGroup(argv[2], argv[3])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	case g == nil:
		return *noGroupForKey(argv[2], argv[3]), nil
	}
	members, err := tx.ListConsumers(h, g, entries.ReplySize(tx))
	if err != nil {
		return entries.SizedReply(tx, resp.Value{}, err)
	}
	rows := make([]resp.Value, len(members))
	for i, c := range members {
		inactive := int64(-1)
		if c.ActiveMS >= 0 {
			inactive = max(tx.NowMS-c.ActiveMS, 0)
		}
		rows[i] = resp.Map(
			resp.BulkString("name"), resp.Bulk(c.Name),
			resp.BulkString("pending"), resp.Int(int64(c.Pending)),
			resp.BulkString("idle"), resp.Int(max(tx.NowMS-c.SeenMS, 0)),
			resp.BulkString("inactive"), resp.Int(inactive),
		)
	}
	return resp.Array(rows...), nil
}
