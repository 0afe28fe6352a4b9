package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
)

// execute runs a command as main does, and returns its exit code and output.
func execute(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = run(context.Background(), args, &out, &errs)
	return code, out.String(), errs.String()
}

func TestExitCodes(t *testing.T) {
	dir := t.TempDir()
	damaged := t.TempDir()
	if err := os.WriteFile(filepath.Join(damaged, "node.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	foreign := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreign, "letter"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args []string
		code int
		want string // part of the output to stderr
	}{
		{[]string{"--version"}, 0, ""},
		{[]string{}, 0, ""},
		{[]string{"serve"}, 2, `"serve"`},
		{[]string{"server"}, 2, "--data"},
		{[]string{"server", dir}, 2, "takes no"},
		{[]string{"server", "--speed", "9"}, 2, "unknown flag --speed; see millrace server --help"},
		{[]string{"server", "--shrads", "9"}, 2, "did you mean --shards?"},
		{[]string{"server", "--bind=7"}, 2, "did you mean --client-addr?"},
		{[]string{"status", "-x"}, 2, "-x"},
		{[]string{"server", "--shards", "x"}, 2, `--shards: "x" is not a whole number`},
		{[]string{"server", "--shards", "99999999999999999999"}, 2, "--shards: 99999999999999999999 is too large"},
		{[]string{"status", "--timeout", "5"}, 2, `--timeout: "5"`},
		{[]string{"server", "--data", dir, "--log-level", "loud"}, 2, "log-level"},
		{[]string{"server", "--data", dir, "--log-format", "xml"}, 2, "log-format"},
		{[]string{"server", "--data", dir, "--tls-port", "1"}, 2, "tls-port: TLS needs a certificate"},
		{[]string{"server", "--data", dir, "--tls-auth-clients", "maybe"}, 2, "tls-auth-clients"},
		{[]string{"server", "--data", dir, "--peer-tls", "yes"}, 2, "peer-tls: nodes need a certificate"},
		{[]string{"server", "--data", dir, "--tls-cluster", "yes"}, 2, "did you mean --peer-tls?"},
		{[]string{"server", "--data", t.TempDir(), "--tls-cert-file", "none", "--tls-key-file", "none"}, 2, "none: no such file"},
		{[]string{"bench", "--cacert", "x"}, 2, "need --tls"},
		{[]string{"bench", "--tls", "--cacert", "none"}, 2, "--cacert"},
		{[]string{"dev", "--tls", "--port", "0"}, 2, "--tls"},
		{[]string{"server", "--data", damaged}, 12, "node.json"},
		{[]string{"server", "--data", foreign}, 1, "letter"},
		{[]string{"status", "--addr", "no where"}, 2, "HOST:PORT"},
		{[]string{"status", "-o", "xml"}, 2, "xml"},
		{[]string{"status", "--addr", clitest.DeadAddr}, 10, "refused"},
		{[]string{"status", "--ready", "--addr", clitest.DeadAddr}, 10, "refused"},
		{[]string{"status", "--wait", "--timeout", "300ms", "--addr", clitest.DeadAddr}, 10, "refused"},
		{[]string{"dump"}, 2, "--data"},
		{[]string{"dump", "--data", dir, "--part", "half"}, 2, "half"},
		{[]string{"dump", "--data", filepath.Join(dir, "none")}, 1, "node.json"},
		{[]string{"bench", "--addr", clitest.DeadAddr, "--count", "1"}, 1, "refused"},
		{[]string{"bench", "--mode", "fast"}, 1, "fast"},
		{[]string{"bench", "-o", "xml"}, 2, "xml"},
		{[]string{"dev", "-n", "0"}, 2, "-n"},
		{[]string{"dev", "-n", "10"}, 2, "-n"},
	} {
		code, _, stderr := execute(t, tc.args...)
		if code != tc.code || !strings.Contains(stderr, tc.want) {
			t.Errorf("%v: code %d, %q; want %d and %q", tc.args, code, stderr, tc.code, tc.want)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("a refused command left %v", left)
	}
}
