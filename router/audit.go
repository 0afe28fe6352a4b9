package router

import (
	"slices"
	"strings"
	"sync"

	"millrace/command"
)

// audit writes a line about cmd to the audit log if it is an administrative or dangerous command.
// The outcome is "allowed", or the reason why it was refused: auth, command or key. Refusals are
// written whatever the command is.
func (c *conn) audit(cmd *command.Command, argv [][]byte, user, outcome string) {
	if c.r.auditLog == nil || outcome == auditAllowed && !cmd.Is(command.Admin) && !slices.Contains(cmd.Categories, "dangerous") {
		return
	}
	c.r.auditLine(user, c.addr, outcome, func() string { return strings.Join(shortened(withoutSecrets(argv)), " ") })
}

const auditAllowed = "allowed"

// auditLine writes a line to the audit log, unless it is one refusal too many.
func (r *Router) auditLine(user, from, outcome string, command func() string) {
	var more []any
	if outcome != auditAllowed {
		leftOut, ok := r.refusals.admit(r.now())
		if !ok {
			return
		}
		if leftOut > 0 {
			more = []any{"refusals_left_out", leftOut}
		}
	}
	r.auditLog.Info("audit", append([]any{"user", user, "client", from, "outcome", outcome, "command", command()}, more...)...)
}

// refusalsPerSecond bounds the lines about refusals of all clients. A user without any rights can
// otherwise fill the disk with them.
const refusalsPerSecond = 100

// refusals counts the refusals of the current second, and those that got no line.
type refusals struct {
	mu             sync.Mutex
	second         int64
	lines, leftOut int
}

// admit reports whether a refusal at now, in nanoseconds, gets a line, and how many got none since
// the last line.
func (f *refusals) admit(now int64) (leftOut int, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if second := now / 1e9; second != f.second {
		f.second, f.lines = second, 0
	}
	if f.lines == refusalsPerSecond {
		f.leftOut++
		return 0, false
	}
	f.lines++
	leftOut, f.leftOut = f.leftOut, 0
	return leftOut, true
}
