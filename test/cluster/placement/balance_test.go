package placement

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestShardPlacement moves the leadership and a replica of a shard by hand. A pinned shard stays there. Whatever would leave a shard worse
// off is refused.
func TestShardPlacement(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 4, Shards: 1})
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	shard := func() admin.ShardStatus {
		shards, err := cluster.ShardAction(cl, "LIST")
		if err != nil || len(shards) != 1 {
			t.Fatal(shards, err)
		}
		return shards[0]
	}
	nodesOf := func(s admin.ShardStatus) (ids []string) {
		for _, r := range s.Replicas {
			ids = append(ids, r.Node)
		}
		return ids
	}
	var before admin.ShardStatus
	cluster.Eventually(t, "three replicas vote", func() bool {
		before = shard()
		return len(before.Replicas) == 3 && before.Unsettled == "" && before.Leader == before.Preferred
	})
	has := nodesOf(before)
	outside := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return !slices.Contains(has, n.ID()) })].ID()
	other := has[slices.IndexFunc(has, func(id string) bool { return id != before.Leader })]

	for _, tc := range []struct {
		words []any
		want  string
	}{
		{[]any{"TRANSFER", 1, outside}, "ERR not safe: node " + outside[:8] + " has no replica of shard 1; millrace shard move"},
		{[]any{"MOVE", 1, has[0], has[1]}, "ERR not safe: node " + has[1][:8] + " has a replica of shard 1 already"},
		{[]any{"MOVE", 1, outside, has[1]}, "ERR node " + outside[:8] + " has no replica of shard 1"},
		{[]any{"MOVE", 1, has[1], "nowhere"}, "ERR no node is called"},
		{[]any{"SPLIT", 1, "LOAD"}, "ERR shard 1 has too few calls"},
		{[]any{"PIN", 7}, `ERR no shard "7"`},
		{[]any{"MOVE", 1}, "ERR unknown subcommand or wrong number of arguments"},
	} {
		if _, err := cluster.ShardAction(cl, tc.words...); err == nil || !strings.HasPrefix(err.Error(), tc.want) {
			t.Errorf("%v: %v, want %s", tc.words, err, tc.want)
		}
	}

	act := func(words ...any) {
		if _, err := cluster.ShardAction(cl, words...); err != nil {
			t.Fatal(words, err)
		}
	}
	act("TRANSFER", 1, other)
	cluster.Eventually(t, "the chosen node leads", func() bool { return shard().Leader == other })
	act("MOVE", 1, before.Leader, outside)
	cluster.Eventually(t, "the replica has moved", func() bool {
		s := shard()
		return s.Unsettled == "" && s.Pinned && slices.Contains(nodesOf(s), outside) && !slices.Contains(nodesOf(s), before.Leader)
	})
	act("UNPIN", 1)
	cluster.Eventually(t, "the pin is gone", func() bool { return !shard().Pinned })
}

// TestCloseClients closes the clients of a drained node one after the other. Each gets the answers to its commands first.
func TestCloseClients(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cl, own := cluster.NewClient(c.Nodes[0].Addr.Client), cluster.NewClient(c.Nodes[1].Addr.Client)
	defer cl.Close()
	defer own.Close()
	if err := cluster.NodeAction(own, "CLOSE", 1); err == nil || !strings.Contains(err.Error(), "is not drained") {
		t.Errorf("a node that is not drained closes clients: %v", err)
	}
	const clients = 4
	conns := make([]net.Conn, clients)
	for i := range conns {
		nc, err := net.Dial("tcp", c.Nodes[1].Addr.Client)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		conns[i] = nc
	}
	cluster.Eventually(t, "the node is drained", func() bool { return cluster.NodeAction(cl, "DRAIN", c.Nodes[1].ID()) == nil })
	cluster.Eventually(t, "the node knows it", func() bool { return cluster.NodeAction(own, "CLOSE", 0) == nil })
	for _, nc := range conns {
		if _, err := nc.Write([]byte("INCR n\r\n")); err != nil {
			t.Fatal(err)
		}
	}
	// A silent connection may be closed just as a command arrives, which is then not begun.
	cluster.Eventually(t, "the commands have run", func() bool { return cl.IncrBy(t.Context(), "n", 0).Val() == clients })
	cluster.Eventually(t, "no old client is left", func() bool {
		left, err := own.Do(context.Background(), "MILLRACE", "NODE", "CLOSE", 1).Text()
		return err == nil && (left == "1" || left == "0") // the connection that asks, unless it is closed itself
	})
	for i, nc := range conns {
		nc.SetReadDeadline(time.Now().Add(5 * time.Second))
		buf := make([]byte, 64)
		n, err := nc.Read(buf)
		if err != nil || buf[0] != ':' {
			t.Errorf("client %d: %q, %v", i, buf[:n], err)
			continue
		}
		if n, err := nc.Read(buf); n > 0 || err == nil {
			t.Errorf("client %d is still connected: %q", i, buf[:n])
		}
	}
}

// TestForgetLost gives up the replicas of a dead node in a cluster that has no other node for them. That is refused while
// the node lives, and when its data may be the last.
func TestForgetLost(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 2})
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	cluster.WaitReplicas(t, c, 3) // the cluster map as well: it begins on one node
	gone, last := c.Nodes[2], c.Nodes[1]
	if err := cluster.NodeAction(cl, "FORGET", gone.ID(), "LOST"); err == nil || !strings.Contains(err.Error(), "is alive") {
		t.Errorf("a living node is lost: %v", err)
	}
	c.Kill(gone)
	cluster.Eventually(t, "the dead node is missed", func() bool {
		err := cluster.NodeAction(cl, "FORGET", gone.ID())
		return err != nil && strings.Contains(err.Error(), "may still need its replica")
	})
	if err := cluster.NodeAction(cl, "FORGET", gone.ID(), "LOST"); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, "all shards have two replicas", func() bool {
		st, _ := c.Status(c.Nodes[0])
		return cluster.LacksOnlyNodes(st) && !slices.ContainsFunc(st.Nodes, func(n admin.NodeStatus) bool { return n.ID == gone.ID() }) &&
			!slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return s.ID > 0 && len(s.Replicas) != 2 })
	})
	if err := cl.Set(t.Context(), "k", "v", 0).Err(); err != nil {
		t.Error(err)
	}
	cluster.MustExec(t, 0, "cluster", "set", "replicas", "2", "--allow-fewer-replicas", "--wait", "--addr", last.Addr.Client)
	c.WaitHealthy()
	c.Kill(last)
	cluster.Eventually(t, "the last copies are not given up", func() bool {
		err := cluster.NodeAction(cl, "FORGET", last.ID(), "LOST")
		return err != nil && strings.Contains(err.Error(), "has no leader, so that the data of node")
	})
}
