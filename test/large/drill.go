package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"millrace/test/cluster"
)

// drill runs the steps, and prints their rows. One goroutine uses it.
type drill struct {
	options
	scratch string // the drill's own directory
	ledger  *ledger
	meter   *meter
	op      *operator // of the cluster that runs: the first, and then the restored one

	ackedAtBackup int64 // ledger.ackedBytes when the first backup began

	stepName string
	writing  bool     // the steady writes run
	notes    []string // lines to print below the row of this step
	missed   []string // the bounds that were missed so far
}

// step is one row of the output.
type step struct {
	name string
	run  func(context.Context) error
}

func newDrill(o options, scratch string) *drill {
	d := &drill{options: o, scratch: scratch, ledger: newLedger(o.seed, o.streams)}
	d.meter = newMeter(scratch, d.ledger)
	d.op = d.newOperator(cluster.Options{Nodes: firstNodes + 1, Expect: firstNodes})
	return d
}

func (d *drill) newOperator(o cluster.Options) *operator {
	return &operator{Cluster: cluster.New(d.bin, d.scratch, o), bin: d.bin, meter: d.meter}
}

// run runs all steps. When it returns, all processes of the drill have ended.
func (d *drill) run(ctx context.Context) error {
	defer func() { d.op.Close() }()
	ctx, fail := context.WithCancelCause(ctx)
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer fail(nil)
	sampler.Go(func() { fail(d.meter.run(ctx)) })

	began := time.Now()
	say(rowFormat, "step", "time s", "written", "moved", "all disk", "each process: memory/disk (all in MiB; memory and disk are peaks)")
	err := d.steps(ctx, step{"fill large", d.fillLarge}, step{"fill small", d.fillSmall})
	if err == nil {
		err = d.underWrites(ctx,
			step{"vacuum", d.vacuum}, step{"node1 stays away", d.stayAway}, step{"restart node2", d.restart(1)}, step{"restart node3", d.restart(2)},
			step{"replace", d.replace}, step{"add", d.add}, step{"split", d.split}, step{"trim half", d.trim},
			step{"backup 1", d.firstBackup}, step{"backup 2", d.secondBackup})
	}
	if err == nil {
		err = d.steps(ctx, step{"compare", d.compareCluster}, step{"verify", d.verify},
			step{"restore", d.restore}, step{"compare restored", d.compareRestored})
	}
	if errors.Is(err, errLastStep) {
		err = nil
	} else if err == nil && d.until != "" {
		err = fmt.Errorf("-until: no step is called %q", d.until)
	}
	say("%v in %v", d.ledger, time.Since(began).Round(time.Second))
	if len(d.missed) > 0 {
		err = errors.Join(err, fmt.Errorf("missed bounds:\n  %s", strings.Join(d.missed, "\n  ")))
	}
	return err
}

// underWrites runs steps under the steady writes.
func (d *drill) underWrites(ctx context.Context, steps ...step) error {
	ctx, fail := context.WithCancelCause(ctx)
	var writers sync.WaitGroup
	writers.Go(func() { fail(d.load().steady(ctx, d.rate, d.streams)) })
	d.writing = true
	err := d.steps(ctx, steps...)
	d.writing = false
	fail(nil)
	writers.Wait()
	return err
}

func (d *drill) load() load { return load{d.ledger, &d.op.addrs} }

var errLastStep = errors.New("the step of -until is done")

// steps runs steps until one fails.
func (d *drill) steps(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if err := d.step(ctx, s); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		if len(d.missed) > 0 && !d.keepGoing {
			return errors.New("a bound was missed; ARGS=-keep-going goes on after that")
		}
		if s.name == d.until {
			return errLastStep
		}
	}
	return nil
}

// shortStep is the time up to which the writes of a step are not judged, because an election may take most of it.
const shortStep = 10 * time.Second

const rowFormat = "%-16s %7s %8s %8s %9s  %s"

// step runs a step and prints its row, also if it fails. The row's "written" counts the acknowledged writes, and
// "moved" the bytes that nodes have received from each other and that tools have received.
func (d *drill) step(ctx context.Context, s step) error {
	ctx, cancel := context.WithTimeoutCause(ctx, d.patience(), fmt.Errorf("not done after %v", d.patience()))
	defer cancel()
	d.stepName, d.notes = s.name, nil
	d.meter.reset()
	began, ackedBefore := time.Now(), d.ledger.ackedBytes.Load()
	err := s.run(ctx)
	took := time.Since(began)
	written := d.ledger.ackedBytes.Load() - ackedBefore
	if offered := int64(took.Seconds()) * d.rate; d.writing && took > shortStep && written < offered/2 {
		d.miss("only %s of %s of the steady writes were acknowledged", mib(written), mib(offered))
	}

	readings, diskBytes := d.meter.read()
	var movedBytes int64
	var peaks []string
	for _, name := range slices.Sorted(maps.Keys(readings)) {
		r := readings[name]
		movedBytes += r.receivedBytes
		if name != toolName {
			peaks = append(peaks, fmt.Sprintf("%s %d/%d", name, r.memoryBytes>>20, r.diskBytes>>20))
		} else if r.memoryBytes > 0 {
			peaks = append(peaks, fmt.Sprintf("%s %d", name, r.memoryBytes>>20))
		}
	}
	peaks = append(peaks, fmt.Sprintf("drill %d", residentBytes(os.Getpid())>>20))
	say(rowFormat, s.name, fmt.Sprintf("%.1f", took.Seconds()), fmt.Sprint(written>>20),
		fmt.Sprint(movedBytes>>20), fmt.Sprint(diskBytes>>20), strings.Join(peaks, "  "))
	for _, note := range d.notes {
		say("    %s", note)
	}
	if err != nil {
		return err
	}
	return errors.Join(context.Cause(ctx), d.op.checkAlive())
}

func (d *drill) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

// miss notes a missed bound.
func (d *drill) miss(format string, args ...any) {
	d.note("MISSED: "+format, args...)
	d.missed = append(d.missed, d.stepName+": "+fmt.Sprintf(format, args...))
}

// judge notes a measurement with its bound.
func (d *drill) judge(kept bool, text string) {
	if kept {
		d.note("%s", text)
	} else {
		d.miss("%s", text)
	}
}
