package releases

import (
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/test/cluster"
)

// level4Reads are asked beside the contents of all keys. The writes among them change nothing, if they find their long members.
var level4Reads = slices.Concat(longMemberReads, []string{"ACL GETUSER shipper", "CONFIG GET pop-lease", "CONFIG GET stream-policies",
	"XINFO STREAM log:app POLICY", "XSCHED LIST due:jobs", "XINFO GROUPS {q}jobs POLICY", "XPART INFO parts", "XPART INFO converted",
	"XINFO STREAM converted POLICY", "XINFO GROUPS converted POLICY", "XINFO GROUPS fair POLICY", "XINFO GROUPS limited POLICY"})

var longMemberReads = []string{"HMGET long-fields NEAR NEARa NEARb NEARc", "HSET long-fields NEARa LARGE", "SMISMEMBER long-set NEAR NEARa NEARb NEARc",
	"SADD long-set NEARa", "ZMSCORE long-zset NEAR NEARa NEARb NEARc", "ZRANK long-zset NEARa", "ZADD long-zset 1 NEARa"}

func TestMakeLevel4(t *testing.T) {
	scenario{
		dir:         "testdata/level4",
		before:      []string{"level4/before.txt"},
		tails:       []string{"level3/tail.txt", "level4/tail.txt", "tail.txt"},
		reads:       level4Reads,
		exportReads: longMemberReads,
	}.write(t)
}

// scenario describes the fixtures of a release from level 4 on.
type scenario struct {
	dir         string
	before      []string // scripts that run before the backup, after those of level 3
	tails       []string // scripts that run after it
	reads       []string // commands that are asked beside the contents of all keys
	exportReads []string // the same for a cluster that has imported an export
}

// write leaves a backup, two exports, three directories, and the bucket with their cold entries.
// Node 3 has missed the tails, and the others have them only in their logs.
func (s scenario) write(t *testing.T) {
	tier := t.TempDir()
	flags := tierFlags(tier)[:1]
	c := startRelease(t, cluster.Options{Nodes: 3, Hosts: apart, Args: flags})
	n := c.Nodes[0]
	play(t, c, "before.txt")
	play(t, c, "level3/before.txt")
	awaitCold(t, n)
	for _, script := range s.before {
		play(t, c, script)
	}
	leaveLease(t, c)

	repository := t.TempDir()
	run(t, c, []int{0}, "backup", "init", repository)
	run(t, c, []int{0}, "backup", "create", repository, "--addr", n.Addr.Client)
	pack(t, repository, s.dir+"/backup.tar.zst")
	record(t, n, s.dir+"/backup.json", s.reads...)
	makeExports(t, c, s.dir, flags, s.exportReads...)

	restart(c)
	setClocks(t, c, 7)
	c.Terminate(c.Nodes[2])
	for _, script := range s.tails {
		play(t, c, script)
	}
	record(t, n, s.dir+"/dirs.json", s.reads...)
	killAndPack(t, c, s.dir+"/dirs.tar.zst")
	pack(t, tier, s.dir+"/bucket.tar.zst")
}

// leaveLease leaves the elements a and b of the list "leased" in one lease, because the node of the client that pops them dies.
func leaveLease(t *testing.T, c *cluster.Cluster) {
	shards, slot := c.HealthyStatus(c.Nodes[0]).Shards, int(kv.Slot([]byte("{millrace-db-"+leaseDatabase+"}")))
	shard := shards[slices.IndexFunc(shards, func(s admin.ShardStatus) bool { return s.FirstSlot <= slot && slot <= s.LastSlot })]
	leader := c.Leader(c.Nodes[0], shard.ID)
	victim := c.Nodes[(leader.Index+1)%len(c.Nodes)]
	worker, producer := connect(t, victim), connect(t, leader)
	do(t, worker, "SELECT", leaseDatabase)
	do(t, producer, "SELECT", leaseDatabase)
	ended := make(chan error)
	go func() {
		_, err := worker.Do(strings.Fields("BLMPOP 0 1 leased LEFT COUNT 2")...)
		ended <- err
	}()
	time.Sleep(time.Second) // for the pop to reach the leader
	c.Pause(victim)
	do(t, producer, "RPUSH", "leased", "a", "b", "c")
	await(t, "the pop has its elements", func() bool { return do(t, producer, "LLEN", "leased").Int == 1 })
	c.Kill(victim)
	if <-ended == nil {
		t.Fatal("the pop has got its reply")
	}
	c.Restart(victim)
	setClocks(t, c, 7)
	c.WaitHealthy()
}
