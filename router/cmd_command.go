package router

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"millrace/internal/lang/glob"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/describe"
)

// commandLines are COMMAND and its subcommands. Clients ask them which commands there
// are and where their keys stand. All answers come from the table that routes.
func commandLines() []line {
	sub := func(usage string, arity int, since, summary string, run handler) line {
		return serverLine(usage, arity, 0, since, summary, run).inCategories(categories(0, "connection")...).
			costs("O(N log N) for N commands.")
	}
	cmd := sub("command", -1, "2.8.13", "Describes every command.", runCommand).inGroup("server").tips("nondeterministic_output_order")
	cmd.subs = []line{
		sub("count", 2, "2.8.13", "Counts the commands.", runCommandCount).costs("O(1)"),
		sub("list [FILTERBY filterby:(MODULE module-name | ACLCAT category | PATTERN pattern:pattern)]", -2, "7.0.0",
			"Names the commands, or those that a filter keeps.", runCommandList).tips("nondeterministic_output_order"),
		sub("info [command-name...]", -2, "2.8.13", "Describes the named commands, or every command.", runCommandInfo).tips("nondeterministic_output_order").history(
			"7.0.0 Without names it describes every command."),
		sub("docs [command-name...]", -2, "7.0.0", "Explains the named commands, or every command, and their arguments.", runCommandDocs).tips("nondeterministic_output_order"),
		sub("getkeys command [arg...]", -3, "2.8.13", "Picks the keys out of a command with its arguments.", runCommandGetKeys).costs("O(N) for N arguments."),
		sub("getkeysandflags command [arg...]", -3, "7.0.0", "Picks the keys out of a command, and tells how it uses each.", runCommandGetKeys).costs("O(N) for N arguments."),
		helpLine("5.0.0", commandHelp).inCategories(categories(0, "connection")...),
	}
	return []line{cmd}
}

var commandHelp = []string{
	"COMMAND <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"(no subcommand)",
	"    Describes every command.",
	"COUNT",
	"    Counts the commands.",
	"LIST [FILTERBY (MODULE <name> | ACLCAT <cat> | PATTERN <pattern>)]",
	"    Names the commands, or those that the filter keeps.",
	"INFO [<command-name> ...]",
	"    Describes the named commands, or every command.",
	"DOCS [<command-name> ...]",
	"    Explains the named commands, or every command, and their arguments.",
	"GETKEYS <full-command>",
	"    Picks the keys out of a command with its arguments.",
	"GETKEYSANDFLAGS <full-command>",
	"    Picks the keys out of a command, and tells how it uses each.",
	"HELP",
	"    Shows this list.",
}

// sorted returns all commands by name.
func (r *Router) sorted() []*command.Command {
	return slices.SortedFunc(maps.Values(r.table), func(a, b *command.Command) int { return strings.Compare(a.Name, b.Name) })
}

// named returns the command with a name, which may be "xgroup|create"; nil if none.
func (r *Router) named(name []byte) *command.Command {
	word, sub, isSub := strings.Cut(strings.ToLower(string(cut(name, maxEcho))), "|")
	cmd := r.table[word]
	if cmd == nil || !isSub {
		return cmd
	}
	for _, s := range cmd.Subcommands {
		if s.Name == word+"|"+sub {
			return s
		}
	}
	return nil
}

// COMMAND
func runCommand(c *conn, q *request, _ [][]byte) {
	var out []resp.Value
	for _, cmd := range c.r.sorted() {
		out = append(out, describe.Info(cmd))
	}
	c.answer(q, resp.Array(out...))
}

// COMMAND COUNT
func runCommandCount(c *conn, q *request, _ [][]byte) { c.answer(q, resp.Int(int64(len(c.r.table)))) }

