package millracetest_test

import (
	"net"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/millracetest"
	"millrace/node"
)

func connect(t *testing.T, addr, password string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: addr, Password: password, ReadTimeout: -1, MaxRetries: -1})
	t.Cleanup(func() { client.Close() })
	return client
}

func TestStart(t *testing.T) {
	t.Parallel()
	limit, addr := debug.SetMemoryLimit(-1), ""
	t.Run("node", func(t *testing.T) {
		addr = millracetest.Start(t)
		if id, err := connect(t, addr, "").Do(t.Context(), "XADD", "s", "1-1", "a", "b").Text(); id != "1-1" {
			t.Errorf("%q, %v", id, err)
		}
		if info := connect(t, addr, "").Info(t.Context(), "memory").Val(); !strings.Contains(info, "maxmemory:0\r") || strings.Contains(info, "memory_budget:0\r") {
			t.Errorf("INFO must show a budget, and no bound of the data: %s", info)
		}
		if n, err := connect(t, millracetest.Start(t), "").XLen(t.Context(), "s").Result(); n != 0 || err != nil {
			t.Errorf("a second node has %d entries, %v", n, err)
		}
	})
	if now := debug.SetMemoryLimit(-1); now != limit {
		t.Errorf("the memory limit of the test's process changed from %d to %d", limit, now)
	}
}

func TestOption(t *testing.T) {
	t.Parallel()
	const password = "a-long-enough-password"
	addr := millracetest.Start(t, func(c *node.Config) { c.RequirePass = password })
	if err := connect(t, addr, "").XLen(t.Context(), "s").Err(); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Errorf("without the password: %v", err)
	}
	if err := connect(t, addr, password).XLen(t.Context(), "s").Err(); err != nil {
		t.Error(err)
	}
}

func TestKillLeader(t *testing.T) {
	t.Parallel()
	c := millracetest.StartCluster(t)
	addrs := c.Addrs()
	for round := range int64(2) {
		if err := connect(t, c.Addr(), "").Do(t.Context(), "XADD", "orders", "*", "a", "b").Err(); err != nil {
			t.Fatal(err)
		}
		killed := c.KillLeader("orders")
		if conn, err := net.Dial("tcp", killed); err == nil {
			conn.Close()
			t.Fatalf("%s still listens", killed)
		}
		// A read may be repeated. On a busy machine the election can outlast one attempt.
		client := connect(t, c.Addr(), "")
		n, err := client.XLen(t.Context(), "orders").Result()
		for try := 0; err != nil && try < 5; try++ {
			n, err = client.XLen(t.Context(), "orders").Result()
		}
		if n != round+1 {
			t.Fatalf("round %d: %d entries, %v", round, n, err)
		}
		c.Restart()
		if n, err := connect(t, killed, "").XLen(t.Context(), "orders").Result(); n != round+1 || !slices.Equal(addrs, c.Addrs()) {
			t.Fatalf("after the restart: %d entries, %v; addresses %v, before %v", n, err, c.Addrs(), addrs)
		}
	}
}
