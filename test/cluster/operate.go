package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
)

// Operate runs MILLRACE with the words of line on n, and returns its reply or refusal.
func Operate(n *Node, line string) string {
	cl := NewClient(n.Addr.Client)
	defer cl.Close()
	argv := []any{"MILLRACE"}
	for word := range strings.FieldsSeq(line) {
		argv = append(argv, word)
	}
	ctx, cancel := context.WithTimeout(context.Background(), ListenTimeout)
	defer cancel()
	text, err := cl.Do(ctx, argv...).Text()
	if err != nil {
		return err.Error()
	}
	return text
}

// MustOperate repeats a subcommand of MILLRACE until it is accepted.
func MustOperate(t *testing.T, n *Node, line string) {
	t.Helper()
	Eventually(t, line, func() bool { return !strings.HasPrefix(Operate(n, line), "ERR") })
}

// ShardAction runs a subcommand of MILLRACE SHARD, and returns the shards after it.
func ShardAction(cl *redis.Client, words ...any) (shards []admin.ShardStatus, err error) {
	text, err := cl.Do(context.Background(), append([]any{"MILLRACE", "SHARD"}, words...)...).Text()
	if err == nil {
		err = json.Unmarshal([]byte(text), &shards)
	}
	return shards, err
}

// NodeAction runs a subcommand of MILLRACE NODE.
func NodeAction(cl *redis.Client, words ...any) error {
	return cl.Do(context.Background(), append([]any{"MILLRACE", "NODE"}, words...)...).Err()
}

// SplitOne asks a node to split the largest shard by slots. It returns the shard, and false if the
// node refused.
func SplitOne(n *Node) (id uint32, ok bool) {
	cl := NewClient(n.Addr.Client)
	defer cl.Close()
	text, err := cl.Do(context.Background(), "MILLRACE", "SHARD", "LIST").Text()
	var shards []admin.ShardStatus
	if err != nil || json.Unmarshal([]byte(text), &shards) != nil || len(shards) == 0 {
		return 0, false
	}
	s := slices.MaxFunc(shards, func(a, b admin.ShardStatus) int { return (a.LastSlot - a.FirstSlot) - (b.LastSlot - b.FirstSlot) })
	return s.ID, cl.Do(context.Background(), "MILLRACE", "SHARD", "SPLIT", s.ID).Err() == nil
}

// SplitDone reports whether the status of node n has heirs in the place of a shard, all with leaders.
func SplitDone(c *Cluster, n *Node, id uint32) bool {
	st, err := c.Status(n)
	return err == nil && len(st.Shards) > 1 && !slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return s.ID == id || s.Leader == "" })
}

// SplitNext splits the widest shard, and waits until its heirs have leaders.
func SplitNext(t *testing.T, c *Cluster) {
	t.Helper()
	var id uint32
	Eventually(t, "a split begins", func() (ok bool) { id, ok = SplitOne(c.Nodes[0]); return ok })
	Eventually(t, "the shard is split", func() bool { return SplitDone(c, c.Nodes[0], id) })
}

// WantSameCopies compares the digests of all replicas. It does so again after exit code 10, because a replica may have moved meanwhile.
func WantSameCopies(t *testing.T, c *Cluster) {
	t.Helper()
	Eventually(t, "all replicas are compared", func() bool {
		code, out := Exec(t, "verify", "--addr", AddrList(c))
		if code != 0 && code != 10 {
			t.Fatalf("verify: exit code %d\n%s", code, out)
		}
		return code == 0
	})
}

// AwaitMirrored waits until the mirror of a node's cluster has all that its source has now.
func AwaitMirrored(t *testing.T, n *Node) {
	t.Helper()
	c, began := AdminConn(t, n), time.Now()
	defer c.Close()
	var m admin.Mirror
	defer func() { t.Logf("%+v", m) }()
	Eventually(t, "the mirror has caught up", func() bool {
		waited := time.Since(began).Milliseconds()
		m, _ = c.Mirror("dc")
		return m.LagMS > 0 && m.LagMS < waited
	})
}
