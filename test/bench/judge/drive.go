package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// lane is one connection of a load. step sends a batch, waits for its replies, and returns
// the number of operations in it. It returns errEmpty when nothing is left to read.
type lane struct {
	step  func() (int, error)
	close func()
}

// errEmpty ends a turn early, without being a failure.
var errEmpty = errors.New("nothing is left to read")

// sample is the result of one turn.
type sample struct {
	Value float64 `json:"value"`            // in the unit of the row
	P50MS float64 `json:"p50_ms,omitempty"` // of a batch, or as the row says
	P99MS float64 `json:"p99_ms,omitempty"`
	CPUUS float64 `json:"cpu_us,omitempty"` // processor time of all server processes for each operation, with KernelUS
	// KernelUS is the part of CPUUS that the kernel's threads have used.
	KernelUS float64 `json:"kernel_us,omitempty"`
	// Rate is the number of operations in a second. Only the rows whose Value is CPUUS have it, and row history-appends for its replay.
	Rate float64 `json:"rate,omitempty"`
	// Fsyncs is the p50 in bare fsyncs of the same turn. Only row alone has it.
	Fsyncs float64 `json:"fsyncs,omitempty"`
	// WrittenB is the number of bytes that all servers wrote to disk for each operation.
	WrittenB float64 `json:"written_b,omitempty"`
	// Long is set in the long rows.
	Long *longFigures `json:"long,omitempty"`
	// Plain is the result of the load that a row is compared with, and ByPlain is Value divided by it.
	Plain   float64 `json:"plain,omitempty"`
	ByPlain float64 `json:"by_plain,omitempty"`
	// Clusters is set in row nodes, for each of clusterSizes.
	Clusters []clusterFigures `json:"clusters,omitempty"`
	// Cold is set in row tier-size: for some cold data, and for ten times as much.
	Cold []coldCosts `json:"cold,omitempty"`
}

// perEntry converts a sample of commands that each return n entries to a sample of entries.
func (s sample) perEntry(n float64) sample {
	s.Value *= n
	s.CPUUS /= n
	s.KernelUS /= n
	s.WrittenB /= n
	return s
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
func us(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// times are the durations of batches, measured by one goroutine.
type times []time.Duration

// quantiles sets the latencies of a sample from all times.
func (s *sample) quantiles(all []times) {
	t := slices.Concat(all...)
	if len(t) == 0 {
		return
	}
	slices.Sort(t)
	s.P50MS, s.P99MS = ms(t[len(t)/2]), ms(t[len(t)*99/100])
}

// warmUp is the part of a turn that passes before the measurement begins.
const warmUp = 0.15

// drive repeats the steps of all lanes for d, and measures the batches that begin after the
// warm-up. It ends early when a lane has nothing left to read. It does not close the lanes.
//
// Each lane's rate covers its own time, because the last batch of the last lane may be slow: Redis answers a lone WAITAOF only once a second.
func drive(ctx context.Context, pids []int, lanes []lane, d time.Duration) (sample, error) {
	began := time.Now()
	begin, end := began.Add(time.Duration(float64(d)*warmUp)), began.Add(d)
	var over atomic.Bool
	var wg sync.WaitGroup
	ops, took, errs := make([]int, len(lanes)), make([]times, len(lanes)), make([]error, len(lanes))
	ended := make([]time.Time, len(lanes))
	for i, l := range lanes {
		wg.Go(func() { // ends when the time is over, or after the first lane that fails or is empty
			n, mine := 0, make(times, 0, 1<<12)
			defer func() { ops[i], took[i], ended[i] = n, mine, time.Now() }()
			for now := time.Now(); now.Before(end) && !over.Load(); {
				done, err := l.step()
				if err != nil {
					over.Store(true)
					errs[i] = err
					return
				}
				after := time.Now()
				if now.After(begin) {
					n += done
					mine = append(mine, after.Sub(now))
				}
				now = after
			}
		})
	}
	// A load that ends during the warm-up leaves nothing measured.
	_ = pause(ctx, time.Until(begin))
	before := usedWithKernel(pids)
	wg.Wait()
	use := usedWithKernel(pids).since(before)
	if err := context.Cause(ctx); err != nil {
		return sample{}, err
	}
	total, rate := 0, 0.0
	for i, err := range errs {
		if ops[i] > 0 {
			total, rate = total+ops[i], rate+float64(ops[i])/ended[i].Sub(begin).Seconds()
		}
		if err != nil && !errors.Is(err, errEmpty) {
			return sample{}, err
		}
	}
	if total == 0 {
		return sample{}, errors.New("no batch was measured; use a longer -duration")
	}
	s := sample{Value: rate, CPUUS: us(use.cpu) / float64(total), WrittenB: float64(use.written) / float64(total)}
	s.KernelUS = us(use.kernel) / float64(total)
	s.quantiles(took)
	return s, nil
}

func closeLanes(lanes []lane) {
	for _, l := range lanes {
		l.close()
	}
}
