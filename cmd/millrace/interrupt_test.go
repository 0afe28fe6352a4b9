package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUntilInterrupted(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	err := untilInterrupted(ctx, func() error {
		interrupt()
		<-t.Context().Done()
		return nil
	})
	if !errors.Is(err, errInterrupted) {
		t.Error(err)
	}
}

func TestOfflineVerbsHearAnInterrupt(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	dir := t.TempDir()
	plan := filepath.Join(dir, "plan.json")
	if err := os.WriteFile(plan, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, verb := range [][]string{{"doctor"}, {"dump"}, {"recover", "survey"}, {"recover", "apply", "--plan", plan}} {
		var stderr bytes.Buffer
		if code := run(ctx, append(verb, "--data", dir), io.Discard, &stderr); code != exitError || !strings.Contains(stderr.String(), errInterrupted.Error()) {
			t.Errorf("%v: exit code %d, %s", verb, code, &stderr)
		}
	}
}
