package streams

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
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
	Run: withTx(func(*Tx, [][]byte) (resp.Value, error) {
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
