package hangup

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
)

func TestAll(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dial := func() (net.Conn, error) { return new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String()) }
	client, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	served, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer served.Close()
	inherited, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited[0])
	defer syscall.Close(inherited[1])

	All()

	if _, err := served.Write([]byte("x")); err == nil {
		t.Fatal("a connection is still open")
	}
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the client reads %v", err)
	}
	if _, err := dial(); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a new connection: %v", err)
	}
	if _, err := syscall.Write(inherited[0], []byte("x")); err != nil {
		t.Errorf("an inherited socket: %v", err)
	}
}
