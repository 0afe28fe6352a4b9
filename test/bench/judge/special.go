package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	millbench "millrace/internal/bench"
	"millrace/internal/bench/wire"
)

// fsyncSamples is the number of bare fsyncs before and after a turn of row alone.
const fsyncSamples = 100

// aloneTurn measures a client that sends one XADD at a time.
func aloneTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	return besideFsyncs(ctx, b, s, writes("alone", 1, 1, 1))
}

// besideFsyncs runs a turn between bare fsyncs on the same disk, to which it relates the
// latency.
func besideFsyncs(ctx context.Context, b *bench, s *system, turn func(context.Context, *bench, *system) (sample, error)) (sample, error) {
	before, err := millbench.FsyncProbe(b.dir, fsyncSamples)
	if err != nil {
		return sample{}, err
	}
	got, err := turn(ctx, b, s)
	if err != nil {
		return sample{}, err
	}
	after, err := millbench.FsyncProbe(b.dir, fsyncSamples)
	if err != nil {
		return sample{}, err
	}
	got.Fsyncs = got.P50MS / ms((before.P50+after.P50)/2)
	got.Value = got.P50MS
	return got, nil
}

// idleTurn measures the processor time of servers without clients, in percent of a core.
func idleTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	before, began := used(s.pids), time.Now()
	if err := pause(ctx, max(b.duration, 3*time.Second)); err != nil {
		return sample{}, err
	}
	return sample{Value: 100 * float64(used(s.pids).since(before).cpu) / float64(time.Since(began))}, nil
}

const (
	memoryBudget = "256MiB"
	memoryValue  = 4 << 10
)

// memoryTurn writes far more to a node of its own than the node's memory budget. The result
// is the largest resident memory of the process, in MiB.
func memoryTurn(ctx context.Context, b *bench, like *system) (sample, error) {
	dir := filepath.Join(b.dir, like.key, "memory") // beside the binary of the other rows
	s, err := startMillrace(dir, 1, like.privileged, "--memory", memoryBudget)
	if err != nil {
		return sample{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	defer s.close()
	lanes, err := s.lanes(ctx, 8, names("memory", 8), func(streams []string) *script {
		return addScript(len(streams), 16, memoryValue, streams, false)
	})
	if err != nil {
		return sample{}, err
	}
	defer closeLanes(lanes)
	var got sample
	for written := 0.0; written < float64(b.memory); {
		const part = 2 * time.Second
		if got, err = drive(ctx, s.pids, lanes, part); err != nil {
			return sample{}, err
		}
		written += got.Value * part.Seconds() * memoryValue
	}
	got.Value = float64(procField(s.pids[0], "status", "VmHWM:") >> 10)
	if got.Value == 0 {
		return sample{}, errors.New("this system does not tell the memory of a process")
	}
	return got, nil
}

// xrangeEntries is the length of the streams that row xrange reads.
const xrangeEntries = 5000

// xrangeTurn reads 100 entries at a time from random positions.
func xrangeTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	const count = 100
	got, err := pipeline("xrange", 16, 16, func(streams []string) *script {
		rnd := rand.New(rand.NewPCG(5, 6))
		i := 0
		sc := newScript(256, 4, "*"+strconv.Itoa(count), func(dst []byte) []byte {
			i++
			from := strconv.Itoa(1+rnd.IntN(xrangeEntries-count)) + "-0"
			return wire.Request(dst, "XRANGE", streams[i%len(streams)], from, "+", "COUNT", strconv.Itoa(count))
		})
		return sc
	})(ctx, b, s)
	return got.perEntry(count), err
}
