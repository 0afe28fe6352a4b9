package frameworks

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// goesOnWithin is the time from the death of an application's node until it has sent and run a new job.
const goesOnWithin = 5 * time.Second

// TestSentinels gives the applications only the three nodes as Sentinels, and kills the node that they use, twice.
// It measures time, so it runs alone.
func TestSentinels(t *testing.T) {
	if !*installed {
		t.Skip("the frameworks run in make frameworks")
	}
	rqBySettings := rq
	rqBySettings.worker = []string{"rq", "worker", "--with-scheduler", "--config", "rq_sentinels"}
	for _, a := range []app{celery, sidekiq, rqBySettings, asynq} {
		t.Run(a.name, func(t *testing.T) {
			s := startNodes(t, firstDatabase)
			t.Setenv("SENTINELS", strings.Join(s.Addrs(), ","))
			r := newRun(t, a, "")
			r.startWorkers()
			r.startProducer()
			asker := redis.NewSentinelClient(&redis.Options{Addr: s.Addrs()[0]})
			defer asker.Close()
			for range 2 {
				s.WaitHealthy()
				addr, err := asker.GetMasterAddrByName(t.Context(), "mymaster").Result()
				if err != nil {
					t.Fatal(err)
				}
				used, killed := s.Nodes[slices.Index(s.Addrs(), strings.Join(addr, ":"))], time.Now()
				s.Kill(used)
				r.runOneJob()
				gap := time.Since(killed).Round(time.Millisecond)
				if t.Logf("a new job has run after %v", gap); gap > goesOnWithin {
					t.Errorf("that is more than %v", goesOnWithin)
				}
				s.Restart(used)
			}
			t.Log(r.count())
		})
	}
}

// runOneJob sends jobs until one is acknowledged, and waits until it has run.
func (r *run) runOneJob() {
	await(r.t, "an acknowledged job", func() bool {
		r.sendJob("plain", 0)
		r.collect(1, stepTimeout)
		return slices.Contains(r.acked, r.sent)
	})
	await(r.t, "the run of that job", func() bool { return len(r.count().lost) == 0 })
}
