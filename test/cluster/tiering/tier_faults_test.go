package tiering

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"

	"millrace/internal/objstore/s3test"
	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierStalledBucket checks that only the commands that need cold entries fail while the bucket answers nothing.
func TestTierStalledBucket(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, b := tiertest.Start(t, cluster.Options{Shards: 1})
	n := cluster.Others(c, c.Leader(c.Nodes[0], 1))[0]
	tiertest.AddEntries(t, n, "events", 1, 1024)
	cluster.MustPlay(t, n, "events", `XGROUP CREATE KEY early 0
		XREADGROUP GROUP early ann COUNT 3 STREAMS KEY >
		XGROUP CREATE KEY late 0
		XCFGSET KEY LOCAL-MAXBYTES 1mb`)
	tiertest.AwaitUploads(t, n, "events")
	tiertest.FillCold(t, n, "deleted", 512)
	tiertest.FillCold(t, n, "trimmed", 1024)

	b.SetFaults(s3test.Faults{Stall: true})
	var waiting sync.WaitGroup
	defer waiting.Wait()
	for _, line := range []string{
		"XRANGE events - + COUNT 1", "XREAD STREAMS events 0", "XREAD BLOCK 0 STREAMS events 0", "XDEL events 500-0",
		"XREADGROUP GROUP late ann STREAMS events >", "XREADGROUP GROUP late bob BLOCK 0 STREAMS events >",
	} {
		waiting.Go(func() {
			if got := cluster.Reply(n, line); !strings.HasPrefix(got, "TRYAGAIN") {
				t.Errorf("%s: %.200q, want TRYAGAIN", line, got)
			}
		})
	}
	tiertest.AddEntries(t, n, "events", 1025, 2048)
	cluster.MustPlay(t, n, "events", `XLEN KEY => 2048
		XACK KEY early 1-0 => 1
		XPENDING KEY early => 2,2-0,3-0,ann,2
		XRANGE KEY 2048 + => (?s)2048-0,v,.*
		XREAD STREAMS KEY 2047-0 => (?s)events,2048-0,v,.*
		XINFO STREAM KEY POLICY
		DEL deleted => 1
		XCFGSET trimmed TRIM-MAXLEN 500
		until XLEN trimmed => 5[0-6]\d`)
	waiting.Wait()
	cluster.Eventually(t, "the status names the bucket", func() bool { return cluster.HasProblem(c, n, "tier-unreachable") })

	b.SetFaults(s3test.Faults{})
	c.WaitHealthy()
	tiertest.AwaitUploads(t, n, "events")
	tiertest.WantEntries(t, n, "events", 1, 2048)
	cluster.MustPlay(t, n, "events", `XREADGROUP GROUP late ann COUNT 1 STREAMS KEY > => (?s)events,1-0,v,.*
		DEL trimmed => 1`)
	tiertest.AwaitNoGarbage(t, b, n, "events")
}

// wantLost checks that the first entry of a stream of 512 causes errors and no gap, and that a user can pass the cold entries.
func wantLost(t *testing.T, c *cluster.Cluster, key, object string) {
	t.Helper()
	n, firstHot := c.Nodes[0], int(tiertest.PolicyNumber(c.Nodes[0], key, "cold-entries"))+1
	cluster.MustPlay(t, n, key, strings.NewReplacer("LOST", "TIERLOST .*"+object+".*", "HOT", tiertest.ID(firstHot), "COLD", tiertest.ID(firstHot-1)).Replace(
		`XRANGE KEY - + => LOST
		XREVRANGE KEY + - => LOST
		XREAD STREAMS KEY 0 => LOST
		XREAD BLOCK 0 STREAMS KEY 0 => LOST
		XDEL KEY 1-0 => LOST
		XGROUP CREATE KEY workers 0
		XREADGROUP GROUP workers ann STREAMS KEY > => LOST
		XREADGROUP GROUP workers ann BLOCK 0 STREAMS KEY > => LOST
		XLEN KEY => 512
		XGROUP SETID KEY workers COLD
		XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => (?s)KEY,HOT,v,.*`))
	if out := cluster.MustExec(t, 12, "tier", "verify", "--deep", cluster.AddrFlag(c)); !strings.Contains(out, object) {
		t.Errorf("tier verify does not name %s:\n%s", object, out)
	}
	if !cluster.HasProblem(c, n, "tier-lost") {
		t.Error("the status does not name tier-lost")
	}
	cluster.WantReply(t, n, "XTRIM "+key+" MINID "+tiertest.ID(firstHot), fmt.Sprint(firstHot-1))
	tiertest.WantEntries(t, n, key, firstHot, 512)
}

