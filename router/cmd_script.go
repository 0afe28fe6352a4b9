package router

import (
	"bytes"
	"cmp"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
)

// scriptLine returns the line of a subcommand of SCRIPT or FUNCTION.
func scriptLine(usage string, arity int, flags command.Flags, since, summary string, run handler) line {
	cats := categories(0, "scripting")
	if flags&command.Write != 0 {
		cats = append([]string{"write"}, cats...)
	}
	return serverLine(usage, arity, flags|command.NoScript, since, summary, run).runningOnly().inCategories(cats...)
}

const summaryNoFunctions = "Refused: Millrace runs no functions."

var (
	noFunctions = refusal("ERR Millrace runs no functions; use EVAL")
	notBusy     = refusal("NOTBUSY No scripts in execution right now.")
)

// scriptLines are the commands about scripts and functions. No function is ever loaded, so there is none to flush or to find.
func scriptLines() []line {
	script := container("script", "scripting", "2.6.0", "Commands about the scripts that the shards keep.",
		scriptLine("flush async:[ASYNC|SYNC]", -2, 0, "2.6.0", "Removes the kept scripts.", runScriptFlush).
			costs("O(N) for N kept scripts.").history("6.2.0 Takes `ASYNC` and `SYNC`."),
		scriptLine("exists sha1...", -3, 0, "2.6.0", "Says for each SHA-1 whether its script is kept.", runScriptExists).
			costs("O(N) for N arguments."),
		scriptLine("kill", 2, 0, "2.6.0", "Refused: the budget ends every script.", notBusy),
		scriptLine("load script", 3, 0, "2.6.0", "Keeps a script for EVALSHA, and answers its SHA-1.", runScriptLoad).
			costs("O(N) for N bytes.").with(command.Stale),
		scriptLine("debug mode:(YES|SYNC|NO)", 3, 0, "3.2.0", "Refused: Millrace has no debugger for scripts.", refusal("ERR Millrace has no debugger for scripts")),
		helpLine("5.0.0", scriptHelp).inCategories(categories(0, "scripting")...),
	)
	noFunction := refusal("ERR Function not found")
	return append(evalLines(), script, functionLine(),
		callLine("fcall function", "7.0.0", summaryNoFunctions, noFunction), callLine("fcall_ro function", "7.0.0", summaryNoFunctions, noFunction))
}

// functionLine is FUNCTION with its subcommands.
func functionLine() line {
	return container("function", "scripting", "7.0.0", "Commands about functions, of which there are none.",
		scriptLine("flush async:[ASYNC|SYNC]", -2, command.Write, "7.0.0", "Does nothing: no library is ever kept.", runFunctionFlush),
		scriptLine("list [LIBRARYNAME library-name-pattern] [WITHCODE]", -2, 0, "7.0.0", "Answers an empty array: there are no libraries.", runFunctionList).
			tips("nondeterministic_output_order"),
		scriptLine("stats", 2, 0, "7.0.0", "Answers that no function is running.", runFunctionStats).tips("nondeterministic_output"),
		scriptLine("kill", 2, 0, "7.0.0", "Refused: no function ever runs.", notBusy),
		scriptLine("delete library-name", 3, command.Write, "7.0.0", "Refused: there are no libraries.", refusal("ERR Library not found")),
		scriptLine("load [REPLACE] function-code", -3, command.Write|command.DenyOOM, "7.0.0", summaryNoFunctions, noFunctions),
		scriptLine("dump", 2, 0, "7.0.0", summaryNoFunctions, noFunctions),
		scriptLine("restore serialized-value policy:[FLUSH|APPEND|REPLACE]", -3, command.Write|command.DenyOOM, "7.0.0", summaryNoFunctions, noFunctions),
		helpLine("7.0.0", functionHelp).inCategories(categories(0, "scripting")...),
	)
}

var scriptHelp = []string{
	"SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"EXISTS <sha1> [<sha1> ...]",
	"    Answers 1 for each script that is kept, and 0 for the others.",
	"FLUSH [ASYNC|SYNC]",
	"    Removes the kept scripts.",
	"LOAD <script>",
	"    Keeps the <script> for EVALSHA, and answers its SHA-1.",
	"HELP",
	"    Shows this list.",
}

var functionHelp = []string{
	"FUNCTION <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"LIST [LIBRARYNAME PATTERN] [WITHCODE]",
	"    Answers an empty array: there are no libraries.",
	"STATS",
	"    Answers that no function is running.",
	"FLUSH [ASYNC|SYNC]",
	"    Does nothing: there is nothing to flush.",
	"HELP",
	"    Shows this list.",
}

