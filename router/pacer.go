package router

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/sizes"
	"millrace/internal/protocol/command"
	"millrace/stream/protocol"
)

// A pacer makes a command of a pipeline wait for the answers to those before it, where sending it at once would do harm. The
// reader owns it.
type pacer struct {
	pipe *pipeline

	// All of these are about the commands since the last wait.
	trimming   bool               // one is an XTRIM, which may go on in steps; see trim.go
	trimmedKey []byte             // of the last XTRIM, unless an XADD has followed
	reach      protocol.TrimReach // of the XTRIMs
	replyBytes int                // that those may answer which end their own replies; see reply_room.go
}

// pace returns when a command may be dispatched. The gate must not be held.
func (c *conn) pace(argv [][]byte) {
	isQueued := c.session.tx != nil && !command.IsWord(argv[0], "EXEC")
	if isQueued || !c.pacer.minds(argv[0]) {
		return
	}
	if cmd, refusal := c.commands().Lookup(argv); cmd != nil && refusal == nil {
		c.pacer.admit(cmd, argv, c.r.activeLevel())
	}
}

// minds reports whether a command of this name may concern p. It saves most commands a second look-up.
func (p *pacer) minds(name []byte) bool {
	return p.trimming || len(name) > len("XADD") && name[0]|' ' == 'x'
}

// admit returns when a command may be dispatched.
func (p *pacer) admit(cmd *command.Command, argv [][]byte, featureLevel uint8) {
	if p.trimming && p.seesTrim(cmd, argv) {
		p.pipe.awaitAnswersTo(isXTrim)
		p.trimming, p.reach = false, protocol.TrimReach{}
	}
	if expected := p.expectedReply(cmd, argv); expected > 0 {
		if p.replyBytes += expected; p.replyBytes > p.pipe.replyRoom() {
			p.pipe.awaitAnswersTo(endsOwnReply)
			p.replyBytes = p.expectedReply(cmd, argv)
		}
	}
	switch cmd.Name {
	case "xtrim":
		p.trimming = true
		p.trimmedKey = append(p.trimmedKey[:0], argv[1]...)
		if featureLevel < level.TrimsFinish {
			p.reach.Include(protocol.NewTrimSteps(argv, featureLevel))
		}
	case "xadd":
		p.trimmedKey = p.trimmedKey[:0]
	}
}

func isXTrim(cmd *command.Command) bool { return cmd != nil && cmd.Name == "xtrim" }

// seesTrim reports whether a command could tell that a trim before it is not done yet.
func (p *pacer) seesTrim(cmd *command.Command, argv [][]byte) bool {
	switch cmd.Name {
	case "xadd":
		return p.reach.Covers(argv, time.Now().UnixMilli())
	case "xack", "expire", "pexpire", "expireat", "pexpireat":
		return false
	case "xtrim":
		return bytes.Equal(argv[1], p.trimmedKey)
	}
	return !slices.Contains([]string{"string", "hash", "list", "set", "sorted-set", command.PubSub}, cmd.Group)
}

// expectedReply returns the bytes to keep free for a command that ends its own reply, and otherwise zero. Entries are taken
// to be as large as sizes.Large, or larger if the latest replies were.
func (p *pacer) expectedReply(cmd *command.Command, argv [][]byte) int {
	if !endsOwnReply(cmd) {
		return 0
	}
	const mostEntries = protocol.MaxReadGroupBytes / sizes.Large
	entries := int64(mostEntries)
	switch cmd.Name {
	case "xread", "xreadgroup":
		a, _ := command.ParseRead(argv, cmd.Is(command.Write))
		if a.Blocks { // no command is sent behind it anyway
			return 0
		}
		entries = min(cmp.Or(a.Count, mostEntries), mostEntries) * int64(len(a.Keys))
	case "xclaim":
		entries = int64(len(argv) + cmd.Arity + 1)
	}
	return int(max(min(entries, mostEntries)*sizes.Large, p.pipe.recentReply.Load()))
}
