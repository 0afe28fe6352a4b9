package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/input"
)

// options hold the command line.
type options struct {
	sizeBytes int64 // of the large stream, before the steady writes begin
	streams   int   // number of small streams
	rate      int64 // bytes a second of the steady writes
	away      time.Duration
	seed      uint64
	bin       string
	dir       string // the drill makes its own directory below it
	keepGoing bool
	until     string // the name of the last step; empty: all run
}

func main() {
	o, err := parse(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, "FAILED:", err)
		os.Exit(1)
	}
}

func parse(args []string) (o options, err error) {
	fs := flag.NewFlagSet("large", flag.ContinueOnError)
	size := fs.String("size", "5GiB", "size of the large stream before the steady writes begin")
	rate := fs.String("rate", "8MB", "bytes a second of the steady writes")
	fs.IntVar(&o.streams, "streams", 20_000, "number of small streams")
	fs.DurationVar(&o.away, "away", time.Minute, "how long one node stays away")
	fs.Uint64Var(&o.seed, "seed", rand.Uint64(), "seed of the values")
	fs.StringVar(&o.bin, "bin", "bin/millrace", "the server and its tools")
	fs.StringVar(&o.dir, "dir", os.TempDir(), "directory on the disk that takes the data")
	fs.BoolVar(&o.keepGoing, "keep-going", false, "go on after a missed bound, and list all of them at the end")
	fs.StringVar(&o.until, "until", "", "end after the step with this name")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if o.sizeBytes, err = input.Size(*size); err != nil {
		return o, fmt.Errorf("-size: %w", err)
	}
	if o.rate, err = input.Rate(*rate); err != nil {
		return o, fmt.Errorf("-rate: %w", err)
	}
	switch {
	case fs.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", fs.Arg(0))
	case o.sizeBytes < 1<<20 || o.rate < 100<<10:
		return o, errors.New("-size must be at least 1MiB, and -rate at least 100KiB")
	case o.streams < 1 || o.away < time.Second:
		return o, errors.New("-streams must be at least 1, and -away at least 1s")
	}
	return o, nil
}

// roomNeeded estimates the peak of the drill's files. That comes when the fourth node has its copy: four replicas,
// and one more for logs and compactions. Until then, the steady writes have added to the data.
func (o options) roomNeeded() int64 {
	const copies, copyRate = 5, 12 << 20 // the steps until then take about a second for so many bytes
	seconds := int64((o.away + 2*time.Minute).Seconds()) + o.sizeBytes/copyRate
	return copies*(o.sizeBytes+o.smallBytes()+o.rate*seconds) + minFreeBytes
}

// smallBytes returns the size of all small streams before the steady writes begin.
func (o options) smallBytes() int64 { return int64(o.streams) * smallEntries * smallValueBytes }

// patience bounds a step, so that a copy that never ends fails the drill.
func (o options) patience() time.Duration {
	const slowestRate = 8 << 20
	return o.away + 5*time.Minute + time.Duration((o.sizeBytes+o.smallBytes())/slowestRate)*time.Second
}

func freeBytes(dir string) (int64, error) {
	u, err := vfs.Default.GetDiskUsage(dir)
	return int64(u.AvailBytes), err
}

// run runs the drill in a directory of its own, and cleans up after it.
func run(o options) error {
	free, err := freeBytes(o.dir)
	if err != nil {
		return fmt.Errorf("-dir %s: %w", o.dir, err)
	}
	if free < o.roomNeeded() {
		return fmt.Errorf("the drill needs %s, but %s has %s free; choose another DIR, or a lower SIZE or RATE", mib(o.roomNeeded()), o.dir, mib(free))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	dir, err := os.MkdirTemp(o.dir, "millrace-large-")
	if err != nil {
		return err
	}
	// The temporary files of nodes and tools then count as disk, and are deleted with the rest.
	if err := os.Setenv("TMPDIR", dir); err != nil {
		return err
	}
	say("%s in one stream, %d small streams, writes of %s/s; seed %d; up to %s in %s",
		mib(o.sizeBytes), o.streams, input.FormatSize(o.rate), o.seed, mib(o.roomNeeded()), dir)
	err = newDrill(o, dir).run(ctx)
	if ctx.Err() != nil {
		return errors.Join(errors.New("interrupted"), os.RemoveAll(dir))
	}
	if err != nil {
		say("the logs of the nodes are in %s", dir)
		return errors.Join(err, removeData(dir))
	}
	return os.RemoveAll(dir)
}

// removeData removes all in dir but the logs of the nodes.
func removeData(dir string) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".log" {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, f.Name())))
		}
	}
	return err
}

// say prints a line.
func say(format string, args ...any) { fmt.Fprintf(os.Stdout, format+"\n", args...) }

func mib(bytes int64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }

// sleep returns the cause if ctx ends before d has passed.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return context.Cause(ctx)
}
