package imports

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// After a value of 16,378 bytes, the newest servers expect one byte less than older ones. --target chooses the form, and the default warns.
func TestExportTarget(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--ballast=0"}})
	cluster.MustPlay(t, c.Nodes[0], "s", "XADD KEY 1-1 f "+strings.Repeat("v", 16378))
	export := func(args ...string) (size int64, warns bool) {
		file := filepath.Join(t.TempDir(), "out.rdb")
		said := cluster.MustExec(t, 0, append([]string{"export", file, cluster.AddrFlag(c)}, args...)...)
		info, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size(), strings.Contains(said, "another --target")
	}
	older, warnsOlder := export()
	newest, warnsNewest := export("--target=valkey-9.1")
	if newest != older-1 || !warnsOlder || warnsNewest {
		t.Errorf("by default %d bytes, warning %v; for Valkey 9.1 %d bytes, warning %v", older, warnsOlder, newest, warnsNewest)
	}
}
