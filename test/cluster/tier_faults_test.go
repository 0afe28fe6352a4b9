package cluster

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"

	"millrace/admin"
	"millrace/internal/objstore/s3test"
)

// hasParts reports whether the bucket has parts of an unfinished upload.
func (b *tierBucket) hasParts() bool {
	reply := httptest.NewRecorder()
	b.ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/bucket?uploads", nil))
	return strings.Contains(reply.Body.String(), "<UploadId>")
}

// awaitNoGarbage waits until the bucket has only the segments of key, and the garbage list is empty.
func awaitNoGarbage(t *testing.T, b *tierBucket, n *Node, key string) {
	t.Helper()
	c := adminConn(t, n)
	eventually(t, "the garbage is deleted", func() bool {
		st, err := c.Tier()
		return err == nil && len(st.Gaps) == 0 && st.Garbage == 0 && !b.hasParts() &&
			int64(len(b.segments())) == max(policyNumber(n, key, "cold-segments"), 0)
	})
}

func hasProblem(c *Cluster, n *Node, code string) bool {
	st, _ := c.Status(n)
	return slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == code })
}

// mustPlay runs a script in the notation of features on the stream at key.
func mustPlay(t *testing.T, n *Node, key, script string) {
	t.Helper()
	c := adminConn(t, n)
	defer c.Close()
	if err := (feature{}).run(t, c, key, script); err != nil {
		t.Fatalf("%.600v", err)
	}
}

// TestTierStalledBucket checks that only the commands that need cold entries fail while the bucket answers nothing.
func TestTierStalledBucket(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, b := startTiered(t, Options{Shards: 1})
	n := others(c, c.Leader(c.Nodes[0], 1))[0]
	addTierEntries(t, n, "events", 1, 1024)
	mustPlay(t, n, "events", `XGROUP CREATE KEY early 0
		XREADGROUP GROUP early ann COUNT 3 STREAMS KEY >
		XGROUP CREATE KEY late 0
		XCFGSET KEY LOCAL-MAXBYTES 1mb`)
	awaitUploads(t, n, "events")
	fillCold(t, n, "deleted", 512)
	fillCold(t, n, "trimmed", 1024)

	b.SetFaults(s3test.Faults{Stall: true})
	var waiting sync.WaitGroup
	defer waiting.Wait()
	for _, line := range []string{
		"XRANGE events - + COUNT 1", "XREAD STREAMS events 0", "XREAD BLOCK 0 STREAMS events 0", "XDEL events 500-0",
		"XREADGROUP GROUP late ann STREAMS events >", "XREADGROUP GROUP late bob BLOCK 0 STREAMS events >",
	} {
		waiting.Go(func() {
			if got := reply(n, line); !strings.HasPrefix(got, "TRYAGAIN") {
				t.Errorf("%s: %.200q, want TRYAGAIN", line, got)
			}
		})
	}
	addTierEntries(t, n, "events", 1025, 2048)
	mustPlay(t, n, "events", `XLEN KEY => 2048
		XACK KEY early 1-0 => 1
		XPENDING KEY early => 2,2-0,3-0,ann,2
		XRANGE KEY 2048 + => (?s)2048-0,v,.*
		XREAD STREAMS KEY 2047-0 => (?s)events,2048-0,v,.*
		XINFO STREAM KEY POLICY
		DEL deleted => 1
		XCFGSET trimmed TRIM-MAXLEN 500
		until XLEN trimmed => 5[0-6]\d`)
	waiting.Wait()
	eventually(t, "the status names the bucket", func() bool { return hasProblem(c, n, "tier-unreachable") })

	b.SetFaults(s3test.Faults{})
	c.WaitHealthy()
	awaitUploads(t, n, "events")
	wantTierEntries(t, n, "events", 1, 2048)
	mustPlay(t, n, "events", `XREADGROUP GROUP late ann COUNT 1 STREAMS KEY > => (?s)events,1-0,v,.*
		DEL trimmed => 1`)
	awaitNoGarbage(t, b, n, "events")
}

// restartWith starts the only node of a cluster again with further arguments, which empties its caches.
func restartWith(c *Cluster, args ...string) {
	c.Terminate(c.Nodes[0])
	c.AddArgs(args...)
	c.Restart(c.Nodes[0])
	c.Leader(c.Nodes[0], 1)
}

