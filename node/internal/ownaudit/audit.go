package ownaudit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"millrace/internal/protocol/call"
	"millrace/router/audit"
)

// Log writes the audit lines of changes that the node makes because a setting asks for them. One goroutine owns it.
type Log struct {
	log  *slog.Logger // nil without an audit log
	last audit.Line   // the last one that was written
}

// New returns the writer of a node's lines to log, which is nil without an audit log.
func New(log *slog.Logger, nodeID string) *Log {
	if log == nil {
		return &Log{}
	}
	return &Log{log: log.With("node", nodeID[:8])}
}

// Replacement runs change, by which the node heir takes the place of the node old.
func (a *Log) Replacement(ctx context.Context, old, heir string, change func() error) error {
	return a.Around(ctx, "MILLRACE NODE REPLACE "+old+" "+heir, change)
}

// Around runs change between its two lines, and returns its error. command is the one with which a client would make
// the change. As in the router, a change is not made without its first line. The caller may try again every second, so
// a further attempt gets a line only if its result is news.
func (a *Log) Around(ctx context.Context, command string, change func() error) error {
	if a.log == nil {
		return change()
	}
	if a.last.Command != command {
		if err := a.write(ctx, command, audit.Pending); err != nil {
			return fmt.Errorf("the audit log cannot be written: %w", err)
		}
	}
	err := change()
	result := audit.Failed
	switch {
	case err == nil:
		result = audit.Done
	case errors.Is(err, call.ErrInDoubt), ctx.Err() != nil:
		result = audit.Unknown
	case a.last.Result == audit.Unknown: // the earlier attempt may be the reason why this one is refused
		return err
	}
	if result != a.last.Result {
		_ = a.write(ctx, command, result) // a missing second line reads as unknown
	}
	return err
}

func (a *Log) write(ctx context.Context, command string, result audit.Result) error {
	line := audit.Line{Door: "settings", Outcome: audit.Allowed, Command: command, Result: result}
	if err := line.Write(ctx, a.log); err != nil {
		return err
	}
	a.last = line
	return nil
}
