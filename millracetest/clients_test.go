package millracetest_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/millracetest"
)

func TestClientListOfAllNodes(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), millracetest.StartCluster(t)
	workers := map[string]*redis.Client{}
	for _, addr := range cluster.Addrs() {
		workers[addr] = redis.NewClient(&redis.Options{Addr: addr, DB: 1, ClientName: "worker", PoolSize: 1, ReadTimeout: -1, MaxRetries: -1})
		defer workers[addr].Close()
	}
	for addr, worker := range workers {
		id := worker.ClientID(ctx).Val()
		for at, other := range workers {
			if list, err := other.Do(ctx, "CLIENT", "LIST", "ID", id).Text(); strings.Count(list, "\n") != 1 || !strings.Contains(list, " laddr="+addr+" ") {
				t.Errorf("%s lists client %d of %s as %q, %v", at, id, addr, list, err)
			}
			if at == addr {
				continue
			}
			if n, err := other.ClientKillByFilter(ctx, "ID", fmt.Sprint(id), "SKIPME", "no").Result(); n != 0 || err != nil {
				t.Errorf("%s kills %d clients for an ID of %s, %v", at, n, addr, err)
			}
		}
	}

	cluster.KillLeader("k")
	if list, err := workers[cluster.Addr()].ClientList(ctx).Result(); strings.Count(list, " name=worker ") != 2 {
		t.Errorf("without a node, the list is %q, %v", list, err)
	}

	nc, err := net.Dial("tcp", cluster.Addr())
	if err != nil {
		t.Fatal(err)
	}
	tool := admin.NewConn(ctx, nc, 0)
	defer tool.Close()
	if _, err := tool.Do("SELECT", "1"); err != nil {
		t.Fatal(err)
	}
	if clients, err := tool.Clients(); strings.Count(fmt.Sprint(clients), "worker") != 1 {
		t.Errorf("the tools see %v, %v, and should see one node", clients, err)
	}
}
