package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
)

// Occasionally returns a function that shows a line of progress: each second on a terminal, and otherwise after quietPause.
func Occasionally() func(format string, args ...any) {
	p, shown := NewProgress(), time.Now()
	return func(format string, args ...any) {
		if since := time.Since(shown); since > quietPause || p.TTY && since > time.Second {
			p.Line(format, args...)
			shown = time.Now()
		}
	}
}

// Bar draws how much of all is done, for people to see.
func Bar(done, all uint64) string {
	const width = 20
	if all == 0 {
		done, all = 0, 1
	}
	full := int(done * width / all)
	return fmt.Sprintf("[%s%s] %3d %%", strings.Repeat("=", full), strings.Repeat(" ", width-full), 100*done/all)
}

// quietPause is the time between two lines of progress where there is no terminal.
const quietPause = 10 * time.Second

// Wait calls look each second until it returns "", which means that nothing has to be waited for any
// more. It shows the other answers. If ctx ends before, the process ends with ExitUnhealthy.
//
// The first look may start a change. The later ones must be safe to repeat, because they outlast the restart of a node.
func (o *Operator) Wait(ctx context.Context, look func() (waitsFor string, err error)) error {
	p := NewProgress()
	defer p.End()
	shown := time.Time{}
	waitsFor, err := look()
	for err == nil && waitsFor != "" {
		if p.TTY || time.Since(shown) >= quietPause {
			p.Line("waiting: %s", waitsFor)
			shown = time.Now()
		}
		late := &CodeError{ExitUnhealthy, fmt.Errorf("not done within %v: %s", o.Timeout, waitsFor)}
		if !tick.Sleep(ctx, time.Second) {
			return late
		}
		err = admin.Persist(ctx, admin.Away, func() error {
			waitsFor, err = look()
			return err
		})
		if admin.Away(err) && ctx.Err() != nil {
			return errors.Join(late, err)
		}
	}
	return err
}

// Progress reports the progress of a command on standard error. On a terminal it rewrites
// one line; otherwise each report is a line of its own.
type Progress struct{ TTY bool }

// NewProgress returns the Progress for standard error.
func NewProgress() Progress { return Progress{IsScreen(os.Stderr)} }

// Line shows one report. Its arguments are those of fmt.Printf.
func (p Progress) Line(format string, args ...any) {
	if p.TTY {
		fmt.Fprintf(os.Stderr, "\r\033[K"+format, args...)
		return
	}
	fmt.Fprintf(os.Stderr, format+"\n", args...)
}

// End clears the line on a terminal.
func (p Progress) End() {
	if p.TTY {
		fmt.Fprint(os.Stderr, "\r\033[K")
	}
}
