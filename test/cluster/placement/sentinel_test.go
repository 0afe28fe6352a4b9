package placement

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// TestSentinel follows one name through a change of leader, a forged message, a frozen node, a drain and a stop.
// With the scope "node", a node that leads nothing would call itself a replica.
func TestSentinel(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	ctx := t.Context()
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--sentinel-names=jobs=2", "--keyspace-scope=node", "--sentinel-addr=127.0.0.1:0"}})
	cluster.WaitReplicas(t, c, 3)
	ask := func(n *cluster.Node) *redis.SentinelClient {
		s := redis.NewSentinelClient(&redis.Options{Addr: n.Addr.Client, ReadTimeout: cluster.HealthyTimeout})
		t.Cleanup(func() { s.Close() })
		return s
	}
	masterAt := func(n *cluster.Node) *cluster.Node {
		addr, err := ask(n).GetMasterAddrByName(ctx, "jobs").Result()
		if err != nil {
			t.Fatal(err)
		}
		return c.Nodes[slices.Index(c.Addrs(), strings.Join(addr, ":"))]
	}
	first := masterAt(c.Nodes[0])
	second, third := cluster.Others(c, first)[0], cluster.Others(c, first)[1]
	switches := ask(third).Subscribe(ctx, "+switch-master")
	defer switches.Close()
	if _, err := switches.Receive(ctx); err != nil {
		t.Fatal(err)
	}
	awaitSwitch := func(from *cluster.Node) *cluster.Node {
		got, err := switches.ReceiveTimeout(ctx, cluster.HealthyTimeout)
		to := masterAt(third)
		want := strings.ReplaceAll("jobs "+from.Addr.Client+" "+to.Addr.Client, ":", " ")
		if m, ok := got.(*redis.Message); !ok || m.Payload != want || to == from {
			t.Fatalf("%v, %v; want %s", got, err, want)
		}
		return to
	}
	app := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "jobs", SentinelAddrs: c.Addrs(), PoolSize: 1})
	defer app.Close()
	id := app.ClientID(ctx).Val()

	cluster.Eventually(t, "the transfer", func() bool {
		cluster.Operate(first, "SHARD TRANSFER 1 "+second.ID())
		return c.Leader(first, 1) == second
	})
	for _, n := range c.Nodes {
		if masterAt(n) != first {
			t.Errorf("at node %d, the name has followed the leader", n.Index+1)
		}
	}
	if role := fmt.Sprint(app.Do(ctx, "ROLE").Val()); !strings.HasPrefix(role, "[master") || app.ClientID(ctx).Val() != id {
		t.Errorf("the role is %s, or the connection is a new one", role)
	}

	const forged = "jobs 127.0.0.1 1 127.0.0.1 2"
	if app.Publish(ctx, "+switch-master", forged).Err() == nil || ask(first).Failover(ctx, "jobs").Err() == nil {
		t.Error("a client may move the name")
	}
	if err := app.Eval(ctx, "return redis.call('PUBLISH', '+switch-master', ARGV[1])", []string{"k"}, forged).Err(); err != nil {
		t.Fatal(err)
	}

	c.Pause(first)
	next := awaitSwitch(first)
	c.Resume(first)
	cluster.Eventually(t, "the drain", func() bool { return strings.HasPrefix(cluster.Operate(third, "NODE DRAIN "+next.ID()), "[") })
	last := awaitSwitch(next)
	cluster.Eventually(t, "a write", func() bool { return app.RPush(ctx, "q", "job").Err() == nil })

	// The node that stops publishes its own switch before it closes the connection.
	cluster.Operate(third, "NODE UNDRAIN "+next.ID())
	c.WaitHealthy()
	port := redis.NewSentinelClient(&redis.Options{Addr: last.Addr.Sentinel, ReadTimeout: cluster.HealthyTimeout})
	defer port.Close()
	if listed := fmt.Sprint(port.Sentinels(ctx, "jobs").Val()); !strings.Contains(listed, strings.TrimPrefix(next.Addr.Sentinel, "127.0.0.1")) {
		t.Errorf("%s is not among %s", next.Addr.Sentinel, listed)
	}
	farewell := port.Subscribe(ctx, "+switch-master")
	defer farewell.Close()
	if _, err := farewell.Receive(ctx); err != nil {
		t.Fatal(err)
	}
	c.Terminate(last)
	if _, err := farewell.ReceiveTimeout(ctx, cluster.HealthyTimeout); err != nil {
		t.Errorf("no switch before the close: %v", err)
	}
}

// A worker without a timeout waits on a node that loses the others. Only a closed connection sends it elsewhere.
func TestDeposedMasterClosesWorkers(t *testing.T) {
	if !cluster.RunInLab(t) {
		return
	}
	lab := cluster.OpenLab(t, 3)
	c := lab.Start(cluster.Options{Shards: 1})
	masterAt := func(n *cluster.Node) string {
		s := redis.NewSentinelClient(&redis.Options{Addr: n.Addr.Client, Password: cluster.Password, ReadTimeout: cluster.HealthyTimeout})
		defer s.Close()
		return strings.Join(s.GetMasterAddrByName(t.Context(), "mymaster").Val(), ":")
	}
	master := c.Nodes[slices.Index(c.Addrs(), masterAt(c.Nodes[0]))]
	if got := masterAt(master); got != master.Addr.Client {
		t.Fatalf("the master names %q", got)
	}
	worker := redis.NewClient(&redis.Options{Addr: master.Addr.Client, Password: cluster.Password, DB: 1, MaxRetries: -1})
	defer worker.Close()
	ended := make(chan error, 1)
	go func() { ended <- worker.BRPop(t.Context(), 0, "jobs").Err() }()
	cluster.Eventually(t, "the worker waits", func() bool { return strings.Contains(worker.Info(t.Context(), "clients").Val(), "blocked_clients:1") })
	lab.Cut([]*cluster.Node{master}, cluster.Others(c, master))
	cluster.Eventually(t, "the pop ends", func() bool { return len(ended) > 0 })
	if err := <-ended; !errors.Is(err, io.EOF) || !slices.Contains(c.Addrs(), masterAt(master)) || masterAt(master) == master.Addr.Client {
		t.Errorf("the pop ends with %v, and the node names %q", err, masterAt(master))
	}
}
