package router

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"millrace/resp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Most tests run in a bubble of testing/synctest. Its clock is fake, and jumps to the next timer once all goroutines
// wait. So a test keeps the timeouts of production, a fault of a minute costs nothing, and a busy machine changes no result.
// The clock stands still while a goroutine loops without a pause or waits for a mutex.
// A test that uses a rig on the real clock says why.

// runInBubble is t.Run with a bubble for the subtest. A table needs it, because t.Run is not allowed inside a bubble.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { onFakeClock(t, test) })
}

// inBubble reports whether the caller runs on the fake clock, which begins in the year 2000.
func inBubble() bool { return time.Now().Year() == 2000 }

// listen returns a listener: in memory inside a bubble, and otherwise on a loopback port.
func listen(t testing.TB) net.Listener {
	t.Helper()
	if inBubble() {
		return newMemListener()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// rig is a router in front of a fake cluster.
type rig struct {
	t        testing.TB
	cl       *cluster
	r        *Router
	listener net.Listener
}

// newRig starts a router, and closes it at the end of the test. Unless it is nil, change may
// alter the configuration before.
func newRig(t testing.TB, shards int, change func(*Config)) *rig {
	t.Helper()
	return startRig(t, newCluster(t, shards), 0, change)
}

// startRig starts a router on a node of a cluster.
func startRig(t testing.TB, cl *cluster, node int, change func(*Config)) *rig {
	t.Helper()
	l := listen(t)
	cfg := Config{
		NodeID: nodeID(node), Listener: l, Backend: cl, Topology: cl.topology, Leaders: cl.hints,
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
	}
	if !inBubble() { // no test on the real clock is about these timeouts, and a busy machine must not make them run out
		cfg.Limits.Patience, cfg.Limits.Answer = time.Hour, time.Hour
	}
	if change != nil {
		change(&cfg)
	}
	r, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- r.Serve(context.Background()) }()
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		if err := <-served; err != nil && !errors.Is(err, ErrClosed) { // the test may end before Serve begins
			t.Errorf("Serve: %v", err)
		}
	})
	time.Sleep(time.Millisecond) // the router counts time from its start, and takes zero for "never"
	return &rig{t: t, cl: cl, r: r, listener: l}
}

// connect opens a connection to the router. Unlike dial, it returns its error and leaves the closing to the caller.
func (g *rig) connect() (net.Conn, error) {
	if l, ok := g.listener.(*memListener); ok {
		return l.dial()
	}
	return net.Dial("tcp", g.r.Addr().String())
}

// client is one connection of a test.
type client struct {
	t     testing.TB
	nc    net.Conn
	vr    *resp.ValueReader
	proto int
}

// patience is the longest wait of a test. Only a test that fails waits so long.
const patience = 20 * time.Second

func (g *rig) dial() *client {
	g.t.Helper()
	nc, err := g.connect()
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { nc.Close() })
	return &client{t: g.t, nc: nc, vr: resp.NewValueReader(bufio.NewReader(nc), 256<<20), proto: 2}
}

// send sends commands, each a line of words without blanks.
func (c *client) send(lines ...string) {
	c.t.Helper()
	var b []byte
	for _, l := range lines {
		b = resp.AppendCommand(b, argvOf(l)...)
	}
	c.raw(b)
}

func (c *client) raw(b []byte) {
	c.t.Helper()
	if _, err := c.nc.Write(b); err != nil {
		c.t.Fatalf("write: %v", err)
	}
}

// recv reads one reply and shows it.
func (c *client) recv() string {
	c.t.Helper()
	v, err := c.read()
	if err != nil {
		c.t.Fatalf("read: %v", err)
	}
	return show(v)
}

func (c *client) read() (resp.Value, error) {
	c.nc.SetReadDeadline(time.Now().Add(patience))
	return c.vr.ReadValue()
}

// do sends one command and shows the reply.
func (c *client) do(line string) string {
	c.t.Helper()
	c.send(line)
	return c.recv()
}

// want checks the reply of one command.
func (c *client) want(line, reply string) {
	c.t.Helper()
	if got := c.do(line); got != reply {
		c.t.Errorf("%s\n got %s\nwant %s", line, got, reply)
	}
}

// ended checks that the server closes the connection without another reply.
func (c *client) ended() {
	c.t.Helper()
	if v, err := c.read(); err == nil {
		c.t.Errorf("the connection is open: got %s", show(v))
	} else if ne, ok := err.(net.Error); ok && ne.Timeout() {
		c.t.Errorf("the connection is open after %v", patience)
	}
}

// unanswered checks that no reply comes within d.
func (c *client) unanswered(what string, d time.Duration) {
	c.t.Helper()
	c.nc.SetReadDeadline(time.Now().Add(d))
	if v, err := c.vr.ReadValue(); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Errorf("%s does not wait: %.80s, %v", what, show(v), err)
	}
}

// sendWhole sends a pipeline that the router submits as a whole. It first waits until all writers sleep,
// because one that is still awake may submit the first commands before the reader has queued the others. It needs a bubble.
func (c *client) sendWhole(lines ...string) {
	c.t.Helper()
	c.want("PING", "+PONG") // its own writer has begun
	synctest.Wait()
	c.send(lines...)
}

// underWay waits until a client has n commands under way.
func (g *rig) underWay(n int) {
	g.t.Helper()
	eventually(g.t, "all commands are under way", func() bool {
		return slices.ContainsFunc(g.r.clients(), func(c *conn) bool {
			c.pipe.mu.Lock()
			defer c.pipe.mu.Unlock()
			return c.pipe.inFlight == n
		})
	})
}

func argvOf(line string) [][]byte {
	var out [][]byte
	for w := range strings.FieldsSeq(line) {
		if w == `""` {
			w = ""
		}
		out = append(out, []byte(w))
	}
	return out
}

// show prints a reply in one line: +simple, -error, :1, "bulk", [a, b], {key, value}, ~[set],
// =verbatim, nil and nilarray.
func show(v resp.Value) string {
	list := func(open, end string) string {
		s := make([]string, len(v.Elems))
		for i, e := range v.Elems {
			s[i] = show(e)
		}
		return open + strings.Join(s, ", ") + end
	}
	switch v.Kind {
	case resp.KindNull:
		return "nil"
	case resp.KindNullArray:
		return "nilarray"
	case resp.KindInt:
		return fmt.Sprintf(":%d", v.Int)
	case resp.KindSimple:
		return "+" + string(v.Str)
	case resp.KindError:
		return "-" + string(v.Str)
	case resp.KindArray:
		return list("[", "]")
	case resp.KindSet:
		return list("~[", "]")
	case resp.KindMap:
		return list("{", "}")
	case resp.KindVerbatim:
		return "=" + string(v.Str)
	}
	return fmt.Sprintf("%q", v.Str)
}

// eventually waits until ok returns true, and ends the test if that takes longer than patience.
func eventually(t testing.TB, event string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("in %v this did not happen: %s", patience, event)
		}
	}
}
