package router

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/account"
	"millrace/resp"
)

// echoes returns n commands whose replies have 8 KiB each, and begin with their numbers.
func echoes(n int) (commands []byte) {
	for i := range n {
		commands = resp.AppendCommand(commands, []byte("ECHO"), fmt.Appendf(nil, "%-8192d", i))
	}
	return commands
}

// A client may send more than all buffers hold before it reads the first reply.
// It runs on the real clock, because only a real socket tells socket.HasInput that the client is still sending.
func TestClientSendsFirst(t *testing.T) {
	t.Parallel()
	c := newRig(t, 1, nil).dial()
	const n = 3000
	c.nc.SetWriteDeadline(time.Now().Add(patience))
	c.raw(echoes(n))
	c.send("SET k v", "GET k", "QUIT")
	for i := range n {
		if v, err := c.read(); err != nil || strings.TrimSpace(string(v.Str)) != fmt.Sprint(i) {
			t.Fatalf("reply %d: %.20q, %v", i, v.Str, err)
		}
	}
	for _, want := range []string{"OK", "v", "OK"} {
		if v, err := c.read(); err != nil || string(v.Str) != want {
			t.Fatalf("got %q, %v; want %s", v.Str, err, want)
		}
	}
	if _, err := c.read(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after QUIT: %v", err)
	}
}

// The pipeline may go on far beyond the replies that may wait.
// It runs on the real clock, because only a real socket tells socket.HasInput that the client is still sending.
func TestClientSendsFirstBeyondItsReplies(t *testing.T) {
	t.Parallel()
	g := newRig(t, 1, func(cfg *Config) { cfg.Limits.OutputHardBytes = 4 << 20 })
	c := g.dial()
	const n = 6000
	c.nc.SetWriteDeadline(time.Now().Add(5 * patience)) // the race detector is slow with 47 MiB
	c.raw(echoes(n))
	for i := range n {
		if v, err := c.read(); err != nil || strings.TrimSpace(string(v.Str)) != fmt.Sprint(i) {
			t.Fatalf("reply %d: %.20q, %v", i, v.Str, err)
		}
	}
	c.want("PING", "+PONG")
	if m, _ := g.r.clients()[0].pipe.usage(); m.spooledBytes != 0 {
		t.Errorf("%d bytes of the spool still count", m.spooledBytes)
	}
}

// The replies outside the outbox count against the room of the second writer. Otherwise all replies together
// would pass the hard limit, and the client would be closed.
// It runs on the real clock, because only a real socket tells socket.HasInput that the client is still sending.
func TestClientSendsFirstBehindReads(t *testing.T) {
	t.Parallel()
	const entries, reads, rest = 24, 32, 256
	for _, test := range []struct {
		name, first string
		ready       int // replies that wait behind the reads
	}{
		{"a large reply is being sent", "XRANGE s - +", 0},
		{"later replies are ready", "XLEN s", 128},
	} {
		t.Run(test.name, func(t *testing.T) {
			g := newRig(t, 1, func(cfg *Config) { cfg.Limits.OutputHardBytes = 2 << 20 })
			c := g.dial()
			for i := 1; i <= entries; i++ {
				c.want(fmt.Sprintf("XADD s %d-0 f %s", i, strings.Repeat("x", 64<<10)), fmt.Sprintf(`"%d-0"`, i))
			}
			served := g.r.clients()[0]
			for _, end := range []*net.TCPConn{c.nc.(*net.TCPConn), served.sock.Conn.(*net.TCPConn)} {
				if err := errors.Join(end.SetReadBuffer(128<<10), end.SetWriteBuffer(128<<10)); err != nil {
					t.Fatal(err)
				}
			}
			c.nc.SetWriteDeadline(time.Now().Add(patience))
			g.cl.hold(0, true)
			c.raw([]byte(test.first + "\r\n" + strings.Repeat("XRANGE s 1 1\r\n", reads)))
			c.raw(echoes(test.ready))
			g.underWay(1 + reads + test.ready)
			g.cl.hold(0, false)
			eventually(t, "the writer is stuck", func() bool { return served.out.box.state.Load() == writerStalled })
			c.raw(echoes(rest))
			if served.out.box.state.Load() != writerRelieved {
				t.Error("the pipeline needed no second writer")
			}
			for i := range 1 + reads + test.ready + rest {
				if v, err := c.read(); err != nil || v.IsErr() {
					t.Fatalf("reply %d: %q, %v", i, v.Str, err)
				}
			}
			c.want("PING", "+PONG")
		})
	}
}

// A client that has sent all its commands, and reads nothing, is closed and counted.
func TestClientNeverReads(t *testing.T) { onFakeClock(t, testClientNeverReads) }

func testClientNeverReads(t *testing.T) {
	g := newRig(t, 1, nil)
	g.dial().want("SET k "+strings.Repeat("x", 100<<10), "+OK")
	g.dial().raw([]byte(strings.Repeat("GET k\r\n", 500)))
	time.Sleep(g.r.lim.WriteStall)
	eventually(t, "the client is counted", func() bool { return g.r.stats.outputLimit.Load() == 1 })
}

// A client that never reads is closed and counted once its replies and its spool have reached their bounds.
// It runs on the real clock, because only a real socket tells socket.HasInput that the client is still sending.
func TestClientOnlySends(t *testing.T) {
	t.Parallel()
	g := newRig(t, 1, func(cfg *Config) { cfg.Account, cfg.Limits.WriteStall = account.New(16<<20), 20*time.Second })
	c := g.dial()
	c.nc.SetWriteDeadline(time.Now().Add(patience))
	var err error
	for commands, sent := echoes(128), 0; err == nil && sent < 256; sent++ {
		_, err = c.nc.Write(commands)
	}
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the client was not closed: %v", err)
	}
	if n := g.r.stats.outputLimit.Load(); n != 1 {
		t.Errorf("%d clients were closed for their output", n)
	}
}
