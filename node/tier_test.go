package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/redis/go-redis/v9"

	"millrace/node/internal/leadercall"
	"millrace/router/room"
)

// fillingFS is a file system whose free space a test sets while the node runs.
type fillingFS struct {
	vfs.FS
	free atomic.Uint64
}

// The free bytes of a fillingFS for each state of a disk.
const (
	roomyBytes     = 20 << 30
	shortBytes     = 2 << 30
	lowBytes       = 3 << 28
	scarceBytes    = 1 << 28
	exhaustedBytes = 1 << 26
)

func (f *fillingFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: roomyBytes, AvailBytes: f.free.Load()}, nil
}

// tieredNode is a node whose bucket is a directory, with a client and a browser.
type tieredNode struct {
	*browser
	client *redis.Client
	ask    func(format string, args ...any) string
	bucket string
	disk   *fillingFS
}

func startTieredNode(t *testing.T) *tieredNode { return startTieredShards(t, 1) }

func startTieredShards(t *testing.T, shards int) *tieredNode {
	c := testConfig(t.TempDir())
	c.Shards = shards
	c.Tier, c.BallastBytes = filepath.Join(t.TempDir(), "bucket"), 0
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	disk := &fillingFS{FS: n.space.FS}
	disk.free.Store(roomyBytes)
	n.space.FS = disk
	r := runOpened(t, n)
	client := redis.NewClient(&redis.Options{Addr: r.Addresses().Client, ReadTimeout: startTimeout, MaxRetries: -1})
	t.Cleanup(func() { client.Close(); r.end(t) })
	tiered := &tieredNode{browserOf(t, n), client, asker(t, client), c.Tier, disk}
	tiered.until("the cluster has a marker", func() bool { return n.members.Table().Map().Tier.Marker != "" })
	return tiered
}

func (n *tieredNode) until(what string, done func() bool) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), startTimeout)
	defer cancel()
	if !leadercall.Await(ctx, done) {
		n.t.Fatalf("not in time: %s", what)
	}
}

// fill adds 2.5 MiB to a stream, in 40 entries.
func (n *tieredNode) fill(key string) {
	for i := range 40 {
		n.ask("XADD %s * k %d v %s", key, i, strings.Repeat("v", 64<<10))
	}
}

// policy returns a number of XINFO STREAM POLICY. It waits while the field is null, as bytes are until the stream is measured.
func (n *tieredNode) policy(key, field string) (number int64) {
	n.t.Helper()
	n.until(field+" is known", func() (known bool) {
		reply, err := n.client.Do(n.t.Context(), "XINFO", "STREAM", key, "POLICY").Result()
		if err != nil {
			n.t.Fatal(err)
		}
		number, known = reply.(map[any]any)[field].(int64)
		return known
	})
	return number
}

