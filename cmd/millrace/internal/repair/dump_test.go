package repair

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"millrace/node"
)

// TestDump shows that the directory of a stopped node can be printed, in part and in full.
func TestDump(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	cfg := node.DefaultConfig()
	cfg.DataDir, cfg.MemoryBytes, cfg.Shards = dir, node.MinMemoryBytes, 1
	cfg.ClientAddr, cfg.PeerAddr, cfg.GossipAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", ""
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := execute(t, "dump", "--data", dir); code != 1 || !strings.Contains(stderr, "in use") {
		t.Errorf("while it runs: code %d, %s", code, stderr)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	for ; n.Ready() != nil; time.Sleep(5 * time.Millisecond) {
		select {
		case err := <-done:
			t.Fatal(err)
		default:
		}
	}
	stop()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for part, want := range map[string][]string{
		"all": {"node_id", "# raftlog", "# state", "map "}, "log": {"# raftlog", "FOUND"}, "state": {"# state", "map "},
	} {
		code, out, stderr := execute(t, "dump", "--data", dir, "--part", part)
		for _, w := range want {
			if code != 0 || !strings.Contains(out, w) {
				t.Errorf("%s: code %d, %q not in %s%s", part, code, w, out, stderr)
			}
		}
		if part == "log" && strings.Contains(out, "# state") || part == "state" && strings.Contains(out, "# raftlog") {
			t.Errorf("%s prints more:\n%s", part, out)
		}
	}
	if code, out, _ := execute(t, "dump", "--data", dir, "--limit", "1"); code != 0 || !strings.Contains(out, "and more") {
		t.Errorf("code %d\n%s", code, out)
	}
	if err := os.RemoveAll(filepath.Join(dir, "state")); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := execute(t, "dump", "--data", dir); code != 1 || !strings.Contains(stderr, "no database") {
		t.Errorf("without the state: code %d, %s", code, stderr)
	}
}
