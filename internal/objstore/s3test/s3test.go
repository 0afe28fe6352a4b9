// Package s3test serves a bucket from memory on loopback, for tests. The server can be slow, stall, refuse requests and cut
// bodies, and it counts requests. Faults follow the number of a request, so they need no seed.
package s3test

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"millrace/internal/base/tick"
)

const bucket = "bucket"

// Faults says how a Server misbehaves. The zero value has no fault.
type Faults struct {
	Delay time.Duration // before each request is served
	// Stall holds all requests until it is switched off. A request whose client has left meanwhile is dropped.
	Stall       bool
	Down        bool // all requests get 503
	RefuseEvery int  // every nth request gets 503, and has no effect
	// CutEvery lets every nth request take effect, but closes its connection: in the middle of the body of a GET, or else before the reply.
	CutEvery int
}

// Counts are the requests that a Server has received, also those that met a fault.
type Counts struct {
	Gets, Puts, Deletes, Lists int64 // each part of an upload is a Put
	BytesOut, BytesIn          int64 // of bodies
	MaxParallel                int64 // the most requests at one time
}

// Server is a bucket. It is safe for concurrent use.
type Server struct {
	memory *s3mem.Backend
	s3     http.Handler
	http   *httptest.Server

	mu               sync.Mutex // guards the fields below
	faults           Faults
	changed          chan struct{} // closed and replaced when faults is set
	counts           Counts
	requests, active int64
}

// Start starts a server with an empty bucket.
func Start() *Server {
	s := &Server{memory: s3mem.New(), changed: make(chan struct{})}
	_ = s.memory.CreateBucket(bucket) // fails only if it exists
	s.s3 = gofakes3.New(s.memory).Server()
	s.http = httptest.NewServer(s)
	return s
}

// Close stops the server, and waits for its requests.
func (s *Server) Close() {
	s.SetFaults(Faults{Down: true})
	s.http.CloseClientConnections()
	s.http.Close()
}

// URL returns the address of the bucket. It names endpoint and region and is anonymous, so that a client looks for no credentials.
func (s *Server) URL() string {
	return "s3://" + bucket + "?region=test&anonymous=true&endpoint=" + s.http.URL
}

// Addr returns the host and the port in URL.
func (s *Server) Addr() string { return s.http.Listener.Addr().String() }

// SetFaults replaces the faults.
func (s *Server) SetFaults(f Faults) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.faults, s.changed = f, make(chan struct{})
}

// Counts returns the counts since the start.
func (s *Server) Counts() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// Objects returns the size of each object. Like Read, Write and Remove, it meets no fault and is not counted.
func (s *Server) Objects() map[string]int64 {
	sizes := make(map[string]int64)
	list, _ := s.memory.ListBucket(bucket, nil, gofakes3.ListBucketPage{}) // fails only without the bucket
	for _, o := range list.Contents {
		sizes[o.Key] = o.Size
	}
	return sizes
}

// Read returns a copy of an object, or nil if there is none.
func (s *Server) Read(name string) []byte {
	o, err := s.memory.GetObject(bucket, name, nil)
	if err != nil {
		return nil
	}
	defer o.Contents.Close()
	content, _ := io.ReadAll(o.Contents) // from memory
	return content
}

// Write adds or replaces an object.
func (s *Server) Write(name string, content []byte) {
	meta := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}
	_, _ = s.memory.PutObject(bucket, name, meta, bytes.NewReader(content), int64(len(content)), nil) // fails only without the bucket
}

// Remove deletes an object.
func (s *Server) Remove(name string) {
	_, _ = s.memory.DeleteObject(bucket, name) // fails only without the bucket
}

// ServeHTTP serves the same bucket, with its faults and counts, on a listener of the caller.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	number := s.arrive(r)
	f, ok := s.wait(r)
	reply := httptest.NewRecorder()
	switch {
	case !ok:
	case f.Down || strikes(f.RefuseEvery, number):
		http.Error(reply, "<Error><Code>SlowDown</Code><Message>a fault of the test</Message></Error>", http.StatusServiceUnavailable)
	default:
		s.s3.ServeHTTP(reply, r)
	}
	body, cut := reply.Body.Bytes(), strikes(f.CutEvery, number)
	if cut {
		body = body[:len(body)/2]
	}
	s.leave(len(body)) // before the reply, so that a client finds its own request counted
	if !ok || cut && r.Method != http.MethodGet {
		panic(http.ErrAbortHandler)
	}
	maps.Copy(w.Header(), reply.Header())
	w.WriteHeader(reply.Code)
	_, _ = w.Write(body) // the client may have left
	if cut {
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
}

func strikes(every int, number int64) bool { return every > 0 && number%int64(every) == 0 }

// arrive counts a request, and returns its number.
func (s *Server) arrive(r *http.Request) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.Method == http.MethodGet && strings.Trim(r.URL.Path, "/") == bucket:
		s.counts.Lists++
	case r.Method == http.MethodGet:
		s.counts.Gets++
	case r.Method == http.MethodPut:
		s.counts.Puts++
	case r.Method == http.MethodDelete:
		s.counts.Deletes++
	}
	s.counts.BytesIn += max(r.ContentLength, 0)
	s.requests++
	s.active++
	s.counts.MaxParallel = max(s.counts.MaxParallel, s.active)
	return s.requests
}

func (s *Server) leave(bytesOut int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.BytesOut += int64(bytesOut)
	s.active--
}

// wait holds a request through a stall and a delay. It returns the faults after the stall, and whether the client is still there.
func (s *Server) wait(r *http.Request) (Faults, bool) {
	body, err := io.ReadAll(r.Body) // net/http notices that a client has left only after the body
	r.Body = io.NopCloser(bytes.NewReader(body))
	for err == nil {
		s.mu.Lock()
		f, changed := s.faults, s.changed
		s.mu.Unlock()
		if !f.Stall {
			return f, tick.Sleep(r.Context(), f.Delay)
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			err = r.Context().Err()
		}
	}
	return Faults{}, false
}
