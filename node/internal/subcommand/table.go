package subcommand

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"millrace/resp"
)

// Join returns one table with the subcommands of all. It panics if two have the same name.
func Join(tables ...Table) Table {
	all := Table{}
	for _, table := range tables {
		for name, cmd := range table {
			if _, taken := all[name]; taken {
				panic("two subcommands are called " + name)
			}
			all[name] = cmd
		}
	}
	return all
}

// A Spec describes one subcommand, or one part that a node answers about itself. Only a subcommand has a usage and a summary.
type Spec struct {
	Usage   string
	Summary string
	Min     int // least number of arguments
	Max     int // greatest number of arguments
	Run     Func
}

// Func runs a subcommand. argv are its arguments, without its name.
type Func func(ctx context.Context, argv []string) resp.Value

// Table are the subcommands of one command by name in lower case. A name has one word or two,
// such as "upgrade status".
type Table map[string]Spec

// Run runs the subcommand of a command that words name.
func (s Table) Run(ctx context.Context, command string, words [][]byte) resp.Value {
	argv := make([]string, len(words))
	for i, w := range words {
		argv[i] = string(w)
	}
	if len(argv) == 1 && strings.EqualFold(argv[0], "help") {
		return s.help(command)
	}
	for length := 1; length <= min(2, len(argv)); length++ {
		cmd, ok := s[strings.ToLower(strings.Join(argv[:length], " "))]
		if args := len(argv) - length; ok && cmd.Min <= args && args <= cmd.Max {
			return cmd.Run(ctx, argv[length:])
		}
	}
	text := fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%.128s'. Try %s HELP.", argv[0], command)
	if command == "MILLRACE" { // DEBUG keeps the text of Redis
		text += s.advice(argv)
	}
	return resp.Err(text)
}

// advice returns a sentence to follow the refusal of argv: the usage of its subcommand, or else which word is unknown.
func (s Table) advice(argv []string) string {
	for length := 1; length <= min(2, len(argv)); length++ {
		if cmd, ok := s[strings.ToLower(strings.Join(argv[:length], " "))]; ok {
			return " Usage: " + cmd.Usage
		}
	}
	if len(argv) < 2 || strings.EqualFold(argv[0], "secret") {
		return ""
	}
	return " There is no action " + QuoteWord(argv[1]) + "."
}

// help answers the usage and summary of all subcommands.
func (s Table) help(command string) resp.Value {
	lines := []resp.Value{resp.Simple(command + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		lines = append(lines, resp.Simple(s[name].Usage), resp.Simple("    "+s[name].Summary))
	}
	return resp.Array(append(lines, resp.Simple("HELP"), resp.Simple("    Shows this list."))...)
}
