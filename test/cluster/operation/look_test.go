package operation

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/redis/go-redis/v9"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"millrace/admin"
	"millrace/raftlog/disk"
	"millrace/test/cluster"
)

var censusStreams = flag.Int("census-streams", 3000, "streams of TestCensus")

// TestCensus counts many streams and a stream with many groups on three nodes, and then with nodes down. It prints
// the costs of looking.
func TestCensus(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Args: []string{"--metrics-streams", "*", "--memory", "512MiB"}})
	cl, look := cluster.NewClient(c.Nodes[0].Addr.Client), cluster.AdminConn(t, c.Nodes[0])
	defer cl.Close()
	for from := 0; from < *censusStreams; from += 1000 {
		cluster.Eventually(t, "streams are made", func() bool {
			_, err := cl.Pipelined(t.Context(), func(p redis.Pipeliner) error {
				for i := from; i < from+1000; i++ {
					if p.Do(t.Context(), "XADD", fmt.Sprint("s", i), "*", "f", "v"); from == 0 {
						p.XGroupDestroy(t.Context(), "s0", fmt.Sprint("g", i))
						p.XGroupCreate(t.Context(), "s0", fmt.Sprint("g", i), "0")
					}
				}
				return nil
			})
			return err == nil
		})
	}
	complete := func() bool {
		streams, _ := look.Streams(admin.Query{})
		groups, _ := look.Groups(admin.Query{})
		return streams.Total+int(streams.LeftOut) == *censusStreams && groups.Total == 1000
	}
	cluster.Eventually(t, "all are counted", complete)
	for _, page := range []string{"/metrics", "/ui/streams?sort=bytes&desc=true", "/ui/groups"} {
		var took []time.Duration
		var body []byte
		for range 20 {
			began := time.Now()
			r, err := c.Get(c.Nodes[0], page, time.Minute)
			if err != nil || r.StatusCode != 200 {
				t.Fatal(r, err)
			}
			body, _ = io.ReadAll(r.Body)
			r.Body.Close()
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		t.Logf("%s: %d bytes, p95 %v", page, len(body), took[18])
		if n := bytes.Count(body, []byte("\nmillrace_stream_entries{")); n > 1000 || len(body) > 2<<20 {
			t.Errorf("%s has %d streams", page, n)
		}
	}
	cluster.WaitReplicas(t, c, 3)
	c.Pause(c.Nodes[1])
	var events admin.Events
	if err := look.Operate(&events, "EVENTS"); err != nil || !slices.Contains(events.Missing, c.Nodes[1].ID()) {
		t.Errorf("missing: %v, %v", events.Missing, err)
	}
	c.Kill(c.Nodes[1])
	cluster.Eventually(t, "the new leaders have counted", complete)
	c.Kill(c.Nodes[2])
	cluster.Eventually(t, "the list says that it lacks shards", func() bool {
		code, out := cluster.Exec(t, "stream", "list", "--addr", c.Nodes[0].Addr.Client)
		return code == 10 && strings.Contains(out, "0 of 3 shards answered")
	})
}

// TestVerify finds no difference while clients write, and then one flipped bit.
func TestVerify(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	cluster.Eventually(t, "the entry is added", func() bool { return cl.Do(t.Context(), "XADD", "victim", "*", "f", "flip-me").Err() == nil })
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	load.Go(func() {
		for cl.XGroupCreateMkStream(ctx, "s", "g", "0"); ctx.Err() == nil; time.Sleep(time.Millisecond) {
			cl.Do(ctx, "XADD", "s", "MAXLEN", 100, "*", "f", "v")
			cl.Do(ctx, "XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
		}
	})
	verify := func(want int) (out string) {
		code := 0
		cluster.Eventually(t, "all replicas are compared", func() bool {
			code, out = cluster.Exec(t, "verify", "--deep", "--addr", c.Nodes[0].Addr.Client)
			return code == 0 || code == 12
		})
		if code != want {
			t.Errorf("exit code %d\n%s", code, out)
		}
		return out
	}
	for range 20 {
		verify(0)
	}
	stop()
	load.Wait()
	odd := c.Nodes[2]
	c.Terminate(odd)
	db, err := disk.Open(filepath.Join(odd.Dir, "state"), disk.Options{Name: "state", Logger: slog.New(slog.DiscardHandler), Fatal: func(_ disk.Class, err error) { panic(err) }})
	if err != nil {
		t.Fatal(err)
	}
	it, _ := db.NewIter(nil)
	for it.First(); it.Valid(); it.Next() {
		db.Set(it.Key(), bytes.ReplaceAll(it.Value(), []byte("flip-me"), []byte("flip-md")), pebble.NoSync)
	}
	if err := errors.Join(it.Close(), db.Close()); err != nil {
		t.Fatal(err)
	}
	c.Restart(odd)
	c.WaitHealthy()
	if out := verify(12); strings.Count(out, "differs in") != 1 || !strings.Contains(out, odd.ID()[:8]+" differs in 1 slots") || !strings.Contains(out, "has victim") {
		t.Error(out)
	}
}

// TestTrace shows that a forwarded XADD continues the trace of its producer on two nodes, and that a reader links to it.
func TestTrace(t *testing.T) {
	t.Parallel()
	const producer = "0af7651916cd43dd8448eb211c80319c"
	var mu sync.Mutex
	spans, nodes, linked := map[string]*otlp.Span{}, map[string]bool{}, false
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var data otlp.TracesData
		if body, err := io.ReadAll(r.Body); err == nil && (proto.Unmarshal(body, &data) != nil || bytes.Contains(body, []byte("private"))) {
			t.Errorf("%s: %q", r.URL, body)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, node := range data.ResourceSpans {
			for _, s := range node.ScopeSpans[0].Spans {
				if hex.EncodeToString(s.TraceId) == producer {
					spans[string(s.SpanId)], nodes[node.Resource.String()] = s, true
				}
				linked = linked || len(s.Links) > 0 && hex.EncodeToString(s.Links[0].TraceId) == producer
			}
		}
	}))
	defer collector.Close()
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--otlp-endpoint", collector.URL, "--trace-ratio", "1", "--trace-entries"}})
	var follower *cluster.Node
	cluster.Eventually(t, "the trace is complete", func() bool {
		follower = cluster.Others(c, c.Leader(c.Nodes[0], 1))[0]
		cl := cluster.AdminConn(t, follower)
		defer cl.Close()
		_, err := cl.Do("XADD", "private", "*", "traceparent", "00-"+producer+"-b7ad6b7169203331-01", "f", "private")
		cl.Range("private", "-", "+", 1)
		mu.Lock()
		defer mu.Unlock()
		for _, s := range spans {
			var path []string
			for ; s != nil; s = spans[string(s.ParentSpanId)] {
				path = append(path, s.Name)
			}
			if slices.Equal(path, []string{"commit", "shard", "forward", "xadd"}) {
				return err == nil && len(nodes) >= 2 && linked
			}
		}
		return false
	})
	req, _ := http.NewRequest("GET", "http://"+follower.Addr.HTTP+"/metrics", nil)
	req.Header.Set("Accept", "application/openmetrics-text")
	r, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if page, _ := io.ReadAll(r.Body); !bytes.Contains(page, []byte(`trace_id="`+producer)) {
		t.Error("the metrics have no exemplar")
	}
}
