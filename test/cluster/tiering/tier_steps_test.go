package tiering

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// uploadTrap stands before a bucket. It holds the first request for a segment that matches, and passes all others on.
type uploadTrap struct {
	bucket  *tiertest.Bucket
	matches func(*http.Request) bool
	caught  chan *heldRequest      // gets one request
	path    atomic.Pointer[string] // of that request
	deletes atomic.Int64           // of its object
}

// heldRequest has arrived in full, so it can take effect after its client has left, as in a real bucket.
type heldRequest struct {
	serve  func() // lets it take effect
	answer func() // sends the reply of serve
}

// startUploadTrap returns a trap, and the flag --tier with its address.
func startUploadTrap(t *testing.T, b *tiertest.Bucket, matches func(*http.Request) bool) (*uploadTrap, string) {
	trap := &uploadTrap{bucket: b, matches: matches, caught: make(chan *heldRequest, 1)}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { trap.handle(t.Context(), w, r) }))
	t.Cleanup(front.Close)
	return trap, strings.Replace(b.Flag, b.Addr(), front.Listener.Addr().String(), 1)
}

func (u *uploadTrap) handle(test context.Context, w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	if strings.Contains(path, "/markers/") || !u.matches(r) || !u.path.CompareAndSwap(nil, &path) {
		u.bucket.ServeHTTP(w, r)
		if held := u.path.Load(); held != nil && *held == path && r.Method == http.MethodDelete && !r.URL.Query().Has("uploadId") {
			u.deletes.Add(1)
		}
		return
	}
	body, _ := io.ReadAll(r.Body) // the bucket refuses a cut one
	r = r.Clone(test)
	r.Body = io.NopCloser(bytes.NewReader(body))
	reply, answered := httptest.NewRecorder(), make(chan struct{})
	u.caught <- &heldRequest{serve: func() { u.bucket.ServeHTTP(reply, r) }, answer: func() { close(answered) }}
	select {
	case <-answered:
		maps.Copy(w.Header(), reply.Header())
		w.WriteHeader(reply.Code)
		w.Write(reply.Body.Bytes())
	case <-test.Done():
	}
}

func (u *uploadTrap) await(t *testing.T) *heldRequest {
	t.Helper()
	cluster.Eventually(t, "the upload reaches its step", func() bool { return len(u.caught) > 0 })
	return <-u.caught
}

// awaitDelete waits until the object has been deleted more than n times.
func (u *uploadTrap) awaitDelete(t *testing.T, by string, n int64) {
	t.Helper()
	cluster.Eventually(t, by+" deletes the object of the interrupted upload", func() bool { return u.deletes.Load() > n })
}

// effect says when a held request takes effect.
type effect int

const (
	beforeFault  effect = iota // but the leader gets no reply before the fault
	beforeCommit               // and the fault waits for the commit
	afterGrace                 // once the new leader has collected the object; never, if the old one was killed
	afterResume                // once the old leader has had the time to learn that it is deposed
)

// uploadStep is a moment of an upload.
type uploadStep struct {
	name    string
	entries int
	request func(*http.Request) bool
	effect  effect
}

// TestTierUploadSteps kills or pauses the leader at each step of an upload. No entry may be lost, and no object or part be left.
func TestTierUploadSteps(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const onePut, twoParts = 2 << 20 / tiertest.ValueBytes, 10 << 20 / tiertest.ValueBytes
	put := func(r *http.Request) bool { return r.Method == http.MethodPut }
	initiate := func(r *http.Request) bool { return r.Method == http.MethodPost }
	secondPart := func(r *http.Request) bool { return r.URL.Query().Get("partNumber") == "2" }
	for _, step := range []uploadStep{
		{"before the write", onePut, put, afterGrace},
		{"before the parts", twoParts, initiate, afterGrace},
		{"between the parts", twoParts, secondPart, afterGrace},
		{"in a slow write", onePut, put, afterResume},
		{"before the commit", onePut, put, beforeFault},
		{"after the commit", onePut, put, beforeCommit},
	} {
		t.Run("paused "+step.name, func(t *testing.T) { step.interrupt(t, false) })
		if step.effect != afterResume {
			t.Run("killed "+step.name, func(t *testing.T) { step.interrupt(t, true) })
		}
	}
}

func (s uploadStep) interrupt(t *testing.T, kill bool) {
	t.Parallel()
	b := tiertest.StartBucket(t)
	trap, flag := startUploadTrap(t, b, s.request)
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--ballast=0", flag}})
	cluster.MustOperate(t, c.Nodes[0], "CLUSTER SET tier-grace 1s")
	tiertest.AddEntries(t, c.Nodes[0], "events", 1, s.entries)
	cluster.WantReply(t, c.Nodes[0], "XCFGSET events LOCAL-MAXBYTES 1mb", "OK")

	held := trap.await(t)
	old := c.Leader(c.Nodes[0], 1)
	n := cluster.Others(c, old)[0]
	if s.effect == beforeFault || s.effect == beforeCommit {
		held.serve()
	}
	if s.effect == beforeCommit {
		held.answer()
		tiertest.AwaitUploads(t, n, "events")
	}
	if kill {
		c.Kill(old)
	} else {
		c.Pause(old)
	}

	// The other two nodes finish the work, and go on with new entries.
	cluster.Eventually(t, "another node leads", func() bool { return c.Leader(n, 1) != old })
	tiertest.AwaitUploads(t, n, "events")
	last := s.entries + 512
	tiertest.AddEntries(t, n, "events", s.entries+1, last)
	tiertest.AwaitUploads(t, n, "events")
	if s.effect != beforeCommit {
		trap.awaitDelete(t, "the new leader", 0)
	}

	if kill {
		c.Restart(old)
	} else {
		s.resume(t, c, old, trap, held)
	}
	c.WaitHealthy()
	tiertest.AwaitNoGarbage(t, b, n, "events")
	tiertest.WantEntries(t, old, "events", 1, last)
	cluster.MustExec(t, 0, "tier", "verify", "--deep", cluster.AddrFlag(c))
	cluster.WantSameCopies(t, c)
}

// resume lets the paused leader finish its request, and waits until it has given up the upload.
func (s uploadStep) resume(t *testing.T, c *cluster.Cluster, old *cluster.Node, trap *uploadTrap, held *heldRequest) {
	t.Helper()
	// The garbage list must have forgotten the object, so that only the old leader can delete it.
	conn := cluster.AdminConn(t, cluster.Others(c, old)[0])
	cluster.Eventually(t, "the garbage list is empty", func() bool {
		st, err := conn.Tier()
		return err == nil && st.ColdSegments > 0 && st.Garbage == 0
	})
	deletes := trap.deletes.Load()
	if s.effect == afterGrace {
		held.serve()
	}
	c.Resume(old)
	switch s.effect {
	case beforeCommit:
		return
	case afterResume:
		c.WaitHealthy()
		time.Sleep(time.Second) // a keeper looks at its leaderships five times a second
		held.serve()
	}
	held.answer()
	trap.awaitDelete(t, "the old leader", deletes)
}
