package frameworks

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"millrace/test/cluster"
)

var (
	installed = flag.Bool("installed", false, "run the frameworks, which must be installed")
	failovers = flag.Int("failovers", 5, "failovers in each run of TestLostJobs")
	logBytes  = flag.Int("log-bytes", 8<<10, "how much of an application's log a failed test shows")
)

func TestMain(m *testing.M) { os.Exit(cluster.RunMain(m)) }

// jobsPerFault is the number of jobs around each kill. It comes when half of them are acknowledged.
const jobsPerFault = 100

// firstDatabase is in the slot of database 1.
const firstDatabase = "{millrace-db-1}"

// parallel skips the test without -installed.
func parallel(t *testing.T) {
	if !*installed {
		t.Skip("the frameworks run in make frameworks")
	}
	t.Parallel()
}

// failOver sends jobs and kills the leader, a number of times. With isolated, the leader loses its replicas
// before its jobs come, and dies a second later at the latest.
func (r *run) failOver(s server, times int, isolated bool) {
	r.startWorkers()
	r.startProducer()
	for range times {
		s.prepare()
		within := stepTimeout
		if isolated {
			s.isolate()
			within = time.Second
		}
		r.send(jobsPerFault)
		rest := jobsPerFault - r.collect(jobsPerFault/2, within)
		s.kill()
		if r.collect(rest, stepTimeout) < rest {
			r.t.Fatal("the producer hangs")
		}
		s.restart()
	}
}

// survive kills the leader of an application's keys while the clients use another node.
func survive(t *testing.T, a app, db, kills int) {
	key := a.key
	if db == 1 {
		key = firstDatabase
	}
	s := startNodes(t, key)
	r := newRun(t, a, s.url(db))
	r.failOver(s, kills, false)
	y := r.mustFinish()
	if y.acked != kills*jobsPerFault {
		t.Errorf("%d jobs were acknowledged, and %d refused", y.acked, y.refused)
	}
	r.checkFailures()
}

// TestShort is the part that the gate runs.
func TestShort(t *testing.T) {
	parallel(t)
	survive(t, celery, 1, 1)
}

func TestJobs(t *testing.T) {
	parallel(t)
	for db, apps := range [][]app{0: {asynq, redsync, centrifuge}, 1: {celery, rq, sidekiq, laravel, messenger, asynq, redsync, centrifuge}} {
		for _, a := range apps {
			t.Run(fmt.Sprintf("%s-db%d", a.name, db), func(t *testing.T) {
				t.Parallel()
				survive(t, a, db, 2)
			})
		}
	}
}

func TestTwentyKills(t *testing.T) {
	parallel(t)
	for _, a := range []app{celery, sidekiq, rq} {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel()
			survive(t, a, 1, 20)
		})
	}
}

// TestLostJobs counts the jobs that are lost when the clients' own server is the leader and dies, on Redis and on
// Millrace. On Millrace, it accepts only the losses that a broken connection explains.
func TestLostJobs(t *testing.T) {
	parallel(t)
	for _, a := range []app{celery, rq, sidekiq, laravel} {
		for fault, isolated := range map[string]bool{"killed": false, "isolated": true} {
			t.Run(a.name+"-"+fault+"-redis", func(t *testing.T) {
				t.Parallel()
				s := startRedisPair(t)
				r := newRun(t, a, "redis://"+s.front.addr+"/1")
				r.failOver(s, *failovers, isolated)
				t.Log(r.salvage())
			})
			t.Run(a.name+"-"+fault+"-millrace", func(t *testing.T) {
				t.Parallel()
				s := startNodes(t, firstDatabase)
				s.front = startRelay(t, s.Nodes[0].Addr.Client)
				r := newRun(t, a, s.url(1))
				r.failOver(s, *failovers, isolated)
				y := r.salvage()
				t.Log(y)
				r.checkLosses(y.lost)
			})
		}
	}
}

// checkLosses fails the test if broken connections cannot explain the lost jobs. When its connection breaks, a worker
// may be between the command that takes a job and the one that keeps it. Laravel does both in one script.
// Sidekiq takes jobs under a lease, so only its scheduler can drop one.
func (r *run) checkLosses(lost []int) {
	explained := r.app.workers * *failovers
	if r.app.name == laravel.name {
		explained = 0
	}
	if len(lost) > explained {
		r.t.Fatalf("broken connections explain %d lost jobs, but these never ran: %v", explained, lost)
	}
	for _, number := range lost {
		scheduled := slices.Contains(r.delayed, number) || slices.Contains(r.failing, number)
		if r.app.name == sidekiq.name && !scheduled {
			r.t.Errorf("job %d never ran, although it did not need the scheduler", number)
		}
	}
}
