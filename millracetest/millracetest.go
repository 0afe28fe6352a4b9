// Package millracetest runs real Millrace nodes inside the process of a Go test. It needs no binary and no container.
//
//	addr := millracetest.Start(t)         // one node
//	c := millracetest.StartCluster(t)     // three nodes
//	c.KillLeader("orders")
//
// The nodes listen on free ports of 127.0.0.1, need no password, and keep their data in t.TempDir. They stop when
// the test ends, and their warnings are logged if it has failed. Tests may run in parallel. As in a server, a
// disk that fails ends the process.
package millracetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/node"
)

// waitTimeout bounds each wait for the cluster. It is long, because tests often run on busy machines.
const waitTimeout = time.Minute

// An Option changes the configuration of each node before it starts:
//
//	millracetest.Start(t, func(c *node.Config) { c.RequirePass = "a-long-password" })
type Option func(*node.Config)

// Start starts one node, waits until it serves commands, and returns its address as HOST:PORT.
func Start(t testing.TB, options ...Option) string {
	t.Helper()
	return start(t, 1, options).Addr()
}

// Cluster is three nodes, each with a replica of every shard. Call its methods from the goroutine of the test, because they may call t.Fatal.
type Cluster struct {
	t       testing.TB
	members []*member
}

// StartCluster starts three nodes, and waits until each shard has a leader and three replicas.
func StartCluster(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	return start(t, 3, options)
}

func start(t testing.TB, size int, options []Option) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	for i := range size {
		m := newMember(t, i+1)
		m.cfg.BootstrapExpect, m.cfg.Replicas, m.cfg.Shards = size, size, size
		for _, earlier := range c.members {
			m.cfg.Join = append(m.cfg.Join, earlier.cfg.GossipAddr)
		}
		for _, option := range options {
			option(&m.cfg)
		}
		m.start()
		c.members = append(c.members, m)
	}
	c.await("the nodes did not start", c.whole)
	return c
}

// Addr returns the address of a node that runs. Any node serves every command.
func (c *Cluster) Addr() string { return c.running()[0].cfg.ClientAddr }

// Addrs returns the addresses of all three nodes, also of a killed one. They never change.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, m := range c.members {
		addrs = append(addrs, m.cfg.ClientAddr)
	}
	return addrs
}

// KillLeader stops the node that leads the shard of key, and returns its address. The node hands nothing over: its
// clients lose their connections, and writes that were under way may be in doubt. KillLeader does not wait for the
// election, so that the test meets it. Commands to the other nodes wait for the new leader, which takes up to 4 s.
//
// Only one node can be away, because the other two are the majority. Call Restart before the next KillLeader.
func (c *Cluster) KillLeader(key string) string {
	c.t.Helper()
	if len(c.running()) < len(c.members) {
		c.t.Fatal("millracetest: a node is killed already, and without a second one no majority would be left; call Restart first")
	}
	var leader *member
	c.await("the shard of the key has no leader", func(ctx context.Context) error {
		if leader = c.leader(ctx, int(kv.Slot([]byte(key)))); leader == nil {
			return errors.New("no leader answers")
		}
		return nil
	})
	leader.stop()
	return leader.cfg.ClientAddr
}

// Restart starts the killed node again, with its data and its address, and waits until it has caught up.
// It does nothing if all nodes run.
func (c *Cluster) Restart() {
	c.t.Helper()
	for _, m := range c.members {
		if m.node == nil {
			m.start()
		}
	}
	c.await("the node did not come back", c.whole)
}

func (c *Cluster) running() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.node == nil })
}

// leader returns the member that leads the shard of a slot, or nil.
func (c *Cluster) leader(ctx context.Context, slot int) *member {
	status := c.members[0].node.Status(ctx)
	i := slices.IndexFunc(status.Shards, func(s admin.ShardStatus) bool { return s.ID != 0 && s.FirstSlot <= slot && slot <= s.LastSlot })
	if i < 0 {
		return nil
	}
	for _, m := range c.members {
		if m.node.Status(ctx).NodeID == status.Shards[i].Leader {
			return m
		}
	}
	return nil
}

// whole returns nil if each node serves clients and has its replicas, so that any one node may fail.
func (c *Cluster) whole(ctx context.Context) error {
	for _, m := range c.members {
		if err := errors.Join(m.node.Ready(), m.node.CaughtUp(ctx)); err != nil {
			return fmt.Errorf("node %d: %w", m.number, err)
		}
	}
	for _, s := range c.members[0].node.Status(ctx).Shards {
		if s.Leader == "" || s.Unsettled != "" {
			return fmt.Errorf("shard %d lacks its leader or a replica: %s", s.ID, s.Unsettled)
		}
	}
	return nil
}

// await repeats check until it returns nil, and fails the test after waitTimeout.
func (c *Cluster) await(failure string, check func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	for err := check(ctx); err != nil; err = check(ctx) {
		if ctx.Err() != nil {
			c.t.Fatalf("millracetest: %s within %v: %v", failure, waitTimeout, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
