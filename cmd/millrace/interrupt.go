package main

import (
	"context"
	"errors"
)

var errInterrupted = errors.New("interrupted")

// untilInterrupted runs work that takes no context, and returns at once when ctx ends. The end of the process then stops
// the work, so it must only read, or be safe against a crash.
func untilInterrupted(ctx context.Context, work func() error) error {
	if ctx.Err() != nil {
		return errInterrupted
	}
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errInterrupted
	}
}
