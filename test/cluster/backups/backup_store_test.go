package backups

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"millrace/test/cluster"
)

// bucketEnv has the credentials for a testBucket.
var bucketEnv = []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"}

// testBucket is a repository in a bucket with faults.
type testBucket struct {
	t   *testing.T
	url string
	// fault, if set, sees each request first. The request is dropped unless it returns true.
	fault atomic.Pointer[func(*http.Request) bool]
}

func startBucket(t *testing.T) *testBucket {
	b, memory := &testBucket{t: t}, s3mem.New()
	memory.CreateBucket("bucket")
	s3 := gofakes3.New(memory).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := b.fault.Load(); fault != nil && !(*fault)(r) {
			panic(http.ErrAbortHandler) // closes the connection
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	b.url = "s3://bucket?region=r&endpoint=" + server.URL
	b.mustExec("backup", "init", b.url)
	return b
}

func (b *testBucket) mustExec(args ...string) string {
	b.t.Helper()
	code, out := cluster.ExecEnv(b.t, bucketEnv, args...)
	if code != 0 {
		b.t.Fatalf("%v: exit code %d\n%s", args, code, out)
	}
	return out
}

// create starts a backup of c, whose requests pass through fault. wait returns when the process has ended, and ends the fault.
func (b *testBucket) create(c *cluster.Cluster, fault func(tool *os.Process, r *http.Request) bool) (tool *os.Process, wait func() error) {
	var out bytes.Buffer
	cmd, started := exec.CommandContext(b.t.Context(), c.Binary(), "backup", "create", b.url, "--addr", cluster.AddrList(c)), make(chan struct{})
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), bucketEnv...), &out, &out
	b.fault.Store(new(func(r *http.Request) bool {
		<-started
		return fault(cmd.Process, r)
	}))
	err := cmd.Start()
	if close(started); err != nil {
		b.t.Fatal(err)
	}
	return cmd.Process, func() error {
		err := cmd.Wait()
		b.fault.Store(nil)
		b.t.Logf("the backup has ended with %v: %s", err, out.Bytes()[max(0, out.Len()-200):])
		return err
	}
}

// recovers checks the repository after a fault. Each manifest must have its pieces, the views must be closed within a minute,
// and then there must be a backup with so many entries.
func (b *testBucket) recovers(c *cluster.Cluster, entries int) {
	b.t.Helper()
	noViews(b.t, c.Nodes[0])
	if strings.Contains(b.mustExec("backup", "list", b.url, "-o", "json"), `"id"`) {
		b.mustExec("backup", "verify", b.url, "--deep")
	}
	b.mustExec("backup", "create", b.url, "--addr", cluster.AddrList(c))
	out := filepath.Join(b.t.TempDir(), "all.jsonl")
	b.mustExec("export", out, "--from-backup", b.url)
	if n := strings.Count(cluster.ReadFile(b.t, out), `"id":`); n != entries {
		b.t.Fatalf("the backup has %d of %d entries", n, entries)
	}
}

// TestBackupToolKilled kills the tool at a request to its bucket. Its views then last until their lease ends, so each
// case takes half a minute. make backup-faults tries each request.
func TestBackupToolKilled(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2})
	addNoise(t, c, 100)
	killAt := func(request int64) (killed bool) {
		b := startBucket(t)
		var requests atomic.Int64
		_, wait := b.create(c, func(tool *os.Process, _ *http.Request) bool {
			if requests.Add(1) == request {
				tool.Kill()
			}
			return true
		})
		killed = wait() != nil
		b.recovers(c, 100)
		return killed
	}
	if !*backupFaults {
		if !killAt(7) { // the views are open by then
			t.Error("the backup has fewer requests")
		}
		return
	}
	for request := int64(1); killAt(request); {
		request++
	}
}

// TestBackupBucketFails lets the bucket die, or hang, while the views are open.
func TestBackupBucketFails(t *testing.T) {
	if !*backupFaults {
		t.Skip("needs -backup-faults: see make backup-faults")
	}
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2})
	addNoise(t, c, 1000)
	for _, hangs := range []bool{false, true} {
		b := startBucket(t)
		var requests atomic.Int64
		_, wait := b.create(c, func(_ *os.Process, r *http.Request) bool {
			if requests.Add(1) < 9 {
				return true
			}
			if hangs {
				io.Copy(io.Discard, r.Body) // until then the server would not notice that the client has left
				<-r.Context().Done()
			}
			return false
		})
		cluster.Eventually(t, "the bucket fails", func() bool { return requests.Load() >= 9 })
		began := time.Now()
		noViews(t, c.Nodes[0])
		t.Logf("the views are closed after %v", time.Since(began).Round(time.Second))
		if wait() == nil {
			t.Error("the backup has succeeded")
		}
		b.recovers(c, 1000)
	}
}

// TestBackupSlowBucket sends 256 MiB to a bucket that takes 1 Mbit/s for the first three minutes. The backup
// keeps its lock and its views, and the data does not pile up in the tool or in the node.
func TestBackupSlowBucket(t *testing.T) {
	if !*backupFaults {
		t.Skip("needs -backup-faults: see make backup-faults")
	}
	t.Parallel()
	const entries, bytesPerSecond, packet = 64 << 10, 125_000, 1500
	c, b := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2}), startBucket(t)
	addNoise(t, c, entries)
	before, slowUntil := cluster.MemoryOf(t, c.Nodes[0].PID(), "RssAnon:"), time.Now().Add(3*time.Minute)
	var wire sync.Mutex // all requests share it
	var sent atomic.Int64
	tool, wait := b.create(c, func(_ *os.Process, r *http.Request) bool {
		var body bytes.Buffer
		for err := error(nil); err == nil; {
			_, err = io.CopyN(&body, r.Body, packet)
			if wire.Lock(); time.Now().Before(slowUntil) {
				time.Sleep(packet * time.Second / bytesPerSecond)
				sent.Add(packet)
			}
			wire.Unlock()
		}
		r.Body = io.NopCloser(&body)
		return true
	})
	time.Sleep(time.Until(slowUntil.Add(-time.Second)))
	held, grown := cluster.MemoryOf(t, tool.Pid, "VmHWM:"), cluster.MemoryOf(t, c.Nodes[0].PID(), "RssAnon:")-before
	t.Logf("after %d MiB, the tool has used %d MiB at most, and the node has grown by %d MiB", sent.Load()>>20, held>>20, grown>>20)
	if err := wait(); err != nil || held > 128<<20 || grown > 128<<20 {
		t.Errorf("the backup has failed, or its data piles up: %v", err)
	}
	b.recovers(c, entries)
}
