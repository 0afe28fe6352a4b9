package transfer

import (
	"context"
	"io"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m) }

// run runs a verb of this package as the program does, and returns its exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	verbs := cli.NewSection("Verbs:", BackupCommand(), ExportCommand(), ImportCommand(), MirrorCommand())
	return cli.Run(ctx, cli.Root(verbs), args, stdout, stderr)
}

// execute is run, and also returns the output.
func execute(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	code = run(t.Context(), args, &out, &errs)
	return code, out.String(), errs.String()
}
