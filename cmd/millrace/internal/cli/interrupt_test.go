package cli

import (
	"context"
	"errors"
	"testing"
)

func TestUntilInterrupted(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	err := UntilInterrupted(ctx, func() error {
		interrupt()
		<-t.Context().Done()
		return nil
	})
	if !errors.Is(err, ErrInterrupted) {
		t.Error(err)
	}
}