func TestTierDamagedSegment(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	for name, damage := range map[string]func(b *tiertest.Bucket, object string){
		"missing": func(b *tiertest.Bucket, object string) { b.Remove(object) },
		"flipped": func(b *tiertest.Bucket, object string) {
			content := b.Read(object)
			content[1000] ^= 1
			b.Write(object, content)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
			tiertest.FillCold(t, c.Nodes[0], "events", 512)
			object := b.Segments()[0]
			damage(b, object)
			wantLost(t, c, "events", object)
			tiertest.AwaitNoGarbage(t, b, c.Nodes[0], "events")
		})
	}
}

// TestTierEncryption changes the identities of a node: to a wrong one, and to that one with the old one behind it.
func TestTierEncryption(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	identity := func() string {
		id, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}
		return id.String() + "\n"
	}
	fileFlag := func(content string) string {
		name := filepath.Join(t.TempDir(), "identities")
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--tier-identity-file=" + name
	}
	old, next := identity(), identity()
	c, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{fileFlag(old)}})
	n := c.Nodes[0]
	tiertest.FillCold(t, n, "passed", 512)
	object := b.Segments()[0]
	tiertest.FillCold(t, n, "kept", 512)
	for name := range b.Objects() {
		content := b.Read(name)
		for i := 1; i <= 512; i += 16 {
			if bytes.Contains(content, []byte(tiertest.Value(i)[:16])) { // compression leaves such a value as it is
				t.Fatalf("%s has the value of entry %d", name, i)
			}
		}
	}
	cluster.RestartWith(c, fileFlag(next))
	wantLost(t, c, "passed", object)
	cluster.RestartWith(c, fileFlag(next+old))
	tiertest.WantEntries(t, n, "kept", 1, 512)
}

// TestTierWrongBucket starts a node with an empty bucket and with that of another cluster, while an upload and a deletion are due.
func TestTierWrongBucket(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, right := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	n, last := c.Nodes[0], 512
	tiertest.FillCold(t, n, "events", last)
	for _, kind := range []string{"empty", "foreign"} {
		tiertest.FillCold(t, n, "deleted", 512)
		wrong := tiertest.StartBucket(t)
		if kind == "foreign" {
			wrong.Write("markers/OTHER", []byte("marker"))
		}
		cluster.RestartWith(c, wrong.Flag)
		cluster.WantReply(t, n, "DEL deleted", "1")
		tiertest.AddEntries(t, n, "events", last+1, last+512)
		last += 512
		cluster.Eventually(t, "the status names the bucket", func() bool { return cluster.HasProblem(c, n, "tier-unreachable") })
		cluster.MustPlay(t, n, "events", "XRANGE KEY - + COUNT 1 => TRYAGAIN .*")
		// The node asks for its marker twice a second, so the grace is over after four more requests.
		asked := wrong.Counts().Gets
		cluster.Eventually(t, "the node keeps asking", func() bool { return wrong.Counts().Gets >= asked+4 })
		if counts := wrong.Counts(); counts.Puts+counts.Deletes != 0 {
			t.Fatalf("the %s bucket has got %+v", kind, counts)
		}
		cluster.RestartWith(c, right.Flag)
		tiertest.AwaitUploads(t, n, "events")
		tiertest.AwaitNoGarbage(t, right, n, "events")
		tiertest.WantEntries(t, n, "events", 1, last)
	}
}
