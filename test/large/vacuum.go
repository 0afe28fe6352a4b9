package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"millrace/node/datadir"
)

const (
	// calmTime is how long the writers are measured before the vacuum.
	calmTime = 20 * time.Second
	// probes write one entry at a time, and pause for probePause after each.
	probes     = 4
	probePause = 10 * time.Millisecond
	// vacuumShare is the part of the store that a vacuum may replace: one in so many.
	vacuumShare = 10
)

// vacuum deletes one entry of the large stream, and forces it off the disks.
func (d *drill) vacuum(ctx context.Context) error {
	calm, err := d.p99During(ctx, func() error { return sleep(ctx, calmTime) })
	if err != nil {
		return err
	}
	s := &session{addrs: &d.op.addrs, within: replyWithin}
	defer s.close()
	if _, err := s.do(ctx, "XDEL", keyOf(large), d.ledger.deleteOne().String()); err != nil {
		return err
	}
	before, began := d.stateFiles(), time.Now()
	busy, err := d.p99During(ctx, func() error { return d.op.ask(ctx, "cluster", "vacuum") })
	if err != nil {
		return err
	}
	d.note("the vacuum itself took %.1f s", time.Since(began).Seconds())
	after := d.stateFiles()
	var stored, replaced int64
	for path, bytes := range before {
		stored += bytes
		if _, stays := after[path]; !stays {
			replaced += bytes
		}
	}
	d.judge(replaced > 0 && replaced <= stored/vacuumShare, fmt.Sprintf("files with %s of %s were replaced; the bound is a tenth", mib(replaced), mib(stored)))
	d.judge(busy <= 2*calm, fmt.Sprintf("the p99 of XADD was %v before the vacuum, and %v during it; the bound is twice as much",
		calm.Round(100*time.Microsecond), busy.Round(100*time.Microsecond)))
	return nil
}

// stateFiles returns the sizes of the files in the state databases of all nodes, by path.
func (d *drill) stateFiles() map[string]int64 {
	sizes := make(map[string]int64)
	for _, n := range d.op.running() {
		paths, _ := filepath.Glob(filepath.Join(n.Dir, datadir.StateDir, "*")) // fails only for a bad pattern
		for _, path := range paths {
			if info, err := os.Stat(path); err == nil { // files come and go
				sizes[path] = info.Size()
			}
		}
	}
	return sizes
}

// p99During returns the 99th percentile of the times of single writes to small streams, which it makes while work runs.
func (d *drill) p99During(ctx context.Context, work func() error) (time.Duration, error) {
	working, stop := context.WithCancel(ctx)
	times, errs := make([][]time.Duration, probes), make([]error, probes)
	var wg sync.WaitGroup
	for i := range probes {
		wg.Go(func() {
			s := &session{addrs: &d.op.addrs, within: replyWithin}
			defer s.close()
			for errs[i] == nil && sleep(working, probePause) == nil {
				began := time.Now()
				_, errs[i] = d.load().add(ctx, s, []int{1 + rand.IntN(d.streams)})
				times[i] = append(times[i], time.Since(began))
			}
		})
	}
	err := work()
	stop()
	wg.Wait()
	if err := errors.Join(append(errs, err)...); err != nil {
		return 0, err
	}
	all := slices.Concat(times...)
	if len(all) == 0 {
		return 0, errors.New("no write was measured")
	}
	slices.Sort(all)
	return all[len(all)*99/100], nil
}
