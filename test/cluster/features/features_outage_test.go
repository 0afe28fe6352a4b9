package features

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// An outage is the row of a feature in two columns: the bucket is away, and a segment is lost. Unless the feature stays local,
// its stream has cold entries. In the scripts, COLD stands for the refusal of a command that needs them.
type outage struct {
	// during runs while the cold entries cannot be read. Empty: the feature needs none, and shows and works as ever.
	during string
	// back runs once the bucket is back. Empty: during has changed nothing, so the feature shows and works as ever.
	back string
	// dropped runs once the lost entries are dropped, and after plainOutage.dropped.
	dropped string
	instead bool // whether dropped replaces plainOutage.dropped, which the feature would refuse
}

// plainOutage is the outage of plainStream.
var plainOutage = outage{
	during: `XRANGE KEY - + => COLD
		XREAD STREAMS KEY 0 => COLD
		XREADGROUP GROUP reader ann NOACK STREAMS KEY > => COLD
		XDEL KEY 2-0 => COLD
		XINFO GROUPS KEY => name,reader,.*last-delivered-id,1-0,entries-read,1,.*`,
	dropped: `XRANGE KEY - 3-0 => ()
		XADD KEY * kind paid item oil
		until XREADGROUP GROUP reader ann NOACK STREAMS KEY > => KEY,.*item,oil`,
}

