package node

import (
	"bytes"
	"fmt"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node/internal/leadercall"
	"millrace/resp"
)

// A piece is copied once on its way to the client's connection, and a later piece does not change it.
func TestBackupCopiesAPieceOnce(t *testing.T) {
	const size = 1 << 20
	n := runNode(t, testConfig(filepath.Join(t.TempDir(), "data")))
	defer n.end(t)
	nc, err := net.Dial("tcp", n.members.Addrs.Client)
	if err != nil {
		t.Fatal(err)
	}
	c := admin.NewConn(t.Context(), nc, 0)
	defer c.Close()
	if _, err := c.Do("SET", "k", strings.Repeat("v", size)); err != nil {
		t.Fatal(err)
	}
	shard := fmt.Sprint(n.members.Table().Shards()[0].ID)
	if v := operateDo(n.Node, "backup open token "+shard); v.IsErr() {
		t.Fatal(v)
	}
	ask := func(verb, from string) []byte {
		return resp.Encode(n.services.commands.Run(t.Context(), "MILLRACE", leadercall.Words([]string{"backup", verb, "token", shard, n.members.ID, from})), 2)
	}
	allocated := func(verb string) int64 {
		least := int64(1 << 62) // the node's own work allocates too
		for range 5 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			ask(verb, "")
			runtime.ReadMemStats(&after)
			least = min(least, int64(after.TotalAlloc-before.TotalAlloc))
		}
		return least
	}
	first := ask("read", "")
	want := bytes.Clone(first)
	// SUM reads the same piece without sending it. Under the race detector, some of Pebble's iterators copy each value.
	if read, sum := allocated("read"), allocated("sum"); len(first) < size || read-sum > size+size/2 {
		t.Errorf("a piece of %d bytes took %d bytes, and its sum %d", len(first), read, sum)
	}
	v, _, _ := resp.ParseValue(first)
	if ask("read", string(v.Elems[2].Str)); !bytes.Equal(first, want) {
		t.Error("the next piece has changed the first one")
	}
}