// metric returns the sum of the series of a gauge or a counter that have a label with a value, or of all if value is empty.
func (n *tieredNode) metric(name, value string) (sum float64) {
	for _, family := range scraped(n.t, n.n) {
		for _, m := range family.GetMetric() {
			if family.GetName() == "millrace_"+name && (value == "" || m.GetLabel()[0].GetValue() == value) {
				sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return sum
}

// unmount takes the bucket away, and waits until the node has noticed. mount brings it back.
func (n *tieredNode) unmount() (mount func()) {
	move := func(from, to string, reachable bool) {
		if err := os.Rename(from, to); err != nil {
			n.t.Fatal(err)
		}
		if err := n.n.tier.Keeper.Check(n.t.Context()); (err == nil) != reachable {
			n.t.Fatalf("the marker after a move to %s: %v", to, err)
		}
	}
	move(n.bucket, n.bucket+".away", false)
	return func() { move(n.bucket+".away", n.bucket, true) }
}

func (n *tieredNode) objects() []string {
	files, _ := filepath.Glob(filepath.Join(n.bucket, n.n.members.Dir.ClusterID(), "*"))
	return files
}

func (n *tieredNode) refuses(word string, command ...any) {
	n.t.Helper()
	if err := n.client.Do(n.t.Context(), command...).Err(); !strings.HasPrefix(fmt.Sprint(err), word+" ") {
		n.t.Fatalf("%v: %v, want %s", command, err, word)
	}
}

// A disk that has filled during an outage drains when the bucket is back: uploads and the collection of garbage need no room.
func TestFullDiskDrainsIntoBucket(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	n.ask("MILLRACE CLUSTER SET tier-grace 1s")
	mount := n.unmount()
	n.ask("XGROUP CREATE s g 0 MKSTREAM")
	n.ask("XCFGSET s LOCAL-MAXBYTES 1mb")
	n.fill("s")
	n.disk.free.Store(scarceBytes)
	n.until("the disk is full", n.n.space.NearlyFull)

	mount()
	n.until("the entries have moved", func() bool { return n.policy("s", "local-bytes") <= 1<<20 })
	if entries, err := n.client.XRange(t.Context(), "s", "-", "+").Result(); len(entries) != 40 || err != nil {
		t.Fatalf("XRANGE: %d entries, %v", len(entries), err)
	}

	// A group reads cold entries for as long as it reads local ones: until half of the reserve is gone.
	n.refuses("NOSPACE", "XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
	n.disk.free.Store(lowBytes)
	n.until("half of the reserve is free", func() bool { return n.n.space.Stage() < room.Scarce && n.n.space.FullShard(1) != room.Scarce })
	if !n.n.space.Lacking(1) {
		t.Fatal("the shard has room")
	}
	for read := 0; read < 40; {
		got, err := n.client.XReadGroup(t.Context(), &redis.XReadGroupArgs{Group: "g", Consumer: "c", Streams: []string{"s", ">"}, Block: -1}).Result()
		if err != nil || got[0].Messages[0].Values["k"] != fmt.Sprint(read) {
			t.Fatalf("XREADGROUP after %d entries: %v", read, err)
		}
		read += len(got[0].Messages)
	}

	n.disk.free.Store(scarceBytes)
	n.until("the disk is full again", func() bool { return n.n.space.Stage() >= room.Scarce })
	n.ask("DEL s")
	n.until("the garbage is deleted and forgotten", func() bool {
		return len(n.objects()) == 0 && strings.Contains(n.ask("MILLRACE TIERING"), `"garbage":0,`)
	})
}

func TestTierProblemsAndMetrics(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	n.fill("s")
	n.ask("XCFGSET s LOCAL-MAXBYTES 1mb")
	n.until("the cold entries are counted", func() bool {
		n.n.services.census.Refresh(t.Context())
		return n.policy("s", "local-bytes") <= 1<<20 && n.metric("tier_uploads_total", "") > 0 && n.metric("tier_cold_bytes", "") == float64(n.policy("s", "cold-bytes"))
	})
	state := func(reachable, unreachable, lost float64) {
		t.Helper()
		want := [3]float64{reachable, unreachable, lost}
		n.until(fmt.Sprint("reachable, tier-unreachable and tier-lost are ", want), func() bool {
			return want == [3]float64{n.metric("tier_reachable", ""), n.metric("problems", "tier-unreachable"), n.metric("problems", "tier-lost")}
		})
	}
	state(1, 0, 0)

	mount := n.unmount()
	state(0, 1, 0)
	if err := n.n.Ready(); err != nil {
		t.Errorf("a node without its bucket is not ready: %v", err)
	}
	mount()
	state(1, 0, 0)

	for _, object := range n.objects() {
		if err := os.Remove(object); err != nil {
			t.Fatal(err)
		}
	}
	n.refuses("TIERLOST", "XRANGE", "s", "-", "+", "COUNT", 1)
	state(1, 0, 1)
	if n.metric("tier_lost_reads_total", "") == 0 {
		t.Error("the read is not counted")
	}
	n.want("tier", "", 200, "segments lost", "the object is missing")

	review := func() {
		t.Helper()
		if err := n.n.services.tier.ReviewLosses(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	review()
	n.ask("RENAME s {s}renamed")
	review()
	if n.metric("problems", "tier-lost") == 0 {
		t.Error("the problem has ended although a stream needs the segment")
	}
	n.ask("XTRIM {s}renamed MAXLEN 0")
	review()
	state(1, 0, 0)
}

// No client reads the segment after the restart, so only the node's memory of it can raise the problem.
func TestTierLostOutlastsRestart(t *testing.T) {
	t.Parallel()
	c := testConfig(t.TempDir())
	c.Shards, c.Tier, c.BallastBytes = 1, filepath.Join(t.TempDir(), "bucket"), 0
	run := func(work func(*tieredNode)) {
		opened, err := Open(c)
		if err != nil {
			t.Fatal(err)
		}
		r := runOpened(t, opened)
		defer r.end(t)
		client := redis.NewClient(&redis.Options{Addr: r.Addresses().Client, ReadTimeout: startTimeout, MaxRetries: -1})
		defer client.Close()
		work(&tieredNode{browser: browserOf(t, opened), client: client, ask: asker(t, client), bucket: c.Tier})
	}
	run(func(n *tieredNode) {
		n.until("the cluster has a marker", func() bool { return n.n.members.Table().Map().Tier.Marker != "" })
		n.fill("s")
		n.ask("XCFGSET s LOCAL-MAXBYTES 1mb")
		n.until("entries are cold", func() bool { return n.policy("s", "cold-bytes") > 0 })
		for _, object := range n.objects() {
			if err := os.Remove(object); err != nil {
				t.Fatal(err)
			}
		}
		n.refuses("TIERLOST", "XRANGE", "s", "-", "+", "COUNT", 1)
	})
	run(func(n *tieredNode) {
		review := func() bool { return n.n.services.tier.ReviewLosses(t.Context()) == nil }
		n.until("the losses are reviewed", review)
		if n.metric("problems", "tier-lost") == 0 {
			t.Error("the restart has ended the problem")
		}
		n.ask("DEL s")
		n.until("the problem ends", func() bool { return review() && n.metric("problems", "tier-lost") == 0 })
	})
}

// The pages of streams and groups need no bucket, except for the fields of cold entries.
func TestConsoleOfColdStreams(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	n.ask("XPART CREATE parted 2 BY k")
	var last string
	for _, key := range []string{"parted", "s"} {
		for i := range 8 {
			last = n.ask("XADD %s * k %d", key, i)
		}
		n.ask("XGROUP CREATE %s g 0", key)
		n.ask("XREADGROUP GROUP g c STREAMS %s >", key)
		n.ask("XCFGSET %s LOCAL-MAXBYTES 1mb LOCAL-MAXAGE 1s", key)
	}
	n.until("all entries are cold", func() bool { return n.policy("s", "cold-entries")+n.policy("parted", "cold-entries") == 16 })
	for _, object := range n.objects() {
		if err := os.Remove(object); err != nil {
			t.Fatal(err)
		}
	}
	n.n.services.census.Refresh(t.Context())
	n.shows("streams", ">Cold<")
	for _, key := range []string{"parted", "s"} {
		n.want("stream?key="+key, "", 200, "TIERLOST", "8 entries in ", "1MiB", `id="groups"`)
		n.want("group?key="+key+"&group=g", "", 200, "TIERLOST", `id="consumers"`)
		n.want("tail?key="+key, "", 200, "Only new entries are shown")
	}
	n.want("tail?key=s", "", 200, "after="+last)
	n.want("do/retain?key=s", "max-age=1h&max-size=2MiB", 200, "XCFGSET")

	n.unmount()
	n.want("tier", "", 200, "unreachable", "is not mounted", "No hold is known")
	n.want("", "", 200, "cannot use the bucket")
}