// outages has a row for each feature.
var outages = map[string]outage{
	"policy": {}, "delete-empty": {}, "pattern": {}, "expiry": {}, "compaction": {}, "everything": {}, "sets": {}, "lists": {},

	"delayed":   {dropped: `XSCHED LIST KEY => @[^@]*,task,remind`},
	"repeating": {dropped: `XRANGE KEY - + COUNT 1 => .*,task,report,.*`},
	"fence": {instead: true, dropped: `XADD KEY FENCE 7 * a b => FENCED .*
		XADD KEY FENCE 8 * a b
		XLEN KEY => 1`},
	"idmp": {dropped: `XADD KEY IDMP till 17 * a b
		XLEN KEY => 1`},
	"pending": {
		during: `XPENDING KEY workers - + 9 => 1-0,ann,\d+,1
			XREADGROUP GROUP workers ann STREAMS KEY 0 => COLD
			XREADGROUP GROUP workers bob STREAMS KEY > => COLD
			XCLAIM KEY workers bob 0 1-0 => COLD
			XAUTOCLAIM KEY workers bob 0 0 => COLD
			XACKDEL KEY workers IDS 1 1-0 => COLD`,
		dropped: `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,[-\d]+,kind,paid,item,oil
			XAUTOCLAIM KEY workers bob 0 0 => 0-0,[-\d]+,kind,paid,item,oil,1-0`,
	},
	"retries": {
		during: `XNACK KEY workers FAIL IDS 1 1-0 => COLD
			XGROUP DELCONSUMER KEY workers ann
			until XREADGROUP GROUP workers bob STREAMS KEY > => COLD
			XADD KEY 4-0 a b
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,4-0,a,b
			XNACK KEY workers FAIL IDS 1 4-0 DELAY 1 => 1
			until XREADGROUP GROUP workers bob STREAMS KEY > => KEY,4-0,a,b
			XACK KEY workers 4-0 => 1`,
		back: `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,1-0,[^-]*
			XPENDING KEY workers - + 1 => 1-0,bob,\d+,2`,
		dropped: `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,[-\d]+,kind,paid,item,oil
			XPENDING KEY workers - 1-0 9 => ()`,
	},
	"letters": {
		during: `XRANGE DEAD - + => COLD
			XGROUP DELCONSUMER KEY workers ann
			XADD KEY 4-0 a b
			XREADGROUP GROUP workers ann STREAMS KEY > => KEY,4-0,a,b
			XNACK KEY workers FATAL IDS 1 4-0 => 1
			until XREVRANGE DEAD + - COUNT 1 => .*,_dead-id,4-0,.*`,
		back: `until XRANGE DEAD - + => .*,_dead-id,1-0,.*,_dead-id,4-0,.*,_dead-id,2-0,.*,_dead-id,3-0,.*`,
		dropped: `until XPENDING KEY workers - + 9 => ()
			XRANGE DEAD - + COUNT 1 => .*,_dead-id,4-0,.*`,
	},
	"filter": {
		during: `XREADGROUP GROUP workers ann STREAMS KEY > => COLD`,
		dropped: `XADD KEY * kind new item rice
			XREADGROUP GROUP workers ann STREAMS KEY > => KEY,[-\d]+,kind,paid,item,oil`,
	},
	"script": {
		during: `EVALSHA 692a343635ecd92f2bd4d7f0d04e60ae79f9dc09 1 KEY => COLD
			EVAL redis.call('XADD',KEYS[1],'4-0','a','b');return(redis.call('XDEL',KEYS[1],'1-0')) 1 KEY => COLD
			EVAL return(redis.call('XLEN',KEYS[1])) 1 KEY => 3`,
		dropped: `EVALSHA 692a343635ecd92f2bd4d7f0d04e60ae79f9dc09 1 KEY => ()`,
	},
	"holes": {
		during: `XTRIM KEY MAXLEN 4 => COLD
			XLEN KEY => 5`,
		dropped: `XINFO STREAM KEY => length,1,.*,max-deleted-entry-id,8-0,entries-added,12,.*`,
	},
	"ordered": {
		during: `XACK KEY workers 1-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => COLD
			XADD KEY 4-0 kind new
			XADD KEY 5-0 kind other
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,5-0,kind,other`,
		back: `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,3-0,[^-]*
			XACK KEY workers 3-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,4-0,kind,new`,
		dropped: `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,4-0,kind,new
			XACK KEY workers 2-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,[-\d]+,kind,paid,item,oil`,
	},
	"limits": {
		during: `XREADGROUP GROUP workers bob STREAMS KEY > => ()`,
		dropped: `XACK KEY workers 1-0
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,[-\d]+,kind,paid,item,oil`,
	},
	"fair": {
		during: `XACK KEY workers 1-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => COLD
			XADD KEY 4-0 tenant other
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,4-0,tenant,other`,
		back:    `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,3-0,[^-]*`,
		dropped: `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,[-\d]+,kind,paid,item,oil`,
	},
	"partitions": {
		during: `XRANGE KEY - + => COLD
			XREADGROUP GROUP workers ann STREAMS KEY > => COLD
			XPART INFO KEY => field,k,version,2,state,ready,.*
			XLEN KEY => 3`,
		dropped: `XADD KEY * k a n 4
			until XREADGROUP GROUP workers ann STREAMS KEY > => KEY,[-\d]+,k,a,n,4
			XRANGE KEY - + => [-\d]+,k,a,n,4`,
	},
	"converted": {
		during: `XRANGE KEY - + => COLD
			XREADGROUP GROUP workers ann STREAMS KEY > => COLD
			XLEN KEY => 3`,
		dropped: `XADD KEY * k a n 4
			until XREADGROUP GROUP workers ann STREAMS KEY > => KEY,[-\d]+,k,a,n,4
			XRANGE KEY - + => [-\d]+,k,a,n,4`,
	},
	"partitioned-queue": {
		during: `XREADGROUP GROUP workers ann STREAMS KEY > => COLD
			XRANGE DEAD - + => COLD
			XADD KEY IDMP till 17 * k a n 1 => \d+-1
			XLEN KEY => 3`,
		dropped: `XSCHED LIST KEY => @[^@]*,k,d,n,later
			XADD KEY * k a n 4
			until XREADGROUP GROUP workers ann STREAMS KEY > => KEY,[-\d]+,k,a,n,4
			XNACK KEY workers FATAL IDS 1 ID
			until XRANGE DEAD - + => [-\d]+,k,a,n,4,.*`,
	},
	"local-limit": {
		during:  `XRANGE KEY 6-0 + => 6-0,v,BIG`,
		dropped: `XRANGE KEY - + => 6-0,v,BIG,[-\d]+,kind,paid,item,oil`,
	},
	"cold": {
		during: `XCLAIM KEY workers bob 0 2-0 5-0 => COLD
			XREVRANGE KEY + - COUNT 1 => 10-0,v,BIG
			XLEN KEY => 9`,
		dropped: `XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,10-0,v,BIG
			XACK KEY workers 2-0 5-0 => 2
			XLEN KEY => 2`,
	},
	"cold-partitions": {
		during: `XRANGE KEY - + => COLD
			XREVRANGE KEY + - COUNT 1 => [-\d]+,k,d,n,8,v,BIG
			XPENDING KEY workers - + 9 => \d+-\d*1,ann,\d+,1
			MULTI
			XADD KEY MINID ID * k d n 9
			EXEC => [-\d]+
			XDEL KEY ID => 1`,
		dropped: `XRANGE KEY - + => [-\d]+,k,a,n,5,v,BIG,[-\d]+,k,d,n,8,v,BIG
			until XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,[-\d]+,k,[ad],n,[58],v,BIG
			until XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,[-\d]+,k,[ad],n,[58],v,BIG`,
	},
	"transaction": {
		during: `MULTI
			XADD {a}invoices 2-0 order 18
			XADD {b}parcels 2-0 order 18
			XDEL KEY 4-0
			EXEC => COLD`,
		dropped: `MULTI
			XADD {a}invoices 2-0 order 18
			XADD {b}parcels 2-0 order 18
			XDEL KEY 4-0
			EXEC => 2-0,2-0,0`,
	},
}

