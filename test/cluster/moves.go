package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// StartSingle starts a cluster of one node with one shard, and without ballast.
func StartSingle(t *testing.T, args ...string) *Cluster {
	t.Helper()
	return Start(t, Options{Nodes: 1, Shards: 1, Args: append([]string{"--ballast=0"}, args...)})
}

// WithTier appends the flag --tier of c's servers to args, if they have one.
func WithTier(c *Cluster, args ...string) []string {
	for _, arg := range c.Args() {
		if strings.HasPrefix(arg, "--tier=") {
			args = append(args, arg)
		}
	}
	return args
}

// BySplit splits shard 1 of source. It returns the node that has the keys afterwards, and the output of the tool.
func BySplit(t *testing.T, source *Cluster) (*Node, string) {
	return source.Nodes[0], MustExec(t, 0, "shard", "split", "1", "--at=8192", "--yes", AddrFlag(source))
}

// BySnapshot moves the only replicas to a new node. It splits the shard first, because the log of a child shard lacks
// the records of its parent, so that a new replica always needs a snapshot.
func BySnapshot(t *testing.T, source *Cluster) (*Node, string) {
	from, said := BySplit(t, source)
	to := source.Add()
	source.WaitHealthy()
	for _, shard := range []uint32{2, 3} {
		Eventually(t, "the new node leads", func() bool { // the controller may be moving a replica itself
			Exec(t, "shard", "move", fmt.Sprint(shard), from.ID(), to.ID(), "--wait", AddrFlag(source))
			return source.Leader(to, shard) == to
		})
		if !HasMetric(source, to, fmt.Sprintf(`millrace_shard_snapshots_received_total\{shard="%d"\} [1-9]`, shard)) {
			t.Fatalf("shard %d has moved without a snapshot", shard)
		}
	}
	return to, said
}

// ByBackup backs source up, and starts a node on the restored directory. It returns that node, and the output of the tools.
func ByBackup(t *testing.T, source *Cluster) (*Node, string) {
	repo, dir := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "data")
	said := MustExec(t, 0, "backup", "init", repo) + MustExec(t, 0, "backup", "create", repo, AddrFlag(source)) +
		MustExec(t, 0, WithTier(source, "backup", "restore", repo, dir, "--yes")...)
	return StartOn(t, dir, WithTier(source)...).Nodes[0], said
}
