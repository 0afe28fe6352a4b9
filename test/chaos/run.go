package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/objstore/s3test"
	"millrace/test/chaos/check"
	"millrace/test/chaos/fault"
	"millrace/test/chaos/measure"
	"millrace/test/chaos/netlab"
	"millrace/test/chaos/replay"
	"millrace/test/chaos/workload"
	"millrace/test/cluster"
)

// overtime bounds how much longer than its eras a run may take. At the bound the run
// writes its report as far as it is known, and the process ends.
const overtime = 15 * time.Minute

// shortestRest is the unit in which the time of an era that ended early is made up for.
const shortestRest = 10 * time.Second

// chaos is one run.
type chaos struct {
	options
	problems  *check.Problems
	timeline  *measure.Timeline
	shardWrit *measure.Shards
	world     *fault.World
	nemesis   *fault.Nemesis
	events    []fault.Event // of the earlier nemesis, once replayEras has replaced it
	lab       *netlab.Lab
	cluster   *cluster.Cluster
	env       *workload.Env
	verdicts  workload.Verdicts
	replayed  replay.Counts
	base      []usage // of each node, before the first fault

	bucket        *s3test.Server // nil without -tier
	bucketHosts   *http.Server   // serves it on the hosts of the lab; nil without a lab
	bucketServing sync.WaitGroup // one goroutine for each of these hosts
	coldEntries   int            // at the ends of all eras
	leftStreams   []string       // streams that their eras have not deleted, and that may be tiered

	installs int // snapshot installations counted in logs that were since emptied
	began    time.Time
	eras     int
	ended    string   // why the run ended early; empty: it did not
	missing  []string // the faults and checks that this run leaves out
	lag      lagging
	memory   atomic.Int64 // the most memory that any node had resident, in MiB
	late     atomic.Int64 // broken bounds of time, with -untimed
	present  atomic.Pointer[workload.Era]
	once     sync.Once // guards write
}

func newRun(o options) *chaos {
	c := &chaos{options: o, problems: check.NewProblems(), began: time.Now()}
	c.problems.Notify = func(p check.Problem) { log.Printf("VIOLATION of %s: %s", p.Invariant, p.Text) }
	if o.untimed {
		c.problems.Late = c.noteLate
		c.missing = append(c.missing, "the bounds of time, because of -untimed")
	}
	c.timeline = measure.NewTimeline(c.problems.Now)
	c.shardWrit = measure.NewShards(o.shards, c.problems.Now)
	c.verdicts.Dir = o.out
	return c
}

// noteLate records a broken bound of time in a run that does not fail for it.
func (c *chaos) noteLate(p check.Problem) {
	c.late.Add(1)
	log.Printf("LATE by %s: %s", p.Invariant, p.Text)
}

// errBroken reports that the run found a broken promise.
var errBroken = errors.New("promises were broken")

// run runs everything from the start of the cluster to the report. It returns nil only
// when the run was complete and found no violation.
func (c *chaos) run(ctx context.Context) error {
	if err := os.MkdirAll(c.out, 0o755); err != nil {
		return err
	}
	log.Printf("seed %d: %v, %d nodes, %d shards, network %s; report in %s", c.seed, c.duration, c.nodes, c.shards, c.network, c.out)
	defer time.AfterFunc(c.longest(), func() {
		c.ended = "the run took too long"
		_ = c.write() // the process ends, with a report or without one
		os.Exit(exitBroken)
	}).Stop()
	stop := make(chan struct{})
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer close(stop)
	watchers.Go(func() { c.lag.watch(stop) })

	err := c.start()
	defer c.stop()
	if err == nil {
		watchers.Go(func() { c.world.WatchProcesses(stop) })
		watchers.Go(func() { c.world.WatchDigests(stop) })
		watchers.Go(func() { c.world.WatchStatus(stop) })
		watchers.Go(func() { c.lines(stop) })
		watchers.Go(func() { c.watchMemory(stop) })
		err = c.allEras(ctx)
		if err == nil && c.replay > 0 {
			err = c.replayEras(ctx)
		}
		if err == nil && c.tier {
			err = c.emptyBucket()
		}
	}
	if err != nil {
		c.ended = err.Error()
	}
	return c.conclude(err)
}

// longest returns the time after which the run gives up. The comparisons between eras take a
// tenth of the duration on an idle machine, and several times as long on a busy one.
func (c *chaos) longest() time.Duration {
	between := c.duration / 4
	if c.untimed {
		between = c.duration
	}
	return c.duration + c.replay*3/2 + between + overtime
}

// conclude adds the promises about availability to the violations, writes the report, and
// returns the result of a run that ended with err.
func (c *chaos) conclude(err error) error {
	for _, p := range c.world.Promises() {
		if !p.Kept {
			c.problems.Add("L1", "%s: of %d samples, 99 %% took at most %v and the longest took %v; the promise is %v", p.Name, p.Samples, p.P99, p.Max, p.Within)
		}
	}
	if unseen := c.verdicts.Keyed.Unseen(); err == nil && len(unseen) > 0 && c.mustSeeAll() {
		err = fmt.Errorf("the run proves too little, because it saw no %q", unseen)
		c.ended = err.Error()
	}
	if unhit := c.unhitCopies(c.world.Counts()); err == nil && len(unhit) > 0 {
		err = fmt.Errorf("the run proves too little, because it counted no %q", unhit)
		c.ended = err.Error()
	}
	if werr := c.write(); werr != nil {
		return errors.Join(err, werr)
	}
	c.summary()
	c.logSights()
	if kept, n := c.problems.All(); n > 0 {
		c.keepLogs()
		// The last line must lead to the cause, because the end of the output may be all that a CI system keeps.
		return errors.Join(err, fmt.Errorf("%w: %d violations with seed %d, the first of %s at %v: %.600s", errBroken, n, c.seed, kept[0].Invariant, kept[0].At, kept[0].Text))
	}
	if err != nil {
		c.keepLogs()
	}
	return err
}

