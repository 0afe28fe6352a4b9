package operation

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"millrace/test/cluster"
)

// TestReplaceSecret replaces the cluster secret with millrace cluster secret rotate, which is interrupted once, while
// clients write. No write is refused. Then a node that knows the new secret only starts again.
func TestReplaceSecret(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const old = "the secret before"
	dir := t.TempDir()
	file := func(i int) string { return filepath.Join(dir, fmt.Sprint("secret-", i)) }
	put := func(i int, lines ...string) {
		t.Helper()
		if err := os.WriteFile(file(i)+".new", []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file(i)+".new", file(i)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 {
		put(i, old)
	}
	c := cluster.Start(t, cluster.Options{Shards: 3, Hosts: func(i int) cluster.Host {
		return cluster.Host{Args: []string{"--cluster-secret-file", file(i)}, Start: ownSession}
	}})
	l := cluster.StartLoad("secret", 6, c.Nodes[0].Addr.Client, c.Nodes[1].Addr.Client, c.Nodes[2].Addr.Client)
	rotate := func(args ...string) (int, string) {
		code, out, err := c.Run(append([]string{"cluster", "secret", "rotate", "--addr", c.Addrs()[0], file(0), file(1)}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return code, out
	}

	// The third node has a file on another machine, as far as the command knows.
	code, out := rotate("--timeout", "15s")
	if late := fmt.Sprintf("not done within 15s: node %.8s (%s) has the old secret alone\n", c.Nodes[2].ID(), c.Addrs()[2]); code != 10 || !strings.Contains(out, "step 1 of 3: ") || !strings.HasSuffix(out, late) {
		t.Errorf("without a copy for node 3: exit code %d; want 10 and %q\n%s", code, late, out)
	}
	if n := differ(t, c, c.Nodes[0]); n != 1 {
		t.Errorf("the status names %d nodes with other secrets, want 1", n)
	}
	stop, copied := make(chan struct{}), make(chan struct{})
	go func() { // the operator, who copies the file as the command says
		defer close(copied)
		for {
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
			}
			if b, err := os.ReadFile(file(0)); err == nil {
				err = os.WriteFile(file(2)+".new", b, 0o600)
				if err = errors.Join(err, os.Rename(file(2)+".new", file(2))); err != nil {
					t.Error(err)
				}
			}
		}
	}()
	code, out = rotate()
	close(stop)
	<-copied
	if code != 0 || strings.Count(out, "step ") != 3 || !strings.Contains(out, "done: ") {
		t.Fatalf("exit code %d\n%s", code, out)
	}
	b, err := os.ReadFile(file(2))
	fresh := strings.TrimSpace(string(b))
	if err != nil || strings.Contains(fresh, old) || len(fresh) < 40 || strings.Contains(out, fresh) {
		t.Fatalf("the new secret is %q, %v\n%s", b, err, out)
	}
	if _, err := os.Stat(file(0) + ".new"); err == nil {
		t.Error("the file with the new secret is left")
	}
	for _, err := range l.Errors() {
		t.Errorf("a write failed: %v", err)
	}
	for _, n := range c.Nodes {
		if strings.Contains(c.LogTail(n, 1<<20), "decrypt") {
			t.Errorf("node %d could not read a packet\n%s", n.Index+1, c.LogTail(n, 30))
		}
	}
	put(1, fresh, "short")
	c.Nodes[1].Signal(syscall.SIGHUP)
	cluster.Eventually(t, "node 2 refuses a short secret", func() bool {
		return strings.Contains(c.LogTail(c.Nodes[1], 1<<20), "cannot be used, so those before stay in use")
	})
	cluster.RestartInOrder(c, c.Nodes[0])
	l.End(t, c)
}

// differ returns how many nodes have other cluster secrets than n, as its status says.
func differ(t *testing.T, c *cluster.Cluster, n *cluster.Node) int {
	t.Helper()
	st, err := c.Status(n)
	if err != nil {
		t.Fatal(err) // a change of the secret must not make the cluster unhealthy
	}
	return strings.Count(st.Why(), "other cluster secrets")
}
