package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

func TestClusterUpgrade(t *testing.T) {
	blocked := `{"level":1,"release":"0.1.0","blocked":"node ab runs 0.1.0","mixed":"node ab runs 0.1.0, and node cd runs 0.2.0","nodes":[{"id":"abababababab","release":"0.1.0","levels":"1","alive":true}]}`
	addr := clitest.ClientPort(t, "pass", func(words string) resp.Value {
		switch words {
		case "MILLRACE UPGRADE STATUS":
			return resp.BulkString(blocked)
		case "MILLRACE UPGRADE AUTO on":
			return resp.BulkString(`{"level":2,"release":"0.2.0","auto_finalize":true}`)
		case "MILLRACE UPGRADE FINALIZE":
			return resp.Err("ERR not safe: x")
		}
		return resp.Err("ERR unexpected: " + words)
	})
	secret := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(secret, []byte("pass\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args string
		code int
		want string // part of the output
	}{
		{"status", 0, "abababab  0.1.0    1       true"},
		{"status -o json", 0, `"blocked": "node ab runs 0.1.0"`},
		{"status --wait --timeout 500ms", 10, "not done within 500ms: node ab runs 0.1.0, and node cd"},
		{"status extra", 2, "takes no argument"},
		{"status --addr no:wh:ere", 2, "HOST:PORT"},
		{"status --addr " + clitest.DeadAddr, 1, "refused"},
		{"status --password-file /none", 2, "password-file"},
		{"auto on", 0, "finalized automatically\nall nodes serve level 3"},
		{"auto perhaps", 2, "neither on nor off"},
		{"auto", 2, "one argument"},
		{"finalize --yes", 3, "not safe: x"},
		{"finalize", 2, "add --yes"},
		{"undo", 2, `unknown command "undo"; see millrace cluster upgrade --help`},
		{"", 0, "finalize"},
	} {
		args := []string{"cluster", "upgrade"}
		if tc.args != "" {
			args = append(args, strings.Fields(tc.args)...)
		}
		if len(args) > 2 && tc.args != "undo" {
			args = append([]string{"cluster", "upgrade", args[2], "--addr", addr, "--password-file", secret}, args[3:]...)
		}
		code, stdout, stderr := execute(t, args...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.want) {
			t.Errorf("%q: code %d, %q, %q; want %d and %q", tc.args, code, stdout, stderr, tc.code, tc.want)
		}
	}
	if code, _, stderr := execute(t, "cluster", "upgrade", "status", "--addr", addr); code != cli.ExitDenied || !strings.Contains(stderr, "NOAUTH") {
		t.Errorf("without a password: code %d, %q", code, stderr)
	}
}
