package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestMirror mirrors a cluster under load while nodes of both sides are killed. Then the source is lost with entries that only
// it has, the mirror takes over, and the writes move back.
func TestMirror(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	a, b := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 3}), cluster.Start(t, cluster.Options{Shards: 2})
	cluster.WaitReplicas(t, b, 3)
	nodeA, nodeB := a.Nodes[0], b.Nodes[0]
	addrA, addrB := nodeA.Addr.Client, strings.Join(b.Addrs(), ",")
	do := func(n *cluster.Node, format string, args ...any) error {
		cl := cluster.NewClient(n.Addr.Client)
		defer cl.Close()
		return cluster.RunLines(cl, format, args...)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	same := func(streams ...string) {
		t.Helper()
		cluster.AwaitMirrored(t, nodeB)
		if x, y := cluster.IDsOf(t, nodeA, streams), cluster.IDsOf(t, nodeB, streams); !slices.Equal(x, y) {
			t.Fatalf("%v: the source has %d entries, and the mirror %d", streams, len(x), len(y))
		}
		cluster.MustExec(t, 0, "mirror", "verify", "dc", "--addr", addrB)
		if err := do(nodeB, "XADD eu:x * f v"); !strings.HasPrefix(fmt.Sprint(err), "MIRRORED") {
			t.Fatalf("a write to the mirror: %v", err)
		}
	}
	must(do(nodeA, "%s XADD eu:anew 5-1 f old; XADD eu:gone * f v; XADD us:x * f v", strings.Repeat("XADD eu:long * f v;", 2500)))
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--prefix=eu:", "--from", addrA, "--addr", addrB, "--yes")
	same("eu:long", "eu:anew", "eu:gone")
	cluster.MustExec(t, 0, "shard", "split", "2", "--addr", addrB)
	must(do(nodeA, "XTRIM eu:long MAXLEN 1500; DEL eu:anew eu:gone; XADD eu:anew 1-1 f v; XADD eu:anew 6-1 f v"))
	same("eu:long", "eu:anew", "eu:gone")

	const jobs = "eu:jobs"
	l := cluster.StartLoad("eu:load", 4, addrA)
	must(do(nodeA, "XGROUP CREATE %s g 0 MKSTREAM; XADD %[1]s 1 f v; XADD %[1]s 2 f v; XREADGROUP GROUP g c STREAMS %[1]s >; XACK %[1]s g 1", jobs))
	victim := b.Leader(nodeB, 1)
	b.Kill(victim)
	b.Restart(victim)
	b.WaitHealthy()
	cluster.Eventually(t, "enough is written", func() bool { return len(cluster.IDsOf(t, nodeA, l.Streams)) > 100 })
	l.End(t, a)
	same(append(l.Streams, jobs)...)

	cluster.MustExec(t, 0, "mirror", "pause", "dc", "--addr", addrB)
	must(do(nodeA, "XADD eu:late 1 f lost"))
	cluster.MustExec(t, 10, "mirror", "verify", "dc", "--addr", addrB)
	must(do(nodeA, "XTRIM %s MAXLEN 1; XADD %[1]s 3 f lost; XADD %[1]s 4 f new; XADD %[1]s 9 f lost", jobs))
	if _, err := cluster.AdminConn(t, nodeB).Do("XADD", "", "*", "f", "v"); err != nil { // not to be taken for eu:late, which b lacks
		t.Fatal(err)
	}
	a.Kill(nodeA)
	cluster.MustExec(t, 0, "mirror", "promote", "dc", "--addr", addrB, "--yes")
	if v, err := cluster.AdminConn(t, nodeB).Do("XREADGROUP", "GROUP", "g", "c", "STREAMS", jobs, ">"); admin.Plain(v) != jobs+",2-0,f,v" {
		t.Fatalf("after the promotion, the group gets %s, %v", admin.Plain(v), err)
	}
	must(do(nodeB, "XADD %s 3 f new; XADD %[1]s 4 f new", jobs)) // both sides have the last one

	l = cluster.StartLoad("eu:back", 2, nodeB.Addr.Client)
	a.Restart(nodeA)
	a.WaitHealthy()
	cluster.Eventually(t, "enough is written", func() bool { return len(cluster.IDsOf(t, nodeB, l.Streams)) > 100 })
	cluster.MustExec(t, 0, "mirror", "failback", "dc", "--grace=0", "--from", addrB, "--addr", addrA, "--yes")
	l.End(t, a) // the writes that the other side has acknowledged
	must(do(nodeA, "XADD %s 5 f back", jobs))
	same(append(l.Streams, jobs)...)
	aside, _ := cluster.AdminConn(t, nodeA).Strings("KEYS", "unmirrored:*")
	if kept, lost := cluster.IDsOf(t, nodeA, []string{jobs}), cluster.IDsOf(t, nodeA, aside); len(kept) != 5 || len(lost) != 3 {
		t.Fatalf("the stream has %v, and %v are set aside", kept, lost)
	}
	if ids := cluster.IDsOf(t, nodeB, []string{"us:x"}); ids != nil {
		t.Errorf("another prefix was copied: %v", ids)
	}
}
