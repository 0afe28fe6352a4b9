package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/resp"
)

// clientPort answers each connection like a node on which reply runs MILLRACE. It returns its
// address.
func clientPort(t *testing.T, password string, reply func(words string) resp.Value) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() { // ends with l
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			in, authed := resp.NewReader(nc, resp.DefaultLimits), password == ""
			for {
				argv, err := in.ReadCommand()
				if err != nil {
					break
				}
				v := resp.Err("NOAUTH Authentication required.")
				switch {
				case string(argv[0]) == "AUTH":
					authed = string(argv[1])+" "+string(argv[2]) == "default "+password
					v = resp.OK
				case authed:
					words := make([]string, len(argv))
					for i, w := range argv {
						words[i] = string(w)
					}
					v = reply(strings.Join(words, " "))
				}
				if string(v.Str) == string(hangUp.Str) {
					nc.Close()
					break
				}
				_, _ = nc.Write(resp.Encode(v, 2))
			}
			nc.Close()
		}
	}()
	return l.Addr().String()
}

func TestClusterUpgrade(t *testing.T) {
	blocked := `{"level":1,"release":"0.1.0","blocked":"node ab runs 0.1.0","mixed":"node ab runs 0.1.0, and node cd runs 0.2.0","nodes":[{"id":"abababababab","release":"0.1.0","levels":"1","alive":true}]}`
	addr := clientPort(t, "pass", func(words string) resp.Value {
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
		{"status --addr " + deadAddr, 1, "refused"},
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
	if code, _, stderr := execute(t, "cluster", "upgrade", "status", "--addr", addr); code != exitDenied || !strings.Contains(stderr, "NOAUTH") {
		t.Errorf("without a password: code %d, %q", code, stderr)
	}
}

// hangUp is the reply in whose place a clientPort closes the connection.
var hangUp = resp.Err("HANGUP")