// startColdSource starts a cluster with the streams of all features, whose entries are cold and in no cache. It returns its bucket too.
func startColdSource(t *testing.T) (source *cluster.Cluster, bucket string) {
	source = move{}.startSource(t)
	chillFeatures(t, source.Nodes[0])
	cluster.RestartWith(source)
	source.WaitHealthy()
	return source, strings.TrimPrefix(cluster.WithTier(source)[0], "--tier=")
}

// coldKeys returns the streams of such a cluster that have cold entries.
func coldKeys() []string {
	keys := slices.Clone(sideKeys)
	for _, f := range features {
		if !f.staysLocal() {
			keys = append(keys, f.key())
		}
	}
	return keys
}

// playOutages runs the scripts that choose returns for each feature. refusal is the first word of the error for COLD.
func playOutages(t *testing.T, n *cluster.Node, stage, refusal string, choose func(feature, outage) []string) {
	for _, f := range features {
		t.Run(stage+"/"+f.name, func(t *testing.T) {
			o, ok := outages[f.name]
			if !ok {
				t.Fatal("the feature has no row in outages")
			}
			c := cluster.AdminConn(t, n)
			defer c.Close()
			for _, script := range choose(f, o) {
				if err := f.run(t, c, f.key(), strings.ReplaceAll(script, "COLD", refusal+" .*")); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// scriptsDuring returns the scripts of a feature while its cold entries cannot be read.
func scriptsDuring(f feature, o outage) []string {
	switch {
	case f.staysLocal():
		return []string{plainStream.shows, f.shows, plainStream.works, f.works}
	case f.partitioned:
		return []string{o.during}
	case o.during == "":
		return []string{plainOutage.during, f.shows, f.works}
	}
	return []string{plainOutage.during, o.during}
}

// TestFeaturesWhileBucketIsAway checks that only the commands which need cold entries are refused, and that these change nothing.
func TestFeaturesWhileBucketIsAway(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, bucket := startColdSource(t)
	if err := os.Rename(bucket, bucket+".away"); err != nil {
		t.Fatal(err)
	}
	playOutages(t, source.Nodes[0], "away", "TRYAGAIN", scriptsDuring)
	if err := os.Rename(bucket+".away", bucket); err != nil {
		t.Fatal(err)
	}
	playOutages(t, source.Nodes[0], "back", "", func(f feature, o outage) []string {
		switch {
		case f.staysLocal():
			return nil
		case o.during == "" || o.back != "":
			return []string{f.base().shows, o.back}
		}
		return []string{f.base().shows, f.shows, f.instead, f.works}
	})
}

// TestFeaturesWithLostSegments removes all segments. Each feature must go on with its other entries once the lost ones are dropped.
func TestFeaturesWithLostSegments(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, bucket := startColdSource(t)
	segments, err := filepath.Glob(filepath.Join(bucket, strings.Repeat("?", 40), "*"))
	for _, segment := range segments {
		err = errors.Join(err, os.Remove(segment))
	}
	if err != nil {
		t.Fatal(err)
	}
	playOutages(t, source.Nodes[0], "lost", "TIERLOST", scriptsDuring)
	for _, key := range coldKeys() {
		cluster.MustExec(t, 0, "tier", "drop", key, "--yes", cluster.AddrFlag(source))
	}
	playOutages(t, source.Nodes[0], "dropped", "", func(f feature, o outage) []string {
		switch {
		case f.staysLocal():
			return nil
		case f.partitioned || o.instead:
			return []string{o.dropped}
		}
		return []string{plainOutage.dropped, o.dropped}
	})
	cluster.MustExec(t, 0, "tier", "verify", "--deep", cluster.AddrFlag(source))
}
