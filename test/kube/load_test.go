package kube

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

const (
	// writePause leaves processor time for Kubernetes. Each gap includes it.
	writePause = 50 * time.Millisecond
	// maxGap is less than a lost majority, or a leader whose name leads to an old address, would cost.
	maxGap = 10 * time.Second
	// maxStaleGap lets a cluster-aware client with an old map of slots wait for a pod's restart, and then for DNS.
	maxStaleGap = 90 * time.Second
)

// hashTags has a tag in each of three shards.
var hashTags = []string{"{b}", "{c}", "{a}"}

func init() { redis.SetLogger(&logging.VoidLogger{}) } // connections are closed on purpose

// login is a user and its password.
type login struct{ user, password string }

// admin returns the user default, with the password in the release's Secret.
func (r *release) admin() login {
	r.t.Helper()
	return login{"default", r.kubectl("get secret %s -o go-template={{.data.password|base64decode}}", r.name)}
}

func (r *release) service() string {
	return fmt.Sprintf("%s.%s.svc.cluster.local:6379", r.name, r.namespace)
}

// client returns a plain client of the Service with the library's defaults, once it can log in.
func (r *release) client(as login) *redis.Client {
	r.t.Helper()
	c := redis.NewClient(&redis.Options{Addr: r.service(), Username: as.user, Password: as.password})
	r.t.Cleanup(func() { c.Close() })
	r.must(retry(func() error { return c.Ping(r.t.Context()).Err() }))
	return c
}

// awareClient returns a cluster-aware client that reloads its map of slots at an interval, once DNS knows all pods.
func (r *release) awareClient(as login, reload time.Duration) *redis.ClusterClient {
	r.t.Helper()
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{r.service()}, Username: as.user, Password: as.password, ClusterStateReloadInterval: reload})
	r.t.Cleanup(func() { c.Close() })
	r.must(retry(func() error {
		return c.ForEachShard(r.t.Context(), func(ctx context.Context, node *redis.Client) error { return node.Ping(ctx).Err() })
	}))
	return c
}

// writer adds numbers to a stream. Its goroutine owns it until the load has stopped.
type writer struct {
	client, stream string
	acked          map[string]string // from an entry's ID to its number
	failures       []string          // each with its time
	gap            time.Duration     // the longest time without an acknowledgement
}

func (w *writer) run(ctx context.Context, c redis.Cmdable) {
	last := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		id, err := c.XAdd(context.Background(), &redis.XAddArgs{Stream: w.stream, Values: []any{"n", n}}).Result()
		w.gap = max(w.gap, time.Since(last))
		if err != nil {
			w.failures = append(w.failures, fmt.Sprintf("%s %s: %v", time.Now().Format(time.TimeOnly), w.stream, err))
		} else {
			w.acked[id], last = fmt.Sprint(n), time.Now()
		}
		time.Sleep(writePause)
	}
}

// underLoad runs change while a plain and two cluster-aware clients write to all shards. It checks their gaps and
// their acknowledged writes.
func (r *release) underLoad(as login, change func()) (writers []*writer) {
	r.t.Helper()
	clients := map[string]redis.Cmdable{
		"plain":          r.client(as),
		"cluster-aware":  r.awareClient(as, time.Minute), // the library's default
		"fast-reloading": r.awareClient(as, time.Second),
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	stop := func() { cancel(); running.Wait() }
	defer stop()
	for name, c := range clients {
		for _, tag := range hashTags {
			w := &writer{client: name, stream: "load:" + name + tag, acked: map[string]string{}}
			writers = append(writers, w)
			running.Go(func() { w.run(ctx, c) })
		}
	}
	change()
	stop()

	r.hasWrites(as, writers)
	for name := range clients {
		r.checkGaps(name, writers)
	}
	return writers
}

// checkGaps sums up the writers of one client.
func (r *release) checkGaps(client string, writers []*writer) {
	r.t.Helper()
	var failures []string
	acked, gap := 0, time.Duration(0)
	for _, w := range writers {
		if w.client == client {
			acked, failures, gap = acked+len(w.acked), append(failures, w.failures...), max(gap, w.gap)
		}
	}
	r.t.Logf("%s, %s client: %d writes acknowledged, %d failed; longest gap %.2f s", r.t.Name(), client, acked, len(failures), gap.Seconds())
	limit := maxGap
	if client == "cluster-aware" || client == "fast-reloading" && r.undrained {
		limit = maxStaleGap
	}
	if gap > limit {
		r.t.Errorf("the %s client has waited for more than %v:\n%s", client, limit, strings.Join(failures[:min(len(failures), 20)], "\n"))
	}
}

// hasWrites checks that the release has every acknowledged write.
func (r *release) hasWrites(as login, writers []*writer) {
	r.t.Helper()
	c := r.client(as)
	for _, w := range writers {
		entries, err := c.XRange(r.t.Context(), w.stream, "-", "+").Result()
		r.must(err)
		found := 0
		for _, e := range entries {
			if w.acked[e.ID] == e.Values["n"] {
				found++
			}
		}
		if found == 0 || found != len(w.acked) {
			r.t.Errorf("%s has %d of %d acknowledged entries", w.stream, found, len(w.acked))
		}
	}
}
