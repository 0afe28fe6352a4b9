package router

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// keysOf returns n names with slots from first to last.
func keysOf(first, last uint16, n int) (keys []string) {
	for i := 0; len(keys) < n; i++ {
		k := fmt.Sprintf("s%d", i)
		if slot := kv.Slot([]byte(k)); first <= slot && slot <= last {
			keys = append(keys, k)
		}
	}
	return keys
}

// TestPipelinesOverSplits splits the shard of a pipeline twice while its commands are on their way, and the
// map follows later. Each command is done once, in its place, and no client sees an error.
// It runs on the real clock and on real sockets, so that timers fire while commands run, also under the race detector.
func TestPipelinesOverSplits(t *testing.T) {
	for round := range 20 {
		g := newRig(t, 1, nil)
		var mu sync.Mutex
		var publishing sync.WaitGroup
		calls := 0
		split := func(id uint32, at uint16, heir uint32) {
			publish := g.cl.split(id, at, heir)
			publishing.Go(func() {
				time.Sleep(time.Duration(round) * time.Millisecond)
				publish()
			})
		}
		g.cl.setFault(func(_ string, c *call.Call) fault {
			mu.Lock()
			defer mu.Unlock()
			switch calls++; calls {
			case 40 + 7*round:
				split(1, 8192, 5)
			case 400 + 20*round:
				publishing.Wait()
				split(6, 12288, 7)
			}
			return fault{}
		})
		keys := append(keysOf(0, 8191, 2), append(keysOf(8192, 12287, 2), keysOf(12288, kv.Slots-1, 2)...)...)
		const n, clients = 600, 3
		var wg sync.WaitGroup
		for c := range clients {
			conn := g.dial()
			wg.Go(func() {
				var lines []string
				for i := range n {
					lines = append(lines, fmt.Sprintf("INCR %s:%d", "{"+keys[i%len(keys)]+"}", c))
				}
				for len(lines) > 0 { // a few at a time, so that the reader sees both maps
					some := min(37, len(lines))
					conn.send(lines[:some]...)
					lines = lines[some:]
				}
				for i := range n {
					if got, want := conn.recv(), fmt.Sprintf(":%d", i/len(keys)+1); got != want {
						t.Errorf("round %d, client %d, reply %d: %s, want %s", round, c, i, got, want)
						return
					}
				}
			})
		}
		wg.Wait()
		publishing.Wait()
		if t.Failed() {
			return
		}
	}
}

