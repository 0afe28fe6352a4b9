package keyspace

import (
	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Command is one command that runs on the state of a shard: its description, and the function that runs it. A container such
// as XGROUP has Subs and no functions.
type Command struct {
	command.Command
	// Subs are the subcommands of a container.
	Subs []*Command
	// Work is the bound of a writing command's work in the shard.
	Work Work
	// Metered gives the command the budgets of an EXEC also when it runs alone. It is undone if it spends more.
	Metered bool
	// Run executes the command. A refusal is a reply and changes nothing. An error means
	// that the disk failed or the state is broken; it stops the shard.
	Run func(tx *Tx, argv [][]byte) (resp.Value, error)
	// Destroys reports whether the command would replace, move or remove the key argv[at] whatever its type is, now or at a
	// deadline. A partitioned stream refuses such a command. Nil means that it never does, or that it is DEL.
	Destroys func(argv [][]byte, at int) bool
	// AtLevel3 returns argv with an unknown word in place of each option that feature level 4 has brought. Below that level, Check
	// gets these words from a script, because the script may store the refusal. Nil for a command without such options.
	AtLevel3 func(argv [][]byte) [][]byte
	// CheckAt is Check by the rules of a feature level, for a command whose limits have changed. A script calls it in place of
	// Check, which has the newest rules. Nil for most commands.
	CheckAt func(featureLevel uint8, argv [][]byte) *resp.Value
}

// Always serves as Command.Destroys of a command that destroys all of its keys.
func Always([][]byte, int) bool { return true }

// ScriptGroup is the group of the commands that run or store scripts.
const ScriptGroup = "scripting"

// Table finds commands by their arguments.
type Table struct {
	infos  command.Table
	byInfo map[*command.Command]*Command
}

// NewTable returns a table of commands. It enters the subcommands of each container into the container's description, so
// a container may be in one table only.
func NewTable(all []*Command) *Table {
	t := &Table{infos: make(command.Table, len(all)), byInfo: make(map[*command.Command]*Command, len(all))}
	for _, c := range all {
		t.infos[c.Name] = &c.Command
		t.byInfo[&c.Command] = c
		for _, s := range c.Subs {
			c.Subcommands = append(c.Subcommands, &s.Command)
			t.byInfo[&s.Command] = s
		}
	}
	return t
}

// Lookup returns the command that argv names. For a container it returns the subcommand. The refusal is an error reply: unknown
// subcommand, or wrong number of arguments. Both results are nil when the table has no command of that name.
func (t *Table) Lookup(argv [][]byte) (*Command, *resp.Value) {
	c, refusal := t.infos.Lookup(argv)
	return t.byInfo[c], refusal
}

// Of returns the command of a description, or nil.
func (t *Table) Of(info *command.Command) *Command { return t.byInfo[info] }

// Invocation is one command of a call, taken out of its envelopes.
type Invocation struct {
	Cmd       *Command    // nil: the table has no such command
	Malformed *resp.Value // the refusal of Lookup
	Args      [][]byte
	DB        database.Number
	Enveloped bool // whether it was in the envelope of a layout
	Stamp     partition.Stamp
}

// Machine is the state machine above all data types. It lets a command run others, without an import of their packages.
// A package that needs more of the machine declares an interface of its own, and asserts it.
type Machine interface {
	// Lookup is [Table.Lookup] in the table of all commands.
	Lookup(argv [][]byte) (*Command, *resp.Value)
	// Run runs a nested command of a write, with or without an envelope. A redirect is its reply. The caller pays
	// for the arguments and the reply. The error wraps [ErrOverspent] if that is the cause.
	Run(argv [][]byte) (resp.Value, error)
}
