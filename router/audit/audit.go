// Package audit defines the lines of the audit log. The router writes them for clients, and the node for the changes
// that its settings ask for.
//
// An allowed command has two lines. The first is written before the command runs, so that nothing is done without a
// trace. The second repeats it with the result. A refused command has one line.
package audit

import (
	"context"
	"log/slog"
	"time"
)

// Allowed is the Outcome of a command that was not refused.
const Allowed = "allowed"

// Result says what has become of a command when its line is written.
type Result string

// The results.
const (
	Refused Result = "refused" // it was not allowed

	Pending Result = "pending" // it is about to run
	Queued  Result = "queued"  // it waits for EXEC

	Done      Result = "done"
	Failed    Result = "failed"    // it was not done
	Discarded Result = "discarded" // its transaction did not run
	Unknown   Result = "unknown"   // it may have been done, or may be done yet
)

// Line is one line of the audit log.
type Line struct {
	User, Client string // empty for a change that the node makes by itself
	Door         string // client, console, http or settings
	Outcome      string // Allowed, or the reason for the refusal
	Command      string // without passwords and values
	DB           *int   // the database of the connection; nil without a connection
	Result       Result
	ErrorCode    string // the first word of an error reply, whose other words may repeat a secret; empty: none

	RefusalsLeftOut int // refusals since the last line that got none
}

// Write writes l to log. Unlike the methods of a Logger, it returns the error.
func (l Line) Write(ctx context.Context, log *slog.Logger) error {
	r := slog.NewRecord(time.Now(), slog.LevelInfo, "audit", 0)
	r.Add("user", l.User, "client", l.Client, "door", l.Door, "outcome", l.Outcome, "command", l.Command)
	if l.DB != nil {
		r.Add("db", *l.DB)
	}
	r.Add("result", string(l.Result))
	if l.ErrorCode != "" {
		r.Add("error", l.ErrorCode)
	}
	if l.RefusalsLeftOut > 0 {
		r.Add("refusals_left_out", l.RefusalsLeftOut)
	}
	return log.Handler().Handle(ctx, r)
}
