package backups

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestMirrorOfPartitions mirrors a partitioned stream through a SCALE into a cluster with other shards, promotes it, and moves the writes back.
func TestMirrorOfPartitions(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	a, b := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 3}).Nodes[0], cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2}).Nodes[0]
	conns := map[*cluster.Node]*admin.Conn{a: cluster.AdminConn(t, a), b: cluster.AdminConn(t, b)}
	do := func(n *cluster.Node, line string) string {
		t.Helper()
		v, err := conns[n].Do(strings.Fields(line)...)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return admin.Plain(v)
	}
	add := func(n *cluster.Node) {
		t.Helper()
		for key := range 20 {
			do(n, fmt.Sprint("XADD eu:orders * customer ", key))
		}
	}
	lagAge := regexp.MustCompile(`lag-ms\W+\d+`) // it grows between the two calls
	same := func(copied *cluster.Node) {
		t.Helper()
		cluster.AwaitMirrored(t, copied)
		for _, line := range []string{"XRANGE eu:orders - +", "XREVRANGE eu:orders + - COUNT 3", "XINFO GROUPS eu:orders POLICY", "XLEN {eu:orders}:dead"} {
			if x, y := lagAge.ReplaceAllString(do(a, line), ""), lagAge.ReplaceAllString(do(b, line), ""); x != y {
				t.Fatalf("%s answers\n%s\nand\n%s", line, x, y)
			}
		}
		cluster.MustExec(t, 0, "mirror", "verify", "dc", "--addr", copied.Addr.Client)
	}
	do(a, "XPART CREATE eu:orders 2 BY customer")
	do(a, "XGROUP CREATE eu:orders g 0 ORDERED customer")
	do(a, "XGROUP CFGSET eu:orders g MAX-DELIVERIES 3 DEAD-LETTER {eu:orders}:dead")
	add(a)
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--prefix=eu:", "--from", a.Addr.Client, "--addr", b.Addr.Client, "--yes")
	same(b)
	add(a)
	do(a, "XPART SCALE eu:orders 6")
	add(a)
	same(b)

	cluster.MustExec(t, 0, "mirror", "promote", "dc", "--addr", b.Addr.Client, "--yes")
	add(b)
	last := make(map[string]string)
	for range 80 {
		read := strings.Split(do(b, "XREADGROUP GROUP g c COUNT 1 BLOCK 5000 STREAMS eu:orders >"), ",")
		if len(read) != 4 || read[1][:13] < last[read[3]] {
			t.Fatalf("the group reads %v after %v", read, last)
		}
		last[read[3]] = read[1][:13] // the milliseconds
		do(b, "XACK eu:orders g "+read[1])
	}
	do(b, "XPART SCALE eu:orders 12")
	add(b)

	cluster.MustExec(t, 0, "mirror", "failback", "dc", "--grace=0", "--from", b.Addr.Client, "--addr", a.Addr.Client, "--yes")
	add(a)
	same(b)
	if n := do(a, "XLEN eu:orders"); n != "120" {
		t.Errorf("the stream has %s entries", n)
	}
}
