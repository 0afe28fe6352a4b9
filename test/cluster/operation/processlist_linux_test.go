package operation

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// A node takes the password from its arguments, and other users of the machine do not find it there.
func TestPasswordLeavesProcessList(t *testing.T) {
	const given = "a password among the arguments"
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("the secret of the cluster"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--cluster-secret-file", secret, "--requirepass", given}}).Nodes[0]
	client := redis.NewClient(&redis.Options{Addr: n.Addr.Client, Password: given})
	defer client.Close()
	if err := client.Ping(t.Context()).Err(); err != nil {
		t.Error(err)
	}
	shown, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.PID()))
	if err != nil || strings.Contains(string(shown), given) || !strings.Contains(string(shown), "--requirepass") {
		t.Errorf("the process list shows %q, %v", shown, err)
	}
}
