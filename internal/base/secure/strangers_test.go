package secure

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Bytes that were changed on their way during the handshake are not only blamed on a certificate.
func TestAlteredHandshake(t *testing.T) {
	f := filesIn(t.TempDir())
	write(t, authority(t), f, time.Hour, "127.0.0.1")
	s, err := Open(f, false)
	if err != nil {
		t.Fatal(err)
	}
	here, there := net.Pipe()
	go func() {
		c := Client(&flipping{Conn: there}, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the certificate is not the point
		_ = c.Handshake()                                                          // it may have ended before the server notices
		_, _ = io.Copy(io.Discard, there)
	}()
	err = Server(here, s.Server(AuthNo, tls.VersionTLS13)).Handshake()
	here.Close()
	if err == nil || !strings.Contains(Reason(err), "somebody changed the bytes") {
		t.Errorf("got %v, and as the reason %q", err, Reason(err))
	}
}

// flipping changes a bit in each Write but the first.
type flipping struct {
	net.Conn
	begun bool
}

func (f *flipping) Write(b []byte) (int, error) {
	if b = slices.Clone(b); f.begun {
		b[len(b)-1] ^= 1
	}
	f.begun = true
	return f.Conn.Write(b)
}

// TestLongHandshake shows that a stranger cannot make a listener hold much before it has proved
// anything.
func TestLongHandshake(t *testing.T) {
	a := authority(t)
	f := filesIn(t.TempDir())
	write(t, a, f, time.Hour)
	s, err := Open(f, false)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := net.Pipe()
	defer theirs.Close()
	go func() { // ends with the pipe
		record := append([]byte{22, 3, 1, 0x40, 0}, make([]byte, 0x4000)...)
		copy(record[5:], []byte{1, 0, 0xff, 0xff}) // a hello of 65,535 bytes
		for {
			if _, err := theirs.Write(record); err != nil {
				return
			}
			copy(record[5:], make([]byte, 4))
		}
	}()
	c := Server(ours, s.Server(AuthNo, tls.VersionTLS12))
	defer c.Close()
	if err := c.Handshake(); !errors.Is(err, ErrLongHandshake) {
		t.Errorf("got %v", err)
	}
}

// Unfinished handshakes hold little together, and keep no client out.
func TestHandshakesHoldLittle(t *testing.T) {
	f := filesIn(t.TempDir())
	write(t, authority(t), f, time.Hour, "127.0.0.1")
	s, err := Open(f, false)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	crowded := make(chan struct{}, 1)
	l := &Listener{Listener: ln, Config: s.Server(AuthNo, tls.VersionTLS12), Timeout: time.Minute, Refused: func(_ net.Addr, err error) {
		if errors.Is(err, ErrCrowded) {
			select {
			case crowded <- struct{}{}:
			default:
			}
		}
	}}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				_, _ = io.Copy(nc, nc) // an echo for clients; a stranger gets nothing
				nc.Close()
			})
		}
	})
	var strangers []net.Conn
	half := append([]byte{22, 3, 1, 0x3f, 0, 1, 0, 0xff, 0xff}, make([]byte, 0x3f00-4)...)
	for range maxHandshakes/len(half) + 2 {
		nc, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		strangers = append(strangers, nc)
		_, _ = nc.Write(half) // the listener may have closed it
	}
	<-crowded
	c, err := tls.Dial("tcp", ln.Addr().String(), &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the certificate is not the point
	if err != nil {
		t.Fatalf("a client beside them: %v", err)
	}
	if _, err := c.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	for _, nc := range append(strangers, c) {
		nc.Close()
	}
	ln.Close()
	wg.Wait()
	if n := l.handshakes.Load(); n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}
