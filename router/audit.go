package router

import (
	"net/netip"
	"slices"
	"strings"
	"sync"

	"millrace/internal/protocol/command"
	"millrace/router/audit"
	"millrace/router/internal/redact"
	"millrace/router/internal/slowlog"
	"millrace/router/internal/trail"
)

const textNoAudit = "TRYAGAIN The audit log cannot be written. The command was not done."

var (
	// destroys are the commands that delete a key, a group or a consumer, move a position, or set a retention. XDEL and
	// XTRIM are missing, because queues send them for each entry.
	destroys = map[string]bool{
		"del": true, "unlink": true, "xsetid": true, "xcfgset": true,
		"xgroup|destroy": true, "xgroup|delconsumer": true, "xgroup|setid": true,
	}
	// polled are sent by monitors every few seconds. They must also work when the disk of the audit log is full.
	polled = map[string]bool{
		"info": true, "millrace|status": true, "millrace|ready": true, "millrace|events": true, "millrace|feed": true,
		"millrace|backups": true, "millrace|mirrors": true, "millrace|tiering": true, "millrace|scripts": true, "millrace|databases": true,
		"millrace|clients": true, "millrace|keysizes": true, "millrace|doctor": true,
	}
)

// audited reports whether a command that was allowed belongs in the audit log.
func audited(cmd *command.Command, guest bool) bool {
	if guest && mayWrite(cmd) || destroys[cmd.Name] {
		return true
	}
	return (cmd.Is(command.Admin) || slices.Contains(cmd.Categories, "dangerous")) && !polled[cmd.Name]
}

// withoutValues returns the words of a command without passwords, and only up to its first key if others may be data.
func withoutValues(cmd *command.Command, argv [][]byte) [][]byte {
	if cmd != nil && runsScript(cmd) { // the source and the arguments may be data
		return argv[:1]
	}
	if cmd != nil && (cmd.Group != "stream" || cmd.Is(command.DenyOOM) || cmd.Is(command.ReadOnly)) && !destroys[cmd.Name] {
		if keys := cmd.KeyIndexes(argv); len(keys) > 0 {
			return argv[:keys[0]+1]
		}
	}
	return redact.Secrets(argv)
}

// auditLine writes a line to the audit log, unless it is one refusal too many. It returns false if that fails.
func (a *access) auditLine(line audit.Line) bool {
	if line.Result == audit.Refused {
		var ok bool
		if line.RefusalsLeftOut, ok = a.refusals.admit(a.now()); !ok {
			return true
		}
	}
	err := line.Write(a.ctx, a.auditLog)
	if err != nil {
		a.log.Error("the audit log cannot be written, so the commands that belong in it are refused", "error", err)
	}
	return err == nil
}

// auditPage writes a refusal by Authorize to the audit log.
func (a *access) auditPage(from netip.Addr, user, outcome, command string) {
	if a.auditLog != nil {
		a.auditLine(audit.Line{
			User: string(cut([]byte(user), maxEcho)), Client: from.String(), Door: "http", Outcome: outcome, Command: "a page for " + command, Result: audit.Refused,
		})
	}
}

// lineAbout returns the fields that all lines about a command of the session have.
func (s *session) lineAbout(cmd *command.Command, argv [][]byte, user string) audit.Line {
	door := "client"
	if s.guest != nil {
		door = "console"
	}
	return audit.Line{User: user, Client: s.sock.Addr, Door: door, Command: strings.Join(slowlog.Shortened(withoutValues(cmd, argv)), " "), DB: new(int(s.db))}
}

// audits reports whether there is an audit log, and cmd belongs in it.
func (s *session) audits(cmd *command.Command) bool {
	return s.access.auditLog != nil && audited(cmd, s.guest != nil)
}

// auditAllowed writes the first line about q, if its command belongs in the audit log. It returns false if that fails.
func (s *session) auditAllowed(q *request) bool {
	if !s.audits(q.cmd) {
		return true
	}
	line := s.lineAbout(q.cmd, q.argv, s.user.Name)
	line.Outcome, line.Result = audit.Allowed, audit.Pending
	if s.tx != nil && !runsInMulti[q.cmd.Name] {
		line.Result = audit.Queued
	}
	if !s.access.auditLine(line) {
		return false
	}
	s.trail.Begin(q, trailKindOf(q.cmd), line)
	return true
}

// startTrail returns the trail of a new connection, or nil if there is no audit log.
func (a *access) startTrail() *trail.Trail[*request] {
	if a.auditLog == nil {
		return nil
	}
	return trail.New[*request](a.auditLine)
}

func trailKindOf(cmd *command.Command) trail.Kind {
	switch {
	case runsScript(cmd):
		return trail.Script
	case cmd.Name == "shutdown":
		return trail.Shutdown
	}
	return trail.Ordinary
}

// closeTrail ends the commands that are left when the reader and the writer have ended. A request has a reply if only its sending was left.
func (s *session) closeTrail() {
	s.trail.Close(func(q *request) ([]byte, bool) { return q.reply, q.cmd == nil })
}

// auditDenial writes the only line about a command that was not allowed, whatever the command is.
func (s *session) auditDenial(cmd *command.Command, argv [][]byte, user, reason string) {
	if s.access.auditLog != nil {
		line := s.lineAbout(cmd, argv, user)
		line.Outcome, line.Result = reason, audit.Refused
		s.access.auditLine(line)
	}
}

// auditRefusal is auditDenial for a refusal that the user's rights have no part in. Applications get those in
// masses, so only a command that belongs in the audit log gets a line.
func (s *session) auditRefusal(q *request, user, reason string) {
	if s.audits(q.cmd) {
		s.auditDenial(q.cmd, q.argv, user, reason)
	}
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