// isFlushOption reports whether the words after a subcommand FLUSH are SYNC, ASYNC or none.
func isFlushOption(argv [][]byte) bool {
	return len(argv) == 2 || len(argv) == 3 && (command.IsWord(argv[2], "SYNC") || command.IsWord(argv[2], "ASYNC"))
}

// FUNCTION FLUSH [ASYNC|SYNC]
func runFunctionFlush(c *conn, q *request, argv [][]byte) {
	switch {
	case len(argv) > 3:
		c.refuse(q, badSubcommand(argv))
	case !isFlushOption(argv):
		c.refuse(q, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	default:
		c.answer(q, resp.OK)
	}
}

// SCRIPT LOAD script
func runScriptLoad(c *conn, q *request, argv [][]byte) {
	// After an error the client may send it again, whatever the other shards have done.
	c.askScriptShards(q, argv, func(_ *request, r round) ([]byte, error) { return r[0].res.Reply, r.firstErr() })
}

// SCRIPT FLUSH [ASYNC|SYNC]
func runScriptFlush(c *conn, q *request, argv [][]byte) {
	if c.r.beforeScripts() && isFlushOption(argv) {
		c.answer(q, resp.OK)
		return
	}
	c.askScriptShards(q, argv, joinOK)
}

// SCRIPT EXISTS sha1 …
func runScriptExists(c *conn, q *request, argv [][]byte) {
	switch n := len(argv) - 2; {
	case c.r.beforeScripts():
		c.answerEach(q, resp.AppendArrayLen(nil, n), n, func(int) []resp.Value { return []resp.Value{resp.Int(0)} })
	case n*len(":0\r\n") > c.r.outputHard():
		c.refuse(q, textOutput)
	default:
		c.askScriptShards(q, argv, joinExists)
	}
}

// joinExists answers 1 for the scripts that all shards have. The answers differ only in digits, so it combines their bytes.
func joinExists(_ *request, r round) ([]byte, error) {
	all := bytes.Clone(r[0].res.Reply)
	for _, j := range r.all {
		if err := j.err(); err != nil || len(j.res.Reply) != len(all) {
			return nil, cmp.Or(err, fanout.ErrShape)
		}
		for i, b := range j.res.Reply {
			all[i] = min(all[i], b)
		}
	}
	return all, nil
}

// askScriptShards sends a subcommand of SCRIPT to the shard of a numbered database, or from database 0 to all shards.
func (c *conn) askScriptShards(q *request, argv [][]byte, join joinFunc) {
	argv, kind, refusal := c.r.storeCall(q.cmd, argv)
	if refusal != "" {
		c.refuse(q, refusal)
		return
	}
	calls, err := c.r.databaseShards(q.db, kind, argv)
	if err != nil {
		c.fail(q, err)
		return
	}
	c.send(q, join, calls...)
}

// storeCall returns the command with which a shard does SCRIPT LOAD, EXISTS or FLUSH, or a refusal.
func (r *Router) storeCall(cmd *command.Command, argv [][]byte) (_ [][]byte, kind call.Kind, refusal string) {
	if cmd.Name == "script|flush" && !isFlushOption(argv) {
		return nil, 0, "ERR SCRIPT FLUSH only support SYNC|ASYNC option"
	}
	if refusal = r.refuseScripts(cmd); refusal != "" {
		return nil, 0, refusal
	}
	switch cmd.Name {
	case "script|load":
		return op.ScriptLoad(argv[2]), call.Write, r.syntax.check(argv[2])
	case "script|flush":
		return op.ScriptFlush(), call.Write, ""
	}
	return op.ScriptExists(argv[2:]), call.Read, ""
}

// FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]
func runFunctionList(c *conn, q *request, argv [][]byte) {
	code, name := false, false
	for i := 2; i < len(argv); i++ {
		switch {
		case !code && command.IsWord(argv[i], "WITHCODE"):
			code = true
		case !name && command.IsWord(argv[i], "LIBRARYNAME"):
			if i+1 == len(argv) {
				c.refuse(q, "ERR library name argument was not given")
				return
			}
			name = true
			i++
		default:
			c.refuse(q, "ERR Unknown argument "+string(cut(argv[i], maxEcho)))
			return
		}
	}
	c.answer(q, resp.Array())
}

// FUNCTION STATS
func runFunctionStats(c *conn, q *request, _ [][]byte) {
	c.answer(q, resp.Map(resp.BulkString("running_script"), resp.Null(), resp.BulkString("engines"), resp.Map()))
}
