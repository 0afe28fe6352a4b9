package state

import (
	"slices"

	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/state/generic"
	"millrace/state/internal/collection"
	"millrace/state/internal/list"
	"millrace/state/internal/str"
	"millrace/state/pop"
	"millrace/state/script"
	"millrace/stream"
)

// types lists every data type, one line each.
var types = keyspace.Types{
	&stream.Type,
	&str.Type,
	&collection.Hash,
	&collection.Set,
	&collection.SortedSet,
	&list.Type,
}

// systemRecords lists the packages that keep records outside of any key.
var systemRecords = []*keyspace.SystemRecords{&stream.Records, &pop.Records, &script.Records, &txn.Records}

// TypeName returns the answer of TYPE for a type's number, or "unknown".
func TypeName(n keyspace.Type) string {
	if t := types.Of(n); t != nil {
		return t.Name
	}
	return "unknown"
}

// DecodeKey is [keyspace.Types.DecodeKey] for all types.
func DecodeKey(name, meta []byte) (*keyspace.Key, error) { return types.DecodeKey(name, meta) }

// all lists every command that runs on the state of a shard.
var all = allCommands()

var table = keyspace.NewTable(all)

func allCommands() (all []*keyspace.Command) {
	for _, t := range types {
		all = append(all, t.Commands...)
	}
	own := []*keyspace.Command{&flushCmd, &flushDBCmd, &flushAtOnceCmd, &mark, &setting, &setPolicies, &settingsCmd, &purgeStatusCmd}
	return slices.Concat(all, pop.Commands, script.Commands, txn.Commands, generic.Commands, own)
}

// Commands returns every command. The caller must not change the slice.
func Commands() []*keyspace.Command { return all }

// Lookup is [keyspace.Table.Lookup] in the table of all commands.
func Lookup(argv [][]byte) (*keyspace.Command, *resp.Value) { return table.Lookup(argv) }

// invoke looks up a command, with or without an envelope.
func invoke(argv [][]byte) (in keyspace.Invocation) {
	argv, in.DB = database.Unwrap(argv)
	in.Args, in.Stamp, in.Enveloped = partition.Unwrap(argv)
	in.Cmd, in.Malformed = Lookup(in.Args)
	return in
}

// Knows reports whether a record may hold a command: [State.Apply] runs it, or refuses it for its
// number of words. Any other command would halt the shard. argv has at least one word, and may be an envelope.
func Knows(argv [][]byte) bool {
	c, _ := Lookup(partition.Inner(argv))
	return c != nil && c.Run != nil
}

// Runs reports whether the state machine runs the command of a description, rather than the router. It is false for containers.
func Runs(c *command.Command) bool {
	known := table.Of(c)
	return known != nil && known.Run != nil
}

// RunKeyless runs a command that looks at no state, such as XINFO HELP. c is a description
// from [Commands]; ok is false when the state machine does not run it.
func RunKeyless(c *command.Command, argv [][]byte) (v resp.Value, ok bool) {
	if !Runs(c) {
		return resp.Value{}, false
	}
	var tx call
	tx.Reset(nil, nil)
	v, err := table.Of(c).Run(tx.Keyspace(), argv)
	return v, err == nil
}
