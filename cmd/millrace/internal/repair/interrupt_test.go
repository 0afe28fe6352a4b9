package repair

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/cli"
)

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
		if code := run(ctx, append(verb, "--data", dir), io.Discard, &stderr); code != cli.ExitError || !strings.Contains(stderr.String(), cli.ErrInterrupted.Error()) {
			t.Errorf("%v: exit code %d, %s", verb, code, &stderr)
		}
	}
}
