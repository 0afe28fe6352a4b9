package frameworks

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/test/cluster"
)

var stops = flag.Int("stops", 30, "planned stops in TestPlannedStops, half of them in each way")

const (
	// mostOpenJobs bounds the jobs that a producer is ahead of its workers.
	mostOpenJobs = 200
	// jobsBeforeStop is the number of jobs that each application must run before a stop, which shows that it is busy.
	jobsBeforeStop = 5
)

// TestPlannedStops restarts one node after the other, always the one to which all applications are connected.
// They share the cluster, each in a database of its own. That keeps the processors busy, so the test runs alone.
func TestPlannedStops(t *testing.T) {
	if !*installed {
		t.Skip("the frameworks run in make frameworks")
	}
	t.Run("manual", func(t *testing.T) { rollUnderLoad(t, (*stops+1)/2, (*nodes).stopByManual) })
	t.Run("pod", func(t *testing.T) { rollUnderLoad(t, *stops/2, (*nodes).stopAsPod) })
}

// A stopFunc stops the node to which the clients are connected. New connections then go to next.
type stopFunc func(s *nodes, used, next *cluster.Node) error

// stopByManual follows docs/how-to/upgrade.md. The load balancer is not told, and tries the node until it refuses connections.
func (s *nodes) stopByManual(used, next *cluster.Node) error {
	s.front.steer(used.Addr.Client, next.Addr.Client)
	return s.terminateAfter(used, "node can-stop self")
}

// stopAsPod follows Kubernetes, which takes the pod out of its service, and runs the chart's preStop hook.
func (s *nodes) stopAsPod(used, next *cluster.Node) error {
	s.front.steer(next.Addr.Client, "")
	return s.terminateAfter(used, "node drain self --wait --timeout=20s --for=15s --close-clients=5s")
}

// terminateAfter runs the command line tool against n until it finds the stop safe, and then stops n with SIGTERM.
func (s *nodes) terminateAfter(n *cluster.Node, line string) error {
	const notSafe = 3 // for a moment, a busy cluster may have a replica that is behind
	args := append(strings.Fields(line), "--addr", n.Addr.Client)
	code, out, err := s.Run(args...)
	for deadline := time.Now().Add(stepTimeout); code == notSafe && time.Now().Before(deadline); {
		time.Sleep(time.Second)
		code, out, err = s.Run(args...)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", line, err)
	}
	if code != 0 {
		return fmt.Errorf("%s: exit code %d: %s", line, code, out)
	}
	if code := s.Terminate(n); code != 0 {
		return fmt.Errorf("the node has exited with %d:\n%s", code, s.LogTail(n, 20))
	}
	return nil
}

// awaitReturn waits as the manual and the chart's readiness probe do before the next stop.
func (s *nodes) awaitReturn(n *cluster.Node) {
	await(s.t, "a ready node", func() bool {
		page, err := s.Get(n, "/readyz?caught-up", time.Second)
		return err == nil && page.Body.Close() == nil
	})
	s.WaitHealthy()
}

// rollUnderLoad makes a number of stops while all applications work.
func rollUnderLoad(t *testing.T, times int, stop stopFunc) {
	s := &nodes{Cluster: cluster.Start(t, cluster.Options{}), t: t}
	s.front = startRelay(t, s.Nodes[0].Addr.Client)
	var all load
	for i, a := range []app{celery, rq, sidekiq, laravel, messenger, asynq, redsync, centrifuge} {
		r := newRun(t, a, s.url(1+i))
		r.startWorkers()
		r.startProducer()
		all = append(all, r)
	}
	for i := range times {
		used, next := s.Nodes[i%len(s.Nodes)], s.Nodes[(i+1)%len(s.Nodes)]
		all.warmUp()
		began := time.Now()
		if err := all.feedDuring(func() error { return stop(s, used, next) }); err != nil {
			t.Fatal(err)
		}
		t.Logf("stop %d began at %s and took %v", i+1, began.Format("15:04:05.000"), time.Since(began).Round(time.Millisecond))
		s.front.steer(next.Addr.Client, "")
		s.Restart(used)
		s.awaitReturn(used)
	}
	all.warmUp() // the workers have come through the last stop too
	for _, r := range all {
		if n := r.unanswered(); r.collect(n, stepTimeout) < n {
			t.Fatalf("the producer of %s hangs", r.app.name)
		}
		r.mustFinish()
	}
}

// load is applications that get jobs at the same time.
type load []*run

// feed takes the producers' answers, and gives more jobs to each producer that is not far ahead of its workers.
func (l load) feed() {
	for _, r := range l {
		r.collect(r.unanswered(), time.Millisecond)
		if open := r.sent - r.refused - r.ran(); open < mostOpenJobs {
			r.send(10)
		}
	}
}

// warmUp feeds the applications until all are busy.
func (l load) warmUp() {
	before := make([]int, len(l))
	for i, r := range l {
		before[i] = r.ran()
	}
	for i, r := range l {
		await(r.t, "busy workers of "+r.app.name, func() bool {
			l.feed()
			return r.ran() >= before[i]+jobsBeforeStop
		})
	}
}

// feedDuring feeds the applications until step has returned.
func (l load) feedDuring(step func() error) (err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = step()
	}()
	defer func() { <-done }() // feed may end the test
	for {
		select {
		case <-done:
			return err
		case <-time.After(poll):
			l.feed()
		}
	}
}

// unanswered returns the number of jobs for which the producer's answer has not been collected.
func (r *run) unanswered() int { return r.sent - len(r.acked) - r.refused }

// ran returns how often a job has run.
func (r *run) ran() int { return strings.Count(r.read("done"), "\n") }