// longRun is the duration from which on the long faults are dealt, and each check of package keyed must have seen something.
const longRun = 10 * time.Minute

// mustSeeAll reports whether the run is long, and has all kinds of faults and backups.
func (c *chaos) mustSeeAll() bool { return c.duration >= longRun && len(c.only) == 0 && c.replay > 0 }

// copiesRun is the duration from which on kills must have hit the sender and the receiver of a copy.
const copiesRun = 30 * time.Minute

// unhitCopies returns the counters of kills in copies that are zero, although the run had the time and the nodes for them.
func (o *options) unhitCopies(counts map[string]int) []string {
	canMove := o.nodes >= fault.MoveNodes
	if o.duration < copiesRun || len(o.only) > 0 || !canMove {
		return nil
	}
	return slices.DeleteFunc([]string{fault.SendersKilled, fault.ReceiversKilled}, func(counter string) bool { return counts[counter] > 0 })
}

// stop ends the cluster and then its network.
func (c *chaos) stop() {
	if c.cluster != nil {
		c.cluster.Close()
	}
	c.closeBucket()
	if c.lab != nil {
		if err := c.lab.Close(); err != nil {
			log.Print(err)
		}
	}
}

// allEras runs eras until the run's duration is used up.
func (c *chaos) allEras(ctx context.Context) error {
	left := c.duration
	for left > 0 && ctx.Err() == nil {
		took := min(left, c.era)
		if left-took < c.era/4 { // a rest too short for an era of its own joins this one
			took = left
		}
		left -= took
		c.world.HourJumps.Store(left == 0 && c.eras > 0)
		began := time.Now()
		if _, err := c.runEra(ctx, took, c.load); errors.Is(err, fault.ErrWritesLost) {
			left += max(0, took-time.Since(began)).Truncate(shortestRest)
		} else if err != nil {
			return fmt.Errorf("era %d: %w", c.eras, err)
		}
	}
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return nil
}

// reachEra is the length from which on an era begins with the lower bound of limits, which needs a cluster without faults.
const reachEra = time.Minute

// runEra runs one era under a load and returns it. The steps are: clients start, faults
// are injected for the time took, clients stop, all replicas become level and are compared.
// If it returns fault.ErrWritesLost, the era has ended early, and the cluster is a new one.
func (c *chaos) runEra(ctx context.Context, took time.Duration, load workload.Load) (*workload.Era, error) {
	c.eras++
	if err := c.locate(); err != nil {
		return nil, err
	}
	load.Keyed = took
	load.Limits = took
	load.Trimmed = took
	load.Unclaimed = took
	if load.Recorded == 0 {
		load.Queue = took
		load.Values, load.Backlog = true, true
	}
	load.Lists = true
	load.Scripts = true
	load.Reach = took >= reachEra && load.Recorded == 0 && c.world.Disturbed.Clocks()
	e, err := workload.Start(c.env, c.eras, load, &c.verdicts)
	if err != nil {
		return nil, err
	}
	c.present.Store(e)
	c.shardWrit.Rest()
	faults, cancel := context.WithTimeout(ctx, took)
	defer cancel()
	pause(faults, time.Second) // so that the first fault meets the full load
	err = c.nemesis.Run(faults)
	e.Stop()
	if errors.Is(err, fault.ErrWritesLost) {
		c.logf("era %d ends, and a new cluster begins: %v", c.eras, err)
		return nil, cmp.Or(c.renew(e), err)
	}
	if err != nil {
		return nil, err
	}
	quiet := time.Now()
	awaitRest(c.problems, levelWithin, restPatience, c.notAtRest)
	if err := c.world.CompareNow(); err != nil {
		return nil, err
	}
	cold, err := e.ColdEntries()
	if err != nil {
		return nil, err
	}
	c.coldEntries += cold
	if err := e.Finish(c.replicas); err != nil {
		return nil, err
	}
	if err := c.trimLogs(); err != nil {
		return nil, err
	}
	c.shardWrit.Rest()
	c.logf("era %d: read and compared all replicas in %v", c.eras, time.Since(quiet).Round(time.Millisecond))
	return e, nil
}

// renew gives up an era in which a loss was accepted, and starts a new cluster.
func (c *chaos) renew(e *workload.Era) error {
	e.Abandon()
	if err := c.world.Renew(); err != nil {
		return err
	}
	if excused, n := c.problems.Trust(); n > 0 {
		c.logf("the loss explains %d findings, such as this one of %s: %s", n, excused[0].Invariant, excused[0].Text)
	}
	c.shardWrit.Rest()
	return c.launch()
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
