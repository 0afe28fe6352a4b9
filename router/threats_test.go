package router

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
)

// Nothing that a client sends is run as native code, touches a file, or makes the node follow another server.
func TestNoForeignCode(t *testing.T) { onFakeClock(t, testNoForeignCode) }

func testNoForeignCode(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	for _, line := range []string{
		"EVAL return(os.time()) 0", "EVAL return(io.stdin) 0", "EVAL return(loadstring('')) 0", "FCALL f 0", "FCALL_RO f 0", "FUNCTION LOAD x", "FUNCTION RESTORE x",
		"MODULE LOAD /x.so", "MODULE LOADEX /x.so", "CONFIG SET dir /", "CONFIG SET dbfilename x", "CONFIG SET appendfilename x", "CONFIG SET loadmodule /x.so",
		"SLAVEOF host 1", "REPLICAOF host 1", "PSYNC ? -1", "SYNC", "MIGRATE host 1 k 0 1000", "DEBUG LOADAOF", "DEBUG RELOAD", "FLUSHALL", "SHUTDOWN",
	} {
		if got := c.do(line); !strings.HasPrefix(got, "-") {
			t.Errorf("%s is answered %s", line, got)
		}
	}
	c.want("PING", "+PONG")
}

// deaf is the connection of a client that sends one command after another and reads no reply.
type deaf struct {
	scriptedConn
	commands int // that were read
	closed   chan struct{}
}

func (d *deaf) Read(b []byte) (int, error) {
	select {
	case <-d.closed:
		return 0, io.EOF
	default:
	}
	d.commands++
	return copy(b, "PING\r\n"), nil
}

func (d *deaf) Write([]byte) (int, error) { <-d.closed; return 0, io.ErrClosedPipe }
func (d *deaf) Close() error {
	select {
	case <-d.closed:
	default:
		close(d.closed)
	}
	return nil
}

// A client that does not log in and reads no refusal is not read from after some dozens of them.
func TestUnreadRefusals(t *testing.T) {
	cl := newCluster(t, 1)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	onFakeClock(t, func(t *testing.T) {
		r, err := New(Config{
			NodeID: nodeID(0), Listener: l, Backend: cl, Topology: cl.topology, Leaders: cl.hints,
			Logger: slog.New(slog.DiscardHandler), RequirePass: "secret",
		})
		if err != nil {
			t.Fatal(err)
		}
		nc := &deaf{closed: make(chan struct{})}
		c := newConn(r, nc, 1, false)
		go c.serve() // until kill
		synctest.Wait()
		if most := preAuthOutput/len(errorReply(textNoAuth)) + 2*preAuthInFlight; nc.commands == 0 || nc.commands > most {
			t.Errorf("%d commands were read, want at most %d", nc.commands, most)
		}
		for q := c.pipe.head; q != nil; q = q.next {
			if q.argv != nil {
				t.Errorf("the words of %q are kept", q.argv)
			}
		}
		c.pipe.kill()
		synctest.Wait()
		r.stop()
	})
}
