package frameworks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

const backlog = 50_000

func connect(t *testing.T, s *nodes) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: s.Nodes[0].Addr.Client, DB: 1, ReadTimeout: cluster.ExecTimeout})
	t.Cleanup(func() { c.Close() })
	return c
}

// Laravel moves all due jobs in one script. That fits the default budget.
func TestLaravelBacklog(t *testing.T) {
	parallel(t)
	s := startNodes(t, firstDatabase)
	a := laravel
	a.workers = 8
	r := newRun(t, a, s.url(1))
	if err := r.command(t.Context(), "php", "artisan.php", "backlog", fmt.Sprint(backlog)).Run(); err != nil {
		t.Fatal(err)
	}
	for number := range backlog {
		r.acked = append(r.acked, number+1)
	}
	began := time.Now()
	r.startWorkers()
	r.mustFinish()
	if strings.Contains(r.read("log"), "OVERBUDGET") {
		t.Error("a script was refused")
	}
	t.Logf("in %v", time.Since(began).Round(time.Second))
}

// A worker of RQ removes all expired jobs from a registry with one command when it starts.
func TestRQExpired(t *testing.T) {
	parallel(t)
	s := startNodes(t, firstDatabase)
	c := connect(t, s)
	const registry = "rq:finished:default"
	var expired []redis.Z
	for i := range backlog {
		if expired = append(expired, redis.Z{Score: float64(1 + i), Member: fmt.Sprintf("%036d", i)}); len(expired) == 1000 {
			if err := c.ZAdd(t.Context(), registry, expired...).Err(); err != nil {
				t.Fatal(err)
			}
			expired = nil
		}
	}
	r := newRun(t, rq, s.url(1))
	r.startWorkers()
	r.startProducer()
	r.send(jobsPerFault)
	r.collect(jobsPerFault, stepTimeout)
	if y := r.mustFinish(); y.acked != jobsPerFault {
		t.Errorf("%d jobs were acknowledged", y.acked)
	}
	if n, err := c.ZCount(t.Context(), registry, "0", fmt.Sprint(backlog)).Result(); n != 0 || err != nil {
		t.Errorf("%d expired jobs are left: %v", n, err)
	}
}
