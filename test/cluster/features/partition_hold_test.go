package features

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/format/partition"
	"millrace/test/cluster"
)

// movingKeys replaces A and B in a script by two keys that go to partition 1 of two, and then to partition 3 of four.
func movingKeys(script string) string {
	var keys []string
	for i := 0; len(keys) < 2; i++ {
		if key := fmt.Sprint("k", i); partition.OfKey([]byte(key), 4) == 3 {
			keys = append(keys, key)
		}
	}
	return strings.NewReplacer(" A ", " "+keys[0]+" ", " B ", " "+keys[1]+" ").Replace(script)
}

// stuckAtConvert leaves the entry 1-1 of the key A pending in the origin, and the entry 2 of that key parked in a partition.
const stuckAtConvert = `XGROUP CREATE KEY g 0 MKSTREAM ORDERED k
	XADD KEY 1-1 k A n 1
	XREADGROUP GROUP g ann STREAMS KEY > => KEY,1-1,.*
	XPART CONVERT KEY 2 BY k
	XADD KEY * k A n 2
	XADD KEY * k B n 3
	XREADGROUP GROUP g bob BLOCK 10000 STREAMS KEY > => KEY,[-\d]+,k,\w+,n,3
	XACK KEY g ID => 1`

// One entry stays unacknowledged through a CONVERT, the death of its leader and a SCALE. Only the entries of its key wait for it.
func TestStuckEntryHoldsOnlyItsKey(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	leader := c.Leader(c.Nodes[0], 1)
	n := cluster.Others(c, leader)[0]
	cluster.MustPlay(t, n, "q", movingKeys(stuckAtConvert))
	c.Kill(leader)
	cluster.MustPlay(t, n, "q", movingKeys(`until XPART SCALE KEY 4 => OK
		XADD KEY * k A n 4
		XADD KEY * k B n 5
		XREADGROUP GROUP g bob BLOCK 10000 STREAMS KEY > => KEY,[-\d]+,k,\w+,n,5
		XACK KEY g ID => 1
		XREADGROUP GROUP g bob BLOCK 500 STREAMS KEY > => ()
		XINFO GROUPS KEY => .*,pending,1,.*,lag,2
		XACK KEY g 1-1 => 1
		XREADGROUP GROUP g bob BLOCK 10000 STREAMS KEY > => KEY,(?P<id>[-\d]+),k,\w+,n,2
		XREADGROUP GROUP g bob BLOCK 500 STREAMS KEY > => ()
		XACK KEY g ID => 1
		XREADGROUP GROUP g bob BLOCK 10000 STREAMS KEY > => KEY,[-\d]+,k,\w+,n,4`))
}

// A mirror carries no pending entries, so its copy delivers the stuck entry again, and the acknowledged one behind the parked one too.
func TestMovesKeepHeldKeys(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	for name, move := range map[string]func(*testing.T, *cluster.Cluster) (*cluster.Node, string){
		"backup": cluster.ByBackup, "lines": byLines, "promotion": byPromotion, "failback": byFailback,
	} {
		t.Run(name, func(t *testing.T) {
			source := cluster.StartSingle(t)
			cluster.MustPlay(t, source.Nodes[0], "q", movingKeys(stuckAtConvert))
			n, _ := move(t, source)
			script := ""
			if name == "promotion" || name == "failback" {
				script = `XREADGROUP GROUP g ann BLOCK 20000 STREAMS KEY > => KEY,1-1,k,\w+,n,1
					XREADGROUP GROUP g bob BLOCK 20000 STREAMS KEY > => KEY,[-\d]+,k,\w+,n,3
					XACK KEY g ID => 1
`
			}
			cluster.MustPlay(t, n, "q", movingKeys(script+`XADD KEY * k B n 4
				XREADGROUP GROUP g bob BLOCK 10000 STREAMS KEY > => KEY,[-\d]+,k,\w+,n,4
				XREADGROUP GROUP g bob BLOCK 500 STREAMS KEY > => ()
				XACK KEY g 1-1 => 1
				XREADGROUP GROUP g bob BLOCK 10000 STREAMS KEY > => KEY,[-\d]+,k,\w+,n,2`))
		})
	}
}