// COMMAND INFO [name …]
func runCommandInfo(c *conn, q *request, argv [][]byte) {
	if len(argv) == 2 {
		runCommand(c, q, argv)
		return
	}
	names := argv[2:]
	c.answerEach(q, resp.AppendArrayLen(nil, len(names)), len(names), func(i int) []resp.Value {
		if cmd := c.r.named(names[i]); cmd != nil {
			return []resp.Value{describe.Info(cmd)}
		}
		return []resp.Value{resp.Null()}
	})
}

// COMMAND DOCS [name …]
func runCommandDocs(c *conn, q *request, argv [][]byte) {
	var cmds []*command.Command
	if len(argv) == 2 {
		cmds = c.r.sorted()
	}
	for _, name := range argv[2:] {
		if cmd := c.r.named(name); cmd != nil {
			cmds = append(cmds, cmd)
		}
	}
	c.answerEach(q, resp.AppendMapLen(nil, len(cmds), int(q.proto)), len(cmds), func(i int) []resp.Value {
		return describe.Docs(cmds[i : i+1]).Elems
	})
}

// COMMAND LIST [FILTERBY MODULE name|ACLCAT category|PATTERN pattern]
func runCommandList(c *conn, q *request, argv [][]byte) {
	keep := func(*command.Command) bool { return true }
	switch {
	case len(argv) == 2:
	case len(argv) != 5 || !command.IsWord(argv[2], "FILTERBY"):
		c.refuse(q, textSyntax)
		return
	case command.IsWord(argv[3], "MODULE"):
		keep = func(*command.Command) bool { return false }
	case command.IsWord(argv[3], "ACLCAT"):
		cat := strings.ToLower(string(argv[4]))
		keep = func(cmd *command.Command) bool { return slices.Contains(cmd.Categories, cat) }
	case command.IsWord(argv[3], "PATTERN"):
		keep = func(cmd *command.Command) bool { return matches(argv[4], cmd.Name) }
	default:
		c.refuse(q, textSyntax)
		return
	}
	var out []resp.Value
	for _, cmd := range c.r.sorted() {
		if keep(cmd) {
			out = append(out, resp.BulkString(cmd.Name))
		}
		for _, s := range cmd.Subcommands {
			if keep(s) {
				out = append(out, resp.BulkString(s.Name))
			}
		}
	}
	c.answer(q, resp.Array(out...))
}

// COMMAND GETKEYS command …, and GETKEYSANDFLAGS
func runCommandGetKeys(c *conn, q *request, argv [][]byte) {
	cmd, refusal := c.r.table.Lookup(argv[2:])
	switch {
	case cmd == nil || len(cmd.Subcommands) > 0 && len(argv) > 3: // a container with an unknown subcommand
		c.refuse(q, "ERR Invalid command specified")
		return
	case cmd.Keys.First == 0 && cmd.Keys.Fixed():
		c.refuse(q, "ERR The command has no key arguments")
		return
	case refusal != nil:
		c.refuse(q, "ERR Invalid number of arguments specified for command")
		return
	}
	idx := describe.KeyIndexes(cmd, argv[2:])
	if len(idx) == 0 && cmd.Group != "scripting" { // a script may have no keys
		c.refuse(q, "ERR Invalid arguments specified for command")
		return
	}
	accesses := describe.KeyAccesses(cmd, argv[2:])
	flags := command.IsWord(argv[1], "GETKEYSANDFLAGS")
	c.answerEach(q, resp.AppendArrayLen(nil, len(idx)), len(idx), func(n int) []resp.Value {
		key := resp.Bulk(argv[2+idx[n]])
		if flags {
			key = resp.Array(key, describe.AccessFlags(accesses[min(n, len(accesses)-1)]))
		}
		return []resp.Value{key}
	})
}

// matches reports whether a name in lower case matches a client's pattern. None matches a pattern of
// more than 1 KiB.
func matches(pattern []byte, name string) bool {
	return len(pattern) <= 1<<10 && glob.Match(bytes.ToLower(pattern), []byte(name))
}
