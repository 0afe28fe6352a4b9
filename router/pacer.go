package router

import (
	"bytes"
	"slices"

	"millrace/command"
)

// A pacer makes a command of a pipeline wait for the answers to those before it, where sending it at once would do harm. The
// reader owns it.
type pacer struct {
	pipe *pipeline

	// All of these are about the commands since the last wait.
	trimming   bool   // one is an XTRIM, which may go on in steps; see trim.go
	trimmedKey []byte // of the last XTRIM, unless an XADD has followed
}

// pace returns when a command may be dispatched. The gate must not be held.
func (c *conn) pace(argv [][]byte) {
	isQueued := c.session.tx != nil && !command.IsWord(argv[0], "EXEC")
	if isQueued || !c.pacer.minds(argv[0]) {
		return
	}
	if cmd, refusal := c.commands().Lookup(argv); cmd != nil && refusal == nil {
		c.pacer.admit(cmd, argv)
	}
}

// minds reports whether a command of this name may concern p. It saves most commands a second look-up.
func (p *pacer) minds(name []byte) bool {
	return p.trimming || len(name) > len("XADD") && name[0]|' ' == 'x'
}

// admit returns when a command may be dispatched.
func (p *pacer) admit(cmd *command.Command, argv [][]byte) {
	if p.trimming && p.seesTrim(cmd, argv) {
		p.pipe.awaitAnswers()
		*p = pacer{pipe: p.pipe}
	}
	switch cmd.Name {
	case "xtrim":
		p.trimming = true
		p.trimmedKey = append(p.trimmedKey[:0], argv[1]...)
	case "xadd":
		p.trimmedKey = p.trimmedKey[:0]
	}
}

// seesTrim reports whether a command could tell that a trim before it is not done yet.
func (p *pacer) seesTrim(cmd *command.Command, argv [][]byte) bool {
	switch cmd.Name {
	case "xadd", "xack", "expire", "pexpire", "expireat", "pexpireat":
		return false
	case "xtrim":
		return bytes.Equal(argv[1], p.trimmedKey)
	}
	return !slices.Contains([]string{"string", "hash", "list", "set", "sorted-set", command.PubSub}, cmd.Group)
}
