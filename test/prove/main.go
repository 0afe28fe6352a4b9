package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Exit codes.
const (
	exitPassed     = 0
	exitFailed     = 1
	exitUsage      = 2
	exitIncomplete = 3 // nothing failed, but a chosen part did not run in full
)

// size says how much each part does.
type size struct {
	commands int           // that each differential test compares
	chaos    time.Duration // for which faults are injected
	rows     string        // of the benchmark, separated by commas; empty: all
	quick    bool          // the benchmark has one round of short turns
}

var sizes = map[string]size{
	"smallest": {commands: 3000, chaos: 20 * time.Second, rows: "xadd-50x1,xadd-50x16,group", quick: true},
	"short":    {commands: 50_000, chaos: time.Minute, quick: true},
	"long":     {commands: 1_000_000, chaos: 15 * time.Minute},
}

// options are the flags of a run.
type options struct {
	size
	parts      []string // keys of the chosen parts
	seed       uint64
	out        string // directory of the report
	buildRedis bool   // the newest Redis may be built from Debian's source
	again      string // the command that repeats the whole run
}

func main() { os.Exit(run()) }

func run() int {
	log.SetFlags(log.Ltime)
	o, err := parse(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return exitPassed
	}
	if _, missing := os.Stat(redisScript); err == nil && missing != nil {
		err = errors.New("run it in the root of the repository")
	}
	if err == nil {
		err = os.MkdirAll(o.out, 0o755)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "prove:", err)
		return exitUsage
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	r := newReport(ctx, o)
	h := inspect(ctx, o)
	r.Versions = h.versions(ctx)
	for _, p := range parts {
		r.Parts = append(r.Parts, p.run(ctx, o, h))
	}
	r.conclude(time.Now())
	r.print(os.Stdout)
	if err := r.write(o.out); err != nil {
		fmt.Fprintln(os.Stderr, "prove: write the report:", err)
		return exitFailed
	}
	fmt.Fprintf(os.Stdout, "The report is %s, with %s beside it.\n", filepath.Join(o.out, pageFile), jsonFile)
	return r.ExitCode
}

// parse reads and checks the command line. It writes the usage to help.
func parse(args []string, help io.Writer) (*options, error) {
	var keys []string
	for _, p := range parts {
		keys = append(keys, p.key)
	}
	var o options
	fs := flag.NewFlagSet("prove", flag.ContinueOnError)
	fs.SetOutput(help)
	chosen := fs.String("parts", strings.Join(keys, ","), "`parts` to run, separated by commas")
	name := fs.String("size", "short", "smallest, short or long; it gives the defaults of -commands, -chaos and -rows")
	fs.IntVar(&o.commands, "commands", 0, "`number` of commands that each differential test compares")
	fs.DurationVar(&o.chaos, "chaos", 0, "how long the chaos run injects faults")
	fs.StringVar(&o.rows, "rows", "", "`rows` of the benchmark, separated by commas")
	fs.Uint64Var(&o.seed, "seed", 0, "seed of the random commands and faults; 0 picks a new one")
	fs.StringVar(&o.out, "out", "bin/proof", "`directory` of the report and of each part's output")
	fs.BoolVar(&o.buildRedis, "build-redis", true, "build the newest Redis from Debian's source, unless REDIS86 names one")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	preset, ok := sizes[*name]
	switch {
	case fs.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", fs.Arg(0))
	case !ok:
		return nil, fmt.Errorf("-size: %q is not smallest, short or long", *name)
	case o.commands < 0:
		return nil, errors.New("-commands: must be above zero")
	case o.chaos != 0 && o.chaos < time.Second:
		return nil, errors.New("-chaos: must be at least a second")
	}
	o.parts = strings.Split(*chosen, ",")
	for _, key := range o.parts {
		if !slices.Contains(keys, key) {
			return nil, fmt.Errorf("-parts: there is no part %q, only %s", key, strings.Join(keys, ", "))
		}
	}
	o.size = size{cmp.Or(o.commands, preset.commands), cmp.Or(o.chaos, preset.chaos), cmp.Or(o.rows, preset.rows), preset.quick}
	if o.seed == 0 {
		o.seed = rand.Uint64N(1<<53-1) + 1 // readers of JSON round greater numbers
		args = append(slices.Clone(args), "-seed", fmt.Sprint(o.seed))
	}
	o.again = "make prove " + shell("ARGS="+shell(args...))
	return &o, nil
}
