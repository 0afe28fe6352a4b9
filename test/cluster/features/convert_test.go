package features

import (
	"strings"
	"testing"

	"millrace/test/cluster"
)

// A converted queue works off its origin, with a dead letter and a delayed entry from before. Then the origin disappears, and no count changes.
func TestConvertedQueueLosesItsOrigin(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	n := cluster.StartSingle(t).Nodes[0]
	cluster.MustPlay(t, n, "{q}", `XADD KEY 1-1 k a n 1
		XADD KEY 1-2 k a n 2
		XGROUP CREATE KEY workers 0
		XGROUP CFGSET KEY workers ACK-TIMEOUT 1h DEAD-LETTER {q}:dead
		XREADGROUP GROUP workers ann STREAMS KEY >
		XNACK KEY workers FATAL IDS 1 1-1
		until XLEN {q}:dead => 1
		XADD KEY DELAY 1s * k a n 3
		XPART CONVERT KEY 3 BY k
		XNACK KEY workers FATAL IDS 1 1-2
		until XREVRANGE {q}:dead + - COUNT 1 => \d+-\d*256,k,a,n,2,.*
		XREPLAY {q}:dead KEY IDS 1 ID => 1
		XRANGE {q}:dead - + => \d+-0,k,a,n,1,.*
		XREPLAY {q}:dead KEY IDS 1 ID => 1
		XACK KEY workers 1-1 1-2 => 2
		XREADGROUP GROUP workers ann BLOCK 0 STREAMS KEY > => KEY,[-\d]+,k,a,n,3
		XACK KEY workers ID => 1
		XTRIM KEY MAXLEN 0 => 3
		until XPART INFO KEY => field,k,version,1,state,ready,.*,number,2,[^o]*-groups,0
		XINFO STREAM KEY => length,0,.*,entries-added,3,.*
		XINFO GROUPS KEY => name,workers,.*,entries-read,3,lag,0
		XINFO GROUPS KEY POLICY => .*,dead-letters,2,.*
		XDEL KEY 1-1 => 0`)
}

// At the backup, the origin has borrowed two of four places. In the restored cluster, the partitions get these places when
// the origin is done with them, and no earlier.
func TestBackupKeepsTheLoanOfAnOrigin(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const deliversOne = "until XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,[-\\d]+,k,[ad]\n"
	const isAtLimit = `XREADGROUP GROUP workers bob BLOCK 500 STREAMS KEY > => ()
		XPENDING KEY workers => 4,.*
`
	source := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--ballast=0"}})
	cluster.MustPlay(t, source.Nodes[0], "{q}", `XGROUP CREATE KEY workers 0 MKSTREAM MAX-PENDING 4
		XADD KEY 1-1 k a
		XADD KEY 1-2 k d
		XREADGROUP GROUP workers ann STREAMS KEY > => KEY,1-1,k,a,1-2,k,d
		XPART CONVERT KEY 2 BY k
`+strings.Repeat("XADD KEY * k a\nXADD KEY * k d\n", 3)+deliversOne)
	restored, _ := cluster.ByBackup(t, source)
	cluster.MustPlay(t, restored, "{q}", deliversOne+isAtLimit+"XACK KEY workers 1-1 1-2 => 2\n"+deliversOne+deliversOne+isAtLimit)
}
