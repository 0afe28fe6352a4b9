package imports

import (
	"fmt"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// TestImportLists loads a small and a large list in each way, and sees the differences of a list with the same elements.
func TestImportLists(t *testing.T) {
	r := newImportRig(t)
	dir := t.TempDir()
	source, from := startRedis(t, dir)
	for i := range 500 { // too large for DUMP and for RESTORE
		cluster.MustSend(t, source, "RPUSH", "large", i, cluster.Noise(10<<10))
	}
	if err := cluster.RunLines(source, "RPUSH small a 1 a b; EXPIRE small 3600; SAVE"); err != nil {
		t.Fatal(err)
	}
	for _, way := range [][]string{{from, "--scan"}, {"--from=rdb:" + dir + "/dump.rdb"}} {
		cluster.MustSend(t, r.target, "FLUSHALL")
		r.run(0, `keys +2 `, way...)
		r.run(0, `equal +2 `, "verify", from)
	}
	r.wantReplies(`
		LRANGE small 0 -1 => a,1,a,b
		LLEN large => 1000
		LINDEX large -2 => 499
		RPOPLPUSH small small => b`)
	r.run(12, `different +1 +small`, "verify", from)
}

// TestImportFollowsQueues moves jobs between lists of different slots while the import follows, and kills the import meanwhile.
func TestImportFollowsQueues(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	cluster.MustSend(t, source, "RPUSH", "waiting", "first", "second")
	for round := range 2 {
		kill := r.follow(from)
		r.arrives(source, "mark")
		var jobs strings.Builder
		for i := 40 * round; i < 40*(round+1); i++ {
			fmt.Fprintf(&jobs, "LPUSH waiting %d x%[1]d; BRPOPLPUSH waiting active 1; LREM active -1 %d; ", i, i/4)
		}
		if err := cluster.RunLines(source, "%sBLPOP waiting 1; LTRIM active 1 -1", &jobs); err != nil {
			t.Fatal(err)
		}
		if round == 0 {
			cluster.Eventually(t, "the first job has moved", func() bool { return r.target.LLen(t.Context(), "active").Val() > 0 })
			kill()
		}
	}
	r.arrives(source, "mark")
	r.wantSame(source, []any{"LRANGE", "waiting", 0, -1}, []any{"LRANGE", "active", 0, -1})
}
