package resources

import (
	"encoding/json"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"millrace/node"
	"millrace/test/cluster"
)

// TestHangUp closes the terminal of a server, which sends SIGHUP. The server stops in order,
// unless it was started with nohup, which makes it ignore the signal.
func TestHangUp(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	bin, err := cluster.ServerBinary()
	if err != nil {
		t.Fatal(err)
	}
	for name, script := range map[string]string{"terminal": `exec "$@"`, "nohup": `trap "" HUP; exec "$@"`} {
		if name == "terminal" && signal.Ignored(syscall.SIGHUP) {
			continue // the test itself runs under nohup, and its children inherit that
		}
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			server := exec.Command("sh", "-c", script, "sh", bin, "server", "--data", dir, "--shards", "1", "--ballast", "0",
				"--client-addr", "127.0.0.1:0", "--peer-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--http-addr", "")
			if err := server.Start(); err != nil {
				t.Fatal(err)
			}
			ended := make(chan error, 1)
			go func() { ended <- server.Wait() }()
			defer func() { _ = server.Process.Kill() }()
			addr := listening(t, dir)
			if err := server.Process.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
			if name == "nohup" {
				for range 100 { // each takes a while, in which a server that heeds the signal ends
					if got := cluster.Ask(t, addr, "PING\r\n"); got != "+PONG" {
						t.Fatalf("after the signal: %s", got)
					}
				}
				if err := server.Process.Signal(syscall.SIGTERM); err != nil {
					t.Fatal(err)
				}
			}
			select {
			case err := <-ended:
				if err != nil {
					t.Errorf("the server ended with %v", err)
				}
			case <-time.After(cluster.HealthyTimeout):
				t.Error("the server does not end")
			}
		})
	}
}

// listening waits until a server listens, and returns its address for clients.
func listening(t *testing.T, dir string) string {
	t.Helper()
	for deadline := time.Now().Add(cluster.HealthyTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		b, err := os.ReadFile(filepath.Join(dir, node.AddressesFile))
		var a node.Addresses
		if err == nil && json.Unmarshal(b, &a) == nil {
			return a.Client
		}
	}
	t.Fatal("the server does not listen")
	return ""
}
