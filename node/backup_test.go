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
	"millrace/resp"
)

// A piece is copied once on its way to the client's connection, and a later piece does not change it.
func TestBackupCopiesAPieceOnce(t *testing.T) {
	const size = 1 << 20
	n := runNode(t, testConfig(filepath.Join(t.TempDir(), "data")))
	defer n.end(t)
	nc, err := net.Dial("tcp", n.members.addrs.Client)
	if err != nil {
		t.Fatal(err)
	}
	c := admin.NewConn(t.Context(), nc, 0)
	defer c.Close()
	if _, err := c.Do("SET", "k", strings.Repeat("v", size)); err != nil {
		t.Fatal(err)
	}
	shard := fmt.Sprint(n.members.maps.Table().Shards()[0].ID)
	if v := operateDo(n.Node, "backup open token "+shard); v.IsErr() {
		t.Fatal(v)
	}
	read := func(from string) []byte {
		return resp.Encode(n.services.commands.run(t.Context(), "MILLRACE", words([]string{"backup", "read", "token", shard, n.members.id, from})), 2)
	}
	first := read("")
	want := bytes.Clone(first)
	least := uint64(1 << 62) // the node's own work allocates too
	for range 5 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		read("")
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	if len(first) < size || least > size+size/2 {
		t.Errorf("a piece of %d bytes took %d bytes", len(first), least)
	}
	v, _, _ := resp.ParseValue(first)
	if read(string(v.Elems[2].Str)); !bytes.Equal(first, want) {
		t.Error("the next piece has changed the first one")
	}
}
