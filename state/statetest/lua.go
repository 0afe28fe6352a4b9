package statetest

import (
	"strings"

	"millrace/internal/format/database"
	"millrace/resp"
	"millrace/state"
	"millrace/state/script"
)

// Caller sends Lua scripts to a rig, as a router does for a client.
type Caller struct {
	*Rig
	DB      database.Number
	Context script.Context
}

// Words returns the command for a script, or for a SHA-1. rest has the number of keys, the keys and the arguments.
func (c Caller) Words(script, rest string) [][]byte {
	bySHA := len(script) == 40 && !strings.Contains(script, " ")
	argv := c.Context.Call(Argv(append([]string{"EVAL", script}, strings.Fields(rest)...)...), bySHA)
	cmd, _ := state.Lookup(argv)
	return c.DB.Wrap(c.DB.Qualify(&cmd.Command, argv))
}

// Eval runs a script and prints its reply as RESP2.
func (c Caller) Eval(script, rest string) string {
	c.T.Helper()
	return resp.Print(c.Apply(c.Words(script, rest))[0], 2)
}

// Want fails unless the printed reply contains a text.
func (c Caller) Want(script, rest, text string) {
	c.T.Helper()
	if got := c.Eval(script, rest); !strings.Contains(got, text) {
		c.T.Fatalf("%.200s with %s: %s, want %s", script, rest, got, text)
	}
}
