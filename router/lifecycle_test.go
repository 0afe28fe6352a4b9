package router

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"
)

// Drain lets running commands end, gives up blocked calls, and takes no new clients.
func TestDrain(t *testing.T) { onFakeClock(t, testDrain) }

func testDrain(t *testing.T) {
	g := newRig(t, 1, nil)
	busy, idle, blocked, exec := g.dial(), g.dial(), g.dial(), g.dial()
	idle.want("PING", "+PONG")
	blocked.send("XREAD BLOCK 0 STREAMS s $")
	g.blocked(0, 1)
	exec.want("WATCH k", "+OK")
	exec.want("MULTI", "+OK")
	exec.want("INCR k", "+QUEUED")
	g.cl.hold(0, true)
	busy.send("XADD s 1-1 a b", "XADD s 2-1 a b")
	exec.send("EXEC") // it runs in the writer
	eventually(t, "the writes are under way", func() bool {
		box := g.cl.boxes[g.cl.nodes[0]]
		box.mu.Lock()
		defer box.mu.Unlock()
		return len(box.calls) == 3
	})
	short, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := g.r.Drain(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Drain while a write is under way: %v", err)
	}
	idle.ended()
	blocked.ended()
	g.cl.hold(0, false)
	for _, want := range []string{`"1-1"`, `"2-1"`} {
		if got := busy.recv(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	busy.ended()
	if got := exec.recv(); got != "[:1]" {
		t.Errorf("EXEC: %s", got)
	}
	exec.ended()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := g.r.Drain(ctx); err != nil {
		t.Errorf("Drain: %v", err)
	}
	g.blocked(0, 0)
	if nc, err := g.connect(); err == nil {
		nc.Close()
		t.Error("a drained router accepts a client")
	}
}

// Close returns at once, even when clients and shards hang.
func TestClose(t *testing.T) { onFakeClock(t, testClose) }

func testClose(t *testing.T) {
	g := newRig(t, 2, nil)
	g.cl.move(1, -1)
	a, b := g.cl.key(0, 0), g.cl.key(1, 0)
	blockedOne, blockedMany, waiting, silent := g.dial(), g.dial(), g.dial(), g.dial()
	blockedOne.send("XREAD BLOCK 0 STREAMS " + a + " 0")
	g.blocked(0, 1)
	blockedMany.send("XREAD BLOCK 0 STREAMS " + a + " " + b + " 0 0")
	waiting.send("XADD "+b+" * k v", "XLEN "+a)
	eventually(t, "a write waits for a leader", func() bool { return g.r.calls.Searches(2) >= 2 })
	g.cl.hold(0, true)
	silent.send("XLEN " + a)
	done := make(chan struct{})
	go func() { g.r.Close(); close(done) }() // ends with the test below
	select {
	case <-done:
	case <-time.After(patience):
		t.Fatal("Close does not return")
	}
	for _, c := range []*client{blockedOne, blockedMany, waiting, silent} {
		c.ended()
	}
	g.cl.hold(0, false)
	g.blocked(0, 0)
	if err := g.r.Serve(context.Background()); !errors.Is(err, ErrClosed) {
		t.Errorf("Serve after Close: %v", err)
	}
}

// When the context of Serve ends, connections live on until Close.
func TestServeContext(t *testing.T) { onFakeClock(t, testServeContext) }

func testServeContext(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("PING", "+PONG")
	g.r.refuseNew() // as when the context ends
	c.want("PING", "+PONG")
}

func TestConfig(t *testing.T) {
	good := func() Config {
		cl := &cluster{}
		return Config{NodeID: nodeID(0), Listener: noListener{}, Backend: cl, Topology: cl.topology, Leaders: newFakeLeaders()}
	}
	for _, tc := range []struct {
		name   string
		change func(*Config)
		want   string
	}{
		{"node ID", func(c *Config) { c.NodeID = "x" }, "node ID"},
		{"listener", func(c *Config) { c.Listener = nil }, "listener"},
		{"backend", func(c *Config) { c.Backend = nil }, "backend"},
		{"leaders", func(c *Config) { c.Leaders = nil }, "leaders"},
		{"output", func(c *Config) { c.Limits.OutputSoftBytes = 1 << 40 }, "output limit"},
	} {
		cfg := good()
		tc.change(&cfg)
		if _, err := New(cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
	if _, err := New(good()); err != nil {
		t.Error(err)
	}
}

type noListener struct{ net.Listener }

// A command that panics gets an error if it waits in the writer, and else ends its connection. The
// node and its other clients go on.
func TestPanicsStayWithTheirClient(t *testing.T) { onFakeClock(t, testPanicsStayWithTheirClient) }

func testPanicsStayWithTheirClient(t *testing.T) {
	g := newRig(t, 1, nil)
	other := g.dial()
	other.want("PING", "+PONG")
	fail := func(name string, run handler) {
		cmd, _ := g.r.table.Lookup(argvOf(name))
		g.r.handlers[cmd] = run
	}
	fail("TIME", func(*conn, *request, [][]byte) { panic("in the reader") })
	fail("RANDOMKEY", func(c *conn, q *request, _ [][]byte) {
		c.serially(q, func() ([]byte, error) { panic("in the writer") })
	})
	c := g.dial()
	c.want("RANDOMKEY", "-"+textPanic)
	c.want("PING", "+PONG")
	c.want("XLEN s", ":0") // so that the leader is known, and the request itself submits
	g.cl.panics.Store(true)
	c.want("XREAD BLOCK 10 STREAMS s 0", "-"+textPanic)
	c.send("TIME")
	c.ended()
	other.want("PING", "+PONG")
}
