package stream

import (
	"millrace/command"
	"millrace/internal/state"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/streams"
	"millrace/resp"
)

// Command describes one command that runs on the state of a shard. A container such as XGROUP has Subs and no functions.
type Command struct {
	command.Command
	// Subs are the subcommands of a container.
	Subs []*Command
	// Work is the bound of a writing command's work in the shard.
	Work Work
	// Run is nil for a container. It can run only a command that looks at no state; [State.Apply] and [State.Read] run the others.
	Run func(tx *Tx, argv [][]byte) (resp.Value, error)
	// Blocked is set for the commands that can wait for entries: XREAD and XREADGROUP. [State.Block] runs them.
	Blocked *blocking
}

type blocking struct {
	Ready func(tx *Tx, r *command.Read) (bool, error)
	Read  func(tx *Tx, r *command.Read) (resp.Value, error)
}

// Tx is the parameter of Command.Run. It gives no access to a state.
type Tx struct {
	NowMS int64
	Level uint8
}

// The table has a copy of each internal command, because a released struct cannot be an alias of one that changes.
var (
	copies    = make(map[*keyspace.Command]*Command)
	originals = make(map[*command.Command]*command.Command) // by the description in a copy
	all       = copyCommands(state.Commands())
)

func copyCommands(list []*keyspace.Command) (out []*Command) {
	for _, from := range list {
		c := &Command{Command: from.Command, Subs: copyCommands(from.Subs), Work: from.Work}
		c.Subcommands = nil
		for _, sub := range c.Subs {
			c.Subcommands = append(c.Subcommands, &sub.Command)
		}
		if from.Run != nil {
			c.Run = func(_ *Tx, argv [][]byte) (resp.Value, error) { return state.RunAlone(from, argv) }
		}
		if streams.Blocks(from) {
			c.Blocked = new(blocking)
		}
		copies[from], originals[&c.Command] = c, &from.Command
		out = append(out, c)
	}
	return out
}

// Commands returns every command. The caller must not change the slice.
func Commands() []*Command { return all }

// Lookup returns the command that argv names. For a container it returns the subcommand.
// The refusal is an error reply: unknown subcommand, or wrong number of words. Both
// results are nil when the table has no command of that name.
func Lookup(argv [][]byte) (*Command, *resp.Value) {
	c, refusal := state.Lookup(argv)
	return copies[c], refusal
}

// Runs reports whether the state machine runs the command of a description from [Commands], rather than the
// router. It is false for containers.
func Runs(c *command.Command) bool { return state.Runs(originals[c]) }

// RunKeyless runs a command that looks at no state, such as XINFO HELP. c is a description
// from [Commands]; ok is false when the state machine does not run it.
func RunKeyless(c *command.Command, argv [][]byte) (v resp.Value, ok bool) {
	return state.RunKeyless(originals[c], argv)
}
