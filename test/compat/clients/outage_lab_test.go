package clients

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/node"
	"millrace/test/chaos/netlab"
	"millrace/test/cluster"
)

var inLab = flag.Bool("lab", false, "run in namespaces; TestOutages starts itself with this flag")

const (
	labPassword = "password-of-the-lab" // nodes that are not on loopback need one
	masterName  = "mymaster"
)

// enterLab runs the tests again in namespaces of their own, and exits with their code. It returns only in these namespaces.
func enterLab() {
	inside, code, err := netlab.Enter()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	if !inside {
		os.Exit(code)
	}
}

// rerunInLab runs the test in a new process with -lab. The server is built first, because the lab reaches no module proxy.
func rerunInLab(t *testing.T) {
	server := filepath.Join(t.TempDir(), "millrace")
	if err := cluster.Build(server); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v", "-test.timeout", "10m", "-installed", "-lab")
	cmd.Env = append(os.Environ(), "TEST_SERVER="+server)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}

// lab is a cluster of three nodes, each on a host of its own. The clients run on host 0, and always reach all nodes.
type lab struct {
	*cluster.Cluster
	network *netlab.Lab
}

func openLab(t *testing.T) *lab {
	network, err := netlab.Open(4, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { network.Close() })
	t.Setenv("REDISCLI_AUTH", labPassword)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(labPassword), 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{
		Shards:    3,
		HTTPToken: labPassword,
		Args:      []string{"--cluster-secret-file", secret, "--http-token-file", secret, "--requirepass-file", secret},
		Hosts: func(i int) cluster.Host {
			at := func(port int) string { return fmt.Sprintf("%v:%d", netlab.Addr(i+1), port) }
			return cluster.Host{
				Addr:  node.Addresses{Client: at(6379), Peer: at(7947), Gossip: at(7946), HTTP: at(9646)},
				Start: func(cmd *exec.Cmd) error { return network.Start(i+1, cmd) },
			}
		},
	})
	return &lab{c, network}
}

// cutOff drops all packets between n and the other nodes, until the network is healed.
func (l *lab) cutOff(n *cluster.Node) {
	for _, other := range l.others(n) {
		l.network.SetBoth(n.Index+1, other.Index+1, netlab.Link{Cut: true})
	}
}

func (l *lab) others(n *cluster.Node) []*cluster.Node {
	return slices.Delete(slices.Clone(l.Nodes), n.Index, n.Index+1)
}

// connect returns a plain client of n, which the caller closes.
func (l *lab) connect(n *cluster.Node) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: n.Addr.Client, Password: labPassword, ReadTimeout: 20 * time.Second})
}

// master returns the node that the Sentinels name.
func (l *lab) master(t *testing.T) *cluster.Node {
	c := l.connect(l.Nodes[0])
	defer c.Close()
	addr, err := c.Do(t.Context(), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", masterName).StringSlice()
	if err != nil {
		t.Fatal(err)
	}
	return l.Nodes[slices.Index(l.Addrs(), net.JoinHostPort(addr[0], addr[1]))]
}

// tagLedBy returns a hash tag whose shard n leads. It waits until each node leads one shard, so that no leadership moves afterwards.
func (l *lab) tagLedBy(t *testing.T, n *cluster.Node) string {
	c := l.connect(n)
	defer c.Close()
	led := map[string]redis.ClusterSlot{}
	for deadline := time.Now().Add(cluster.HealthyTimeout); len(led) < len(l.Nodes); time.Sleep(pause) {
		ranges, err := c.ClusterSlots(t.Context()).Result() //nolint:staticcheck // cluster clients route by it
		if time.Now().After(deadline) {
			t.Fatalf("not every node leads a shard: %v, %v", ranges, err)
		}
		clear(led)
		for _, r := range ranges {
			led[r.Nodes[0].Addr] = r
		}
	}
	slots := led[n.Addr.Client]
	for i := 0; ; i++ {
		tag := fmt.Sprintf("{%d}", i)
		slot, err := c.ClusterKeySlot(t.Context(), tag).Result()
		if err != nil {
			t.Fatal(err)
		}
		if slots.Start <= int(slot) && int(slot) <= slots.End {
			return tag
		}
	}
}
