package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"millrace/resp"
)

// A subcommand of DEBUG or MILLRACE runs on this node.
type subcommand struct {
	usage   string
	summary string
	min     int // least number of arguments
	max     int // greatest number of arguments
	// run runs the subcommand. argv are its arguments, without its name.
	run func(n *Node, ctx context.Context, argv []string) resp.Value
}

// subcommands are the subcommands of one command by name in lower case. A name has one word or two,
// such as "upgrade status".
type subcommands map[string]subcommand

// run runs the subcommand of a command that words name.
func (s subcommands) run(n *Node, ctx context.Context, command string, words [][]byte) resp.Value {
	argv := make([]string, len(words))
	for i, w := range words {
		argv[i] = string(w)
	}
	if len(argv) == 1 && strings.EqualFold(argv[0], "help") {
		return s.help(command)
	}
	for length := 1; length <= min(2, len(argv)); length++ {
		cmd, ok := s[strings.ToLower(strings.Join(argv[:length], " "))]
		if args := len(argv) - length; ok && cmd.min <= args && args <= cmd.max {
			return cmd.run(n, ctx, argv[length:])
		}
	}
	return resp.Err(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%.128s'. Try %s HELP.", argv[0], command))
}

// help answers the usage and summary of all subcommands.
func (s subcommands) help(command string) resp.Value {
	lines := []resp.Value{resp.Simple(command + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		lines = append(lines, resp.Simple(s[name].usage), resp.Simple("    "+s[name].summary))
	}
	return resp.Array(append(lines, resp.Simple("HELP"), resp.Simple("    Shows this list."))...)
}

// errSyntax is Redis's reply to a word that a command does not know.
var errSyntax = resp.Err("ERR syntax error")

// switches returns which of the known words, in lower case, are in argv. ok is false if it has another word.
func switches(argv []string, known ...string) (has map[string]bool, ok bool) {
	has = make(map[string]bool)
	for _, word := range argv {
		if word = strings.ToLower(word); !slices.Contains(known, word) {
			return nil, false
		}
		has[word] = true
	}
	return has, true
}