// wantLost checks that the first entry of a stream of 512 causes errors and no gap, and that a user can pass the cold entries.
func wantLost(t *testing.T, c *Cluster, key, object string) {
	t.Helper()
	n, firstHot := c.Nodes[0], int(policyNumber(c.Nodes[0], key, "cold-entries"))+1
	mustPlay(t, n, key, strings.NewReplacer("LOST", "TIERLOST .*"+object+".*", "HOT", tierID(firstHot), "COLD", tierID(firstHot-1)).Replace(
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
	if out := mustExec(t, 12, "tier", "verify", "--deep", addrFlag(c)); !strings.Contains(out, object) {
		t.Errorf("tier verify does not name %s:\n%s", object, out)
	}
	if !hasProblem(c, n, "tier-lost") {
		t.Error("the status does not name tier-lost")
	}
	wantReply(t, n, "XTRIM "+key+" MINID "+tierID(firstHot), fmt.Sprint(firstHot-1))
	wantTierEntries(t, n, key, firstHot, 512)
}

func TestTierDamagedSegment(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for name, damage := range map[string]func(b *tierBucket, object string){
		"missing": func(b *tierBucket, object string) { b.Remove(object) },
		"flipped": func(b *tierBucket, object string) {
			content := b.Read(object)
			content[1000] ^= 1
			b.Write(object, content)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, b := startTiered(t, Options{Nodes: 1, Shards: 1})
			fillCold(t, c.Nodes[0], "events", 512)
			object := b.segments()[0]
			damage(b, object)
			wantLost(t, c, "events", object)
			awaitNoGarbage(t, b, c.Nodes[0], "events")
		})
	}
}

// TestTierEncryption changes the identities of a node: to a wrong one, and to that one with the old one behind it.
func TestTierEncryption(t *testing.T) {
	skipIfShort(t)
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
	c, b := startTiered(t, Options{Nodes: 1, Shards: 1, Args: []string{fileFlag(old)}})
	n := c.Nodes[0]
	fillCold(t, n, "passed", 512)
	object := b.segments()[0]
	fillCold(t, n, "kept", 512)
	for name := range b.Objects() {
		content := b.Read(name)
		for i := 1; i <= 512; i += 16 {
			if bytes.Contains(content, []byte(tierValue(i)[:16])) { // compression leaves such a value as it is
				t.Fatalf("%s has the value of entry %d", name, i)
			}
		}
	}
	restartWith(c, fileFlag(next))
	wantLost(t, c, "passed", object)
	restartWith(c, fileFlag(next+old))
	wantTierEntries(t, n, "kept", 1, 512)
}

// TestTierWrongBucket starts a node with an empty bucket and with that of another cluster, while an upload and a deletion are due.
func TestTierWrongBucket(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, right := startTiered(t, Options{Nodes: 1, Shards: 1})
	n, last := c.Nodes[0], 512
	fillCold(t, n, "events", last)
	for _, kind := range []string{"empty", "foreign"} {
		fillCold(t, n, "deleted", 512)
		wrong := startTierBucket(t)
		if kind == "foreign" {
			wrong.Write("markers/OTHER", []byte("marker"))
		}
		restartWith(c, wrong.flag)
		wantReply(t, n, "DEL deleted", "1")
		addTierEntries(t, n, "events", last+1, last+512)
		last += 512
		eventually(t, "the status names the bucket", func() bool { return hasProblem(c, n, "tier-unreachable") })
		mustPlay(t, n, "events", "XRANGE KEY - + COUNT 1 => TRYAGAIN .*")
		// The node asks for its marker twice a second, so the grace is over after four more requests.
		asked := wrong.Counts().Gets
		eventually(t, "the node keeps asking", func() bool { return wrong.Counts().Gets >= asked+4 })
		if counts := wrong.Counts(); counts.Puts+counts.Deletes != 0 {
			t.Fatalf("the %s bucket has got %+v", kind, counts)
		}
		restartWith(c, right.flag)
		awaitUploads(t, n, "events")
		awaitNoGarbage(t, right, n, "events")
		wantTierEntries(t, n, "events", 1, last)
	}
}
