package router

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"millrace/internal/protocol/call"
	"millrace/resp"
)

// scriptedConn is a client's connection without a network. The client sends what in has, and then ends
// its side.
type scriptedConn struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer // of the writer, until serve returns
}

func (s *scriptedConn) Read(b []byte) (int, error)     { return s.in.Read(b) }
func (s *scriptedConn) Write(b []byte) (int, error)    { return s.out.Write(b) }
func (*scriptedConn) Close() error                     { return nil }
func (*scriptedConn) RemoteAddr() net.Addr             { return &net.UnixAddr{Name: "script"} }
func (*scriptedConn) LocalAddr() net.Addr              { return &net.UnixAddr{Name: "script"} }
func (*scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (*scriptedConn) SetWriteDeadline(time.Time) error { return nil }
func (*scriptedConn) SetDeadline(time.Time) error      { return os.ErrNoDeadline }

// FuzzBeforeLogin sends arbitrary bytes from a client that does not know the password. Whatever they
// are, no command reaches a shard, the client is not logged in, and each reply is an error, or the OK
// of QUIT or RESET. The replies do not depend on how the bytes are cut on their way.
func FuzzBeforeLogin(f *testing.F) {
	for _, line := range []string{
		"AUTH wrong", "AUTH default wrong", "AUTH a b c", "HELLO 3 AUTH default wrong SETNAME x", "HELLO", "HELLO 4", "RESET", "QUIT",
		"MULTI", "EXEC", "XADD s * a 1", "CLIENT SETNAME x", "ACL WHOAMI", "CONFIG GET *", "COMMAND", "INFO", "POST / HTTP/1.1",
	} {
		f.Add(resp.AppendCommand(nil, argvOf(line)...))
		f.Add([]byte(line + "\r\nPING\r\n"))
	}
	f.Add([]byte("*2\r\n$4\r\nAUTH\r\n$100000\r\n"))
	f.Add([]byte("*1000000\r\n"))
	f.Add(bytes.Repeat([]byte("AUTH x\r\n"), maxAuthFailures+2))
	cl := newCluster(f, 1)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	r, err := New(Config{
		NodeID: nodeID(0), Listener: l, Backend: struct{ call.Nodes }{}, // a call to a shard would panic
		Topology: cl.topology, Leaders: cl.hints, Logger: slog.New(slog.DiscardHandler), RequirePass: "a password that nobody guesses",
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { r.Close() })
	r.stop() // so that no log-in waits
	f.Fuzz(func(t *testing.T, sent []byte) {
		serve := func(in io.Reader) []byte {
			s := &scriptedConn{in: in}
			c := newConn(r, s, 1, false)
			c.serve()
			if c.session.authed {
				t.Fatalf("%q logs in", sent)
			}
			return s.out.Bytes()
		}
		got := serve(bytes.NewReader(sent))
		if again := serve(iotest.OneByteReader(bytes.NewReader(sent))); !bytes.Equal(got, again) {
			t.Fatalf("%q is answered\n%q, but byte by byte\n%q", sent, got, again)
		}
		for rest := got; len(rest) > 0; {
			line, after, whole := bytes.Cut(rest, []byte("\r\n"))
			if text := string(line); !whole || text != "+OK" && text != "+RESET" && !strings.HasPrefix(text, "-") {
				t.Fatalf("%q is answered %q", sent, got)
			}
			rest = after
		}
	})
}
