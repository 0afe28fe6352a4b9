package cli

import (
	"context"
	"errors"
)

// ErrInterrupted is the error of UntilInterrupted when its context ends.
var ErrInterrupted = errors.New("interrupted")

// UntilInterrupted runs work that takes no context, and returns at once when ctx ends. The end of the process then stops
// the work, so it must only read, or be safe against a crash.
func UntilInterrupted(ctx context.Context, work func() error) error {
	if ctx.Err() != nil {
		return ErrInterrupted
	}
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ErrInterrupted
	}
}
