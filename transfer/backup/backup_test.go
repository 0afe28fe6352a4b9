package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"millrace/admin"
	"millrace/node"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// testNode is a node with two shards that can be stopped and started again. The key "b" is in shard 1, and "a" in shard 2.
type testNode struct {
	t      *testing.T
	config node.Config
	addr   atomic.Pointer[string] // each start has new ports
	stop   func()
}

func newTestNode(t *testing.T) *testNode {
	c := node.DefaultConfig()
	c.DataDir, c.Shards, c.BallastBytes = t.TempDir(), 2, 0
	c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", ""
	return &testNode{t: t, config: c}
}

// launch runs the node until stop is called or the test ends.
func (tn *testNode) launch() *node.Node {
	n := must(node.Open(tn.config))
	ctx, cancel := context.WithCancel(tn.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(ctx); err != nil {
			tn.t.Error(err) // also if a view is still open
		}
	})
	tn.t.Cleanup(running.Wait)
	tn.stop = func() { cancel(); running.Wait() }
	tn.addr.Store(new(n.Addresses().Client))
	return n
}

// start launches the node, and returns a connection once it is ready.
func (tn *testNode) start() *admin.Conn {
	n := tn.launch()
	eventually(tn.t, "the node is ready", func() bool { return n.Ready() == nil })
	return must(tn.dial(tn.t.Context()))
}

func (tn *testNode) dial(ctx context.Context) (*admin.Conn, error) {
	return dialer(*tn.addr.Load())(ctx)
}

// startNode runs a testNode until the test ends, and returns it with a connection.
func startNode(t *testing.T) (Source, *admin.Conn) {
	n := newTestNode(t)
	return Source{Nodes: []Dialer{n.dial}}, n.start()
}

func dialer(addr string) Dialer {
	return func(ctx context.Context) (*admin.Conn, error) {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			return nil, err
		}
		return admin.NewConn(ctx, nc, 0), nil
	}
}

func eventually(t *testing.T, goal string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("%s: not within a minute", goal)
		}
	}
}

// A frozen node still takes connections. A backup waits for it once, and then keeps to the next node.
func TestSilentNode(t *testing.T) {
	t.Parallel()
	silent := must(net.Listen("tcp", "127.0.0.1:0"))
	defer silent.Close()
	var tries atomic.Int64
	source, _ := startNode(t)
	source.Nodes = slices.Insert(source.Nodes, 0, func(ctx context.Context) (*admin.Conn, error) {
		tries.Add(1)
		return dialer(silent.Addr().String())(ctx)
	})
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	if _, err := r.Create(t.Context(), source); err != nil || tries.Load() > 2 { // the renewal of the lease may try it too
		t.Errorf("%d tries of the silent node, %v", tries.Load(), err)
	}
}

// A second backup writes only the ends of a stream that was trimmed and extended. A prune leaves the last one whole. All
// of it is in a bucket, and encrypted.
func TestIncremental(t *testing.T) {
	ctx, memory, key := t.Context(), s3mem.New(), must(age.GenerateHybridIdentity())
	memory.CreateBucket("bucket")
	s3 := httptest.NewServer(gofakes3.New(memory).Server())
	defer s3.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	store := must(OpenStore("s3://bucket/prefix?region=r&endpoint=" + s3.URL))
	must(Init(ctx, store, []string{key.Recipient().String()}))
	r := must(Open(ctx, store))
	source, c := startNode(t)
	add := func(n int) {
		for range n {
			must(c.Do("XADD", "s", "MAXLEN", "200", "*", "f", strings.Repeat(rand.Text(), 4000)))
		}
	}
	add(200)
	first := must(r.Create(ctx, source))
	add(2)
	second := must(r.Create(ctx, source))
	if first.NewBytes != first.Bytes || second.NewBytes > second.Bytes/2 {
		t.Errorf("new: %d of %d bytes, then %d of %d", first.NewBytes, first.Bytes, second.NewBytes, second.Bytes)
	}
	if n := must(r.Prune(ctx, []string{first.ID})); n < 2 || len(must(r.Backups(ctx))) != 1 {
		t.Errorf("%d files were deleted", n)
	}
	p := must(r.Find(ctx, "latest"))
	for want, keys := range map[string][]age.Identity{"is encrypted": nil, "no key": {must(age.GenerateX25519Identity())}, "<nil>": {key}} {
		r.Identities = keys
		if err := r.VerifyDeep(ctx, p); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// The pieces of a backup share a few connections, and none of them outlives it.
func TestFewConnections(t *testing.T) {
	t.Parallel()
	const pieces = 100
	source, c := startNode(t)
	for i := range pieces {
		must(c.Do("XADD", "b", "*", fmt.Sprint(i), strings.Repeat("x", 256<<10))) // a piece of its own
	}
	var dialed, open atomic.Int64
	counting := Source{Nodes: []Dialer{func(ctx context.Context) (*admin.Conn, error) {
		dialed.Add(1)
		open.Add(1)
		context.AfterFunc(ctx, func() { open.Add(-1) })
		return source.Nodes[0](ctx)
	}}}
	m := must(must(Init(t.Context(), directory(t.TempDir()), nil)).Create(t.Context(), counting))
	if m.Bytes < pieces*256<<10 || dialed.Load() > pieces/2 {
		t.Errorf("%d connections for %d bytes", dialed.Load(), m.Bytes)
	}
	eventually(t, "all connections are closed", func() bool { return open.Load() == 0 })
}

// failing is a store that takes only so many files.
type failing struct {
	Store
	left atomic.Int64
}

func (f *failing) Put(ctx context.Context, name string, content []byte) error {
	if f.left.Add(-1) < 0 {
		return syscall.ENOSPC
	}
	return f.Store.Put(ctx, name, content)
}

// A backup that fails at any file leaves no manifest, no lock and no view.
func TestFailures(t *testing.T) {
	ctx, store := t.Context(), &failing{Store: directory(t.TempDir())}
	must(Init(ctx, store.Store, nil))
	r := must(Open(ctx, store))
	source, _ := startNode(t)
	for n := int64(0); ; n++ {
		store.left.Store(n)
		_, err := r.Create(ctx, source)
		if err == nil {
			break
		}
		if !errors.Is(err, syscall.ENOSPC) || len(must(r.Backups(ctx)))+len(must(store.List(ctx, locksDir))) > 0 {
			t.Fatalf("after %d files: %v", n, err)
		}
	}
	store.left.Store(1000)
	must(r.create(ctx, source, func(*run) {
		if _, err := r.Prune(ctx, nil); err == nil {
			t.Error("a prune ran beside a backup")
		}
	}))
	other, _ := startNode(t)
	if _, err := r.Create(ctx, other); !strings.Contains(fmt.Sprint(err), "give each cluster its own") {
		t.Error(err)
	}
}

func TestExpired(t *testing.T) {
	var all []*Manifest
	for _, hour := range []int64{1, 2, 25, 26, 240, 241, 242} {
		all = append(all, &Manifest{ID: fmt.Sprint(hour), Time: time.Unix(3600*hour, 0).UTC()})
	}
	for keep, want := range map[[2]int]string{{0, 0}: "[241 240 26 25 2 1]", {2, 2}: "[240 25 2 1]", {9, 0}: "[]"} {
		if got := fmt.Sprint(Expired(all, keep[0], keep[1])); got != want {
			t.Errorf("%v: %s", keep, got)
		}
	}
}
