package httpserver

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// listen returns a server of a ready node, for at most conns connections, and its listener.
func listen(t *testing.T, conns int) (*Server, net.Listener) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{Conns: conns, Ready: func() error { return nil }}), ln
}

// TestHTTPLimit checks that idle connections keep no health check out, and that a request
// under way is not cut off.
func TestHTTPLimit(t *testing.T) {
	const most = 4
	s, ln := listen(t, most)
	began, release := make(chan struct{}), make(chan struct{})
	s.Pages.HandleFunc("GET /slow", func(w http.ResponseWriter, _ *http.Request) { close(began); <-release; writeOK(w) })
	go func() { _ = s.srv.Serve(ln) }() // ended by Close
	defer s.srv.Close()
	addr := ln.Addr().String()
	slow := make(chan error, 1)
	go func() { slow <- get("http://" + addr + "/slow") }()
	<-began
	var idle []net.Conn
	for range 20 * most {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		idle = append(idle, nc)
	}
	if err := get("http://" + addr + "/readyz"); err != nil {
		t.Errorf("a health check beside idle connections: %v", err)
	}
	_ = idle[0].SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := idle[0].Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the oldest idle connection: %v", err)
	}
	close(release)
	if err := <-slow; err != nil {
		t.Errorf("the request under way: %v", err)
	}
}

// TestHTTPAnswersNotRead checks that clients that do not read their answers keep no health check out,
// and that not more than twice the limit of pages is made at once.
func TestHTTPAnswersNotRead(t *testing.T) {
	const most = 4
	s, ln := listen(t, most)
	began, slowBegan, release := make(chan struct{}), make(chan struct{}), make(chan struct{})
	s.Pages.HandleFunc("GET /large", func(w http.ResponseWriter, _ *http.Request) {
		began <- struct{}{}
		for err := error(nil); err == nil; {
			_, err = w.Write(make([]byte, 1<<20))
		}
	})
	s.Pages.HandleFunc("GET /slow", func(http.ResponseWriter, *http.Request) { slowBegan <- struct{}{}; <-release })
	go func() { _ = s.srv.Serve(ln) }() // ended by Close
	defer s.srv.Close()
	defer close(release)
	addr := ln.Addr().String()
	ask := func(page string) net.Conn {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { nc.Close() })
		_, _ = io.WriteString(nc, "GET "+page+" HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n") // the server may have closed it
		return nc
	}
	for range most {
		ask("/large")
		<-began
	}
	if err := get("http://" + addr + "/readyz"); err != nil {
		t.Fatalf("a health check beside answers that nobody reads: %v", err)
	}
	slow := func() (began bool) {
		nc, closed := ask("/slow"), make(chan struct{})
		go func() { _, _ = nc.Read(make([]byte, 1)); close(closed) }() // ends with the test
		select {
		case <-slowBegan:
			return true
		case <-closed:
			return false
		}
	}
	for pages := 0; pages < 2*most; {
		if slow() { // unless a large page that had to go has not ended yet
			pages++
		}
	}
	if slow() {
		t.Error("more than twice the limit of pages is being made")
	}
}

// A request that announces a body and does not send it keeps no place.
func TestHTTPBodyIsNotAwaited(t *testing.T) {
	s, ln := listen(t, 4)
	go func() { _ = s.srv.Serve(ln) }() // ended by Close
	defer s.srv.Close()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if _, err := io.WriteString(nc, "GET /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	_ = nc.SetReadDeadline(time.Now().Add(readTimeout / 2))
	if answer, err := io.ReadAll(nc); err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 200 OK") {
		t.Errorf("got %q, %v", answer, err)
	}
}

// get fails unless the page answers 200.
func get(url string) error {
	c := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := c.Get(url)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", r.Status, body)
	}
	return err
}
