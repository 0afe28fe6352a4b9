package cluster

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/node"
	"millrace/resp"
)

// TestRotateSteps starts the command in each state that a break can leave. test/cluster has the
// same with real nodes.
func TestRotateSteps(t *testing.T) {
	const old, fresh = "the secret before", "the secret after it"
	dir := t.TempDir()
	file := filepath.Join(dir, "secret")
	read := func(path string) string {
		b, err := os.ReadFile(path)
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(b))
	}
	var alive atomic.Bool
	addr := clitest.ClientPort(t, "", func(words string) resp.Value { // of a node that reads the file at once
		lines := strings.Split(read(file), "\n")
		mark := node.SecretsMark([]byte(lines[0]), []byte(strings.Join(lines[1:], "")))
		n := node.NodeSecrets{ID: "abababababab", Addr: "host:1", Alive: alive.Load()}
		for i, w := range strings.Fields(words)[3:] {
			if w == mark {
				n.Match = i + 1
			}
		}
		b, err := json.Marshal([]node.NodeSecrets{n})
		if err != nil || strings.Contains(words, old) || strings.Contains(words, fresh) {
			return resp.Err("ERR unexpected: " + words)
		}
		return resp.Bulk(b)
	})
	for _, tc := range []struct {
		name, content, made string // files before the start
		args                string
		down                bool
		code                int
		want                string // part of the output
		left                string // in the file; empty: a new secret
	}{
		{"begin", old, "", "", false, 0, "step 1 of 3", ""},
		{"after the new secret was made", old, fresh, "", false, 0, "step 1 of 3", fresh},
		{"in step 1", old + "\n" + fresh, fresh, "", false, 0, "step 1 of 3", fresh},
		{"in step 2", fresh + "\n" + old, fresh, "", false, 0, "step 2 of 3", fresh},
		{"in step 3", fresh, fresh, "", false, 0, "step 3 of 3", fresh},
		{"a node is down", old, fresh, "--timeout 900ms", true, 10, "node abababab (host:1) cannot be reached", old},
		{"status in step 2", fresh + "\n" + old, fresh, "--status", false, 0, "abababab  host:1   uses the new secret and accepts the old one", fresh + "\n" + old},
		{"status before", old, "", "--status -o json", false, 0, `"step": 0`, old},
		{"the new secret is missing", old + "\n" + fresh, "", "", false, 2, "--new-secret-file", old + "\n" + fresh},
		{"a named file is missing", old, "", "--new-secret-file /none", false, 1, "/none", old},
		{"short", old, "short", "", false, 2, "at least 16", old},
	} {
		t.Run(tc.name, func(t *testing.T) {
			alive.Store(!tc.down)
			for path, content := range map[string]string{file: tc.content, file + ".new": tc.made} {
				if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
					t.Fatal(err)
				}
				if content != "" {
					if err := os.WriteFile(path, []byte(content+"\n"), 0o600); err != nil {
						t.Fatal(err)
					}
				}
			}
			code, stdout, stderr := execute(t, append([]string{"cluster", "secret", "rotate", "--addr", addr, file}, strings.Fields(tc.args)...)...)
			if out := stdout + stderr; code != tc.code || !strings.Contains(out, tc.want) || strings.Contains(out, old) || strings.Contains(out, fresh) {
				t.Errorf("exit code %d, want %d and %q:\n%s", code, tc.code, tc.want, out)
			}
			left := read(file)
			if tc.left != "" && left != tc.left || tc.left == "" && (len(left) != 44 || left == old) {
				t.Errorf("the file has %q, want %q", left, tc.left)
			}
			if _, err := os.Stat(file + ".new"); tc.code == 0 && tc.args == "" && err == nil {
				t.Error("the file with the new secret is left")
			}
		})
	}
	if code, _, stderr := execute(t, "cluster", "secret", "rotate"); code != 2 || !strings.Contains(stderr, "needs the file") {
		t.Errorf("without a file: exit code %d, %q", code, stderr)
	}
}
