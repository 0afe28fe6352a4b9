package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
)

// mirrored waits until the mirror of a node's cluster has all that its source has now.
func mirrored(t *testing.T, n *Node) {
	t.Helper()
	c, began := adminConn(t, n), time.Now()
	defer c.Close()
	var m admin.Mirror
	defer func() { t.Logf("%+v", m) }()
	eventually(t, "the mirror has caught up", func() bool {
		waited := time.Since(began).Milliseconds()
		m, _ = c.Mirror("dc")
		return m.LagMS > 0 && m.LagMS < waited
	})
}

// TestMirror mirrors a cluster under load while nodes of both sides are killed. Then the source is lost with entries that only
// it has, the mirror takes over, and the writes move back.
func TestMirror(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a, b := Start(t, Options{Nodes: 1, Shards: 3}), Start(t, Options{Shards: 2})
	waitReplicas(t, b, 3)
	nodeA, nodeB := a.Nodes[0], b.Nodes[0]
	addrA, addrB := nodeA.Addr.Client, strings.Join(b.Addrs(), ",")
	do := func(n *Node, format string, args ...any) error {
		cl := client(n.Addr.Client)
		defer cl.Close()
		return runLines(cl, format, args...)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	same := func(streams ...string) {
		t.Helper()
		mirrored(t, nodeB)
		if x, y := idsOf(t, nodeA, streams), idsOf(t, nodeB, streams); !slices.Equal(x, y) {
			t.Fatalf("%v: the source has %d entries, and the mirror %d", streams, len(x), len(y))
		}
		mustExec(t, 0, "mirror", "verify", "dc", "--addr", addrB)
		if err := do(nodeB, "XADD eu:x * f v"); !strings.HasPrefix(fmt.Sprint(err), "MIRRORED") {
			t.Fatalf("a write to the mirror: %v", err)
		}
	}
	must(do(nodeA, "%s XADD eu:anew 5-1 f old; XADD eu:gone * f v; XADD us:x * f v", strings.Repeat("XADD eu:long * f v;", 2500)))
	mustExec(t, 0, "mirror", "create", "dc", "--prefix=eu:", "--from", addrA, "--addr", addrB, "--yes")
	same("eu:long", "eu:anew", "eu:gone")
	mustExec(t, 0, "shard", "split", "2", "--addr", addrB)
	must(do(nodeA, "XTRIM eu:long MAXLEN 1500; DEL eu:anew eu:gone; XADD eu:anew 1-1 f v; XADD eu:anew 6-1 f v"))
	same("eu:long", "eu:anew", "eu:gone")

	const jobs = "eu:jobs"
	l := startLoad("eu:load", 4, addrA)
	must(do(nodeA, "XGROUP CREATE %s g 0 MKSTREAM; XADD %[1]s 1 f v; XADD %[1]s 2 f v; XREADGROUP GROUP g c STREAMS %[1]s >; XACK %[1]s g 1", jobs))
	victim := b.Leader(nodeB, 1)
	b.Kill(victim)
	b.Restart(victim)
	b.WaitHealthy()
	eventually(t, "enough is written", func() bool { return len(idsOf(t, nodeA, l.streams)) > 100 })
	l.end(t, a)
	same(append(l.streams, jobs)...)

	mustExec(t, 0, "mirror", "pause", "dc", "--addr", addrB)
	must(do(nodeA, "XADD eu:late 1 f lost"))
	mustExec(t, 10, "mirror", "verify", "dc", "--addr", addrB)
	must(do(nodeA, "XTRIM %s MAXLEN 1; XADD %[1]s 3 f lost; XADD %[1]s 4 f new; XADD %[1]s 9 f lost", jobs))
	if _, err := adminConn(t, nodeB).Do("XADD", "", "*", "f", "v"); err != nil { // not to be taken for eu:late, which b lacks
		t.Fatal(err)
	}
	a.Kill(nodeA)
	mustExec(t, 0, "mirror", "promote", "dc", "--addr", addrB, "--yes")
	if v, err := adminConn(t, nodeB).Do("XREADGROUP", "GROUP", "g", "c", "STREAMS", jobs, ">"); admin.Plain(v) != jobs+",2-0,f,v" {
		t.Fatalf("after the promotion, the group gets %s, %v", admin.Plain(v), err)
	}
	must(do(nodeB, "XADD %s 3 f new; XADD %[1]s 4 f new", jobs)) // both sides have the last one

	l = startLoad("eu:back", 2, nodeB.Addr.Client)
	a.Restart(nodeA)
	a.WaitHealthy()
	eventually(t, "enough is written", func() bool { return len(idsOf(t, nodeB, l.streams)) > 100 })
	mustExec(t, 0, "mirror", "failback", "dc", "--from", addrB, "--addr", addrA, "--yes")
	l.end(t, a) // the writes that the other side has acknowledged
	must(do(nodeA, "XADD %s 5 f back", jobs))
	same(append(l.streams, jobs)...)
	aside, _ := adminConn(t, nodeA).Strings("KEYS", "unmirrored:*")
	if kept, lost := idsOf(t, nodeA, []string{jobs}), idsOf(t, nodeA, aside); len(kept) != 5 || len(lost) != 3 {
		t.Fatalf("the stream has %v, and %v are set aside", kept, lost)
	}
	if ids := idsOf(t, nodeB, []string{"us:x"}); ids != nil {
		t.Errorf("another prefix was copied: %v", ids)
	}
}