// A blocked call goes on waiting when its shard is split, also if both heirs have keys of it.
func TestBlockOverSplit(t *testing.T) {
	left, right := keysOf(0, 8191, 1)[0], keysOf(8192, kv.Slots-1, 1)[0]
	for _, tc := range []struct{ name, read string }{
		{"one key", "XREAD BLOCK 0 STREAMS " + right + " $"},
		{"both heirs", "XREAD BLOCK 0 STREAMS " + left + " " + right + " $ $"},
		{"a group on both heirs", "XREADGROUP GROUP g me BLOCK 0 STREAMS " + left + " " + right + " > >"},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			g := newRig(t, 1, nil)
			c, w := g.dial(), g.dial()
			for _, key := range []string{left, right} {
				w.want("XGROUP CREATE "+key+" g $ MKSTREAM", "+OK")
			}
			c.send(tc.read)
			g.blocked(0, 1)
			publish := g.cl.split(1, 8192, 5)
			time.AfterFunc(20*time.Millisecond, publish)
			w.want("XADD "+right+" 2-1 k new", `"2-1"`)
			if got, want := c.recv(), fmt.Sprintf(`[["%s", [["2-1", ["k", "new"]]]]]`, right); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

// A command whose keys are on both heirs was not done, and the client is told so, or it is done.
func TestManyKeysOverSplit(t *testing.T) { onFakeClock(t, testManyKeysOverSplit) }

func testManyKeysOverSplit(t *testing.T) {
	left, right := keysOf(0, 8191, 1)[0], keysOf(8192, kv.Slots-1, 1)[0]
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("SET "+left+" 1", "+OK")
	c.want("SET "+right+" 2", "+OK")
	publish := g.cl.split(1, 8192, 5)
	c.send("MGET "+left+" "+right, "GET "+left)
	time.AfterFunc(20*time.Millisecond, publish)
	if got := c.recv(); got != `["1", "2"]` && !strings.HasPrefix(got, "-TRYAGAIN The shard was split") {
		t.Errorf("MGET: %s", got)
	}
	if got := c.recv(); got != `"1"` {
		t.Errorf("GET: %s", got)
	}
	c.want("MGET "+left+" "+right, `["1", "2"]`)
	c.want("DBSIZE", ":2")
}

// TestPipelineOverSplits sends commands while earlier ones are still on their way to the old shard. The reader knows the
// heirs by then, but the order must stay.
func TestPipelineOverSplits(t *testing.T) { onFakeClock(t, testPipelineOverSplits) }

func testPipelineOverSplits(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("INCR k", ":1")
	g.cl.hold(0, true) // the leader of the old shard
	c.send("INCR k", "INCR k")
	eventually(t, "the calls are on their way", func() bool {
		box := g.cl.boxes[g.cl.nodes[0]]
		box.mu.Lock()
		defer box.mu.Unlock()
		return len(box.calls) > 0
	})
	g.cl.split(1, 8192, 5)()
	for id := uint32(5); id <= 6; id++ {
		g.cl.hints.Learn(id, g.cl.shard(id).leader, 1)
	}
	c.send("INCR k", "INCR k")
	time.AfterFunc(50*time.Millisecond, func() { g.cl.hold(0, false) }) // time in which the later ones could overtake
	for i := range 4 {
		if got, want := c.recv(), fmt.Sprintf(":%d", i+2); got != want {
			t.Fatalf("reply %d: %s, want %s", i, got, want)
		}
	}
}

// The map does not have the meta group, but a refusal of its leader does not mean that it was split.
func TestMetaGroupIsNotSplit(t *testing.T) { onFakeClock(t, testMetaGroupIsNotSplit) }

func testMetaGroupIsNotSplit(t *testing.T) {
	g := newRig(t, 1, nil)
	g.dial().want("PING", "+PONG")
	if r := g.r; r.wasSplit(metaShard) || r.wasSplit(1) || !r.wasSplit(7) {
		t.Errorf("gone are: the meta group %v, shard 1 %v, shard 7 %v", r.wasSplit(metaShard), r.wasSplit(1), r.wasSplit(7))
	}
}

// While many replies wait for a client, a lane sends only the command that the client waits for next. But the jobs
// of a split shard leave all the same, because the lanes of other heirs wait until its lane is empty.
func TestSplitsWhileRepliesWait(t *testing.T) { onFakeClock(t, testSplitsWhileRepliesWait) }

func testSplitsWhileRepliesWait(t *testing.T) {
	g := newRig(t, 4, func(c *Config) { c.Limits.OutputSoftBytes = 64 << 10 })
	g.cl.move(2, 1) // the leaders are the nodes 0, 0, 1 and 2
	g.cl.move(3, 2)
	c := g.dial()
	a, b, large, first := g.cl.key(0, 0), g.cl.key(1, 0), g.cl.key(2, 0), g.cl.key(3, 0)
	for _, key := range []string{a, b, first} {
		c.want("GET "+key, "nil")
	}
	c.want("SET "+large+" "+strings.Repeat("x", 100<<10), "+OK")
	g.cl.hold(0, true)
	g.cl.hold(2, true)
	c.send("GET "+first, "GET "+a, "GET "+b, "INCR "+a, "INCR "+b, "GET "+large)
	done := func() (n int) {
		conn := g.r.clients()[0]
		conn.pipe.mu.Lock()
		defer conn.pipe.mu.Unlock()
		for q := conn.pipe.head; q != nil; q = q.next {
			if q.done {
				n++
			}
		}
		return n
	}
	eventually(t, "the large reply waits", func() bool { return done() == 1 })
	g.cl.hold(0, false)
	eventually(t, "the reads before the writes are done", func() bool { return done() == 3 })
	g.cl.split(1, 2048, 5)()
	g.cl.split(2, 6144, 7)()
	g.cl.hold(2, false)
	c.recvAll("nil", "nil", "nil", ":1", ":1")
	if got := c.recv(); len(got) < 100<<10 {
		t.Errorf("the large reply is %.40q", got)
	}
}
