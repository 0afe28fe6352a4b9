package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// asynqModule holds the program that runs the jobs of row asynq with the real library. Its comment describes the load.
const asynqModule = "test/bench/asynq"

const asynqQueues = 10

func (b *bench) asynqProgram() string { return filepath.Join(b.dir, "asynq-load") }

// buildAsynq builds the program, unless it is there.
func buildAsynq(ctx context.Context, b *bench, _ *system) error {
	if _, err := os.Stat(b.asynqProgram()); err == nil {
		return nil
	}
	build := exec.CommandContext(ctx, "go", "build", "-C", asynqModule, "-buildvcs=false", "-o", b.asynqProgram(), ".")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s, in the root of the repository: %w\n%s", asynqModule, err, out)
	}
	return nil
}

// asynqTurn measures jobs that were enqueued, run and marked as done. The program checks that each job ran once.
// The turn checks that the servers agree: they have counted as many jobs, and none is left.
func asynqTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	queues := names("asynq", asynqQueues)
	earlier, err := s.asynqProcessed(ctx, queues)
	if err != nil {
		return sample{}, err
	}
	got, ran, err := runAsynq(ctx, b, s, queues)
	if err != nil {
		return sample{}, err
	}
	processed, err := s.asynqProcessed(ctx, queues)
	if err != nil {
		return sample{}, err
	}
	if processed-earlier != ran {
		return sample{}, fmt.Errorf("%d jobs ran, but %d are marked as done", ran, processed-earlier)
	}
	return got, nil
}

// runAsynq runs the program for one turn. ran is the number of all its jobs, also of those outside the measurement.
func runAsynq(ctx context.Context, b *bench, s *system, queues []string) (got sample, ran int, err error) {
	cmd := exec.CommandContext(ctx, b.asynqProgram())
	for _, queue := range queues {
		cmd.Args = append(cmd.Args, queue+"="+s.home(queue))
	}
	var log strings.Builder
	cmd.Stderr = &log
	input, err := cmd.StdinPipe()
	if err != nil {
		return sample{}, 0, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return sample{}, 0, err
	}
	if err := cmd.Start(); err != nil {
		return sample{}, 0, err
	}
	lines := bufio.NewScanner(output)
	report := func() (int, error) {
		if !lines.Scan() {
			return 0, io.ErrUnexpectedEOF
		}
		n, err := strconv.Atoi(lines.Text())
		ran += n
		return n, err
	}
	if _, err = report(); err == nil { // the first line says that all queues work
		got, err = drive(ctx, s.pids, []lane{{step: report}}, b.duration)
	}
	input.Close()
	for { // until the program has drained the queues
		if _, err := report(); err != nil {
			break
		}
	}
	if err := errors.Join(cmd.Wait(), err); err != nil {
		return sample{}, 0, fmt.Errorf("%s: %w: %.1000s", asynqModule, err, &log)
	}
	got.P50MS, got.P99MS = 0, 0 // they are the intervals between the lines, not latencies
	return got, ran, nil
}

// asynqProcessed returns the number of jobs that were ever marked as done. It fails unless the queues are empty.
func (s *system) asynqProcessed(ctx context.Context, queues []string) (int, error) {
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return 0, err
	}
	defer c.Close()
	total := 0
	for _, queue := range queues {
		prefix := "asynq:{" + queue + "}:"
		if err := expectNumber(c, 0, "EXISTS", prefix+"pending", prefix+"active", prefix+"lease", prefix+"retry", prefix+"archived"); err != nil {
			return 0, err
		}
		n, err := askNumber(c, "GET", prefix+"processed")
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}
