package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"millrace/test/bench/machine"
)

// options are the flags of a run.
type options struct {
	rounds   int
	duration time.Duration // of one turn
	memory   int64         // bytes of entries that row memory writes
	long     time.Duration // of the only turn of each long row
	replay   int64         // bytes of the stream that row replay reads
	history  int64         // bytes of the values that a row of history.go reads
	waiting  int           // jobs that wait in row bullmq-waiting
	profiles string        // directory for CPU profiles; empty for none
	only     string        // keys of rows
	peers    string        // keys of systems
	server   string        // binary of Millrace
	before   string        // others to compare with, separated by commas
	quick    bool
	dir      string // parent of the temporary directory
	out      string // files for the results, without suffix
	scale    bool   // print how costs grow instead of comparing
	scaleBy  int    // multiplies the last size of each growth
	anyNode  bool   // connections go to the nodes in turn instead of to the leaders

	commands bool // print how the commands of job frameworks grow beside Redis instead of comparing
	passed   int  // elements that pass through each used key of commands

	single     bool // each system of Millrace has one node
	beforeCaps bool // the binaries of before keep the capabilities of this process
}

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 5, "turns of each system in a row; the result is their median")
	flag.DurationVar(&o.duration, "duration", 5*time.Second, "length of a turn")
	flag.Int64Var(&o.memory, "memory-bytes", 5<<30, "bytes of entries that row memory writes")
	flag.DurationVar(&o.long, "long", time.Minute, "length of the only turn of the rows 1k, 1k-single, 1k-hot, 16k and replay, of both loads of row tier-xadd, of the stall of row tier-stall, and of all three clusters of the rows nodes and nodes-deep")
	flag.Int64Var(&o.replay, "replay-bytes", 1<<30, "bytes of the stream that row replay reads; a node has 512 MiB of memory. Row tier-size has as many cold bytes, and row tier-scan a quarter")
	flag.Int64Var(&o.history, "history-bytes", 256<<20, "bytes of the values that the rows history-* read; a node has twice as much memory. Row history-appends reads ten times as many, and its node has this much memory. No node has less than 64 MiB")
	flag.IntVar(&o.waiting, "waiting", 1_000_000, "jobs that wait in row bullmq-waiting")
	flag.StringVar(&o.profiles, "profiles", "", "`directory` for a CPU profile of each node of Millrace in each row, from its last turn")
	flag.StringVar(&o.only, "only", "", "rows or patterns such as history-*, separated by commas: "+strings.Join(rowKeys(), ", ")+" (default all)")
	flag.StringVar(&o.peers, "peers", strings.Join(systemKeys, ","), "systems to compare with Millrace")
	flag.StringVar(&o.server, "server", "", "`binary` of Millrace (default built from this tree)")
	flag.StringVar(&o.before, "before", "", "another `binary` of Millrace, such as one without a change, which takes part as a system of its own; several are separated by commas")
	flag.BoolVar(&o.beforeCaps, "before-caps", false, "the binaries of -before keep the capabilities of this process; otherwise no node of Millrace has any")
	flag.BoolVar(&o.single, "single", false, "Millrace has one node instead of three, also with -before; rows that need several nodes are left out")
	flag.BoolVar(&o.quick, "quick", false, "a rough run within three minutes: one round of short turns")
	flag.StringVar(&o.dir, "dir", "", "directory on the disk to measure (default the system's for temporary files)")
	flag.StringVar(&o.out, "out", "bin/bench", "path of the results, which get the suffixes .json and .svg")
	flag.BoolVar(&o.anyNode, "any-node", false, "connect to the nodes in turn, as a client does that does not know the cluster's leaders")
	flag.BoolVar(&o.scale, "scale", false, "print how the costs of one node rise with the numbers of entries, streams and more; -only chooses among "+strings.Join(growthKeys(), ", "))
	flag.IntVar(&o.scaleBy, "scale-by", 1, "multiplies the larger sizes of -scale: with 20, a stream has 20 million entries")
	flag.BoolVar(&o.commands, "commands", false, "print how the cost of each command of job frameworks grows beside Redis; -only chooses among these keys and their rows: "+commandKeys())
	flag.IntVar(&o.passed, "passed", 1_000_000, "elements that pass through each used key of -commands")
	flag.Parse()
	if o.quick {
		o.rounds, o.duration, o.memory = 1, 1500*time.Millisecond, 256<<20
		o.long, o.replay, o.history = 3*time.Second, 16<<20, 64<<20
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &o); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

// run measures all rows and writes the results.
func run(ctx context.Context, o *options) error {
	if o.scale {
		return runScale(ctx, o)
	}
	if o.commands {
		return runCommands(ctx, o)
	}
	rows, err := chosenRows(o.only, o.quick, o.single)
	if err != nil {
		return err
	}
	if o.rounds < 1 || o.duration <= 0 {
		return fmt.Errorf("%d rounds of %v: both must be above zero", o.rounds, o.duration)
	}
	if err := os.MkdirAll(filepath.Dir(o.out), 0o755); err != nil {
		return err
	}
	parent, err := filepath.Abs(cmp.Or(o.dir, os.TempDir())) // absolute, because links point into it
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(parent, "millrace-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	b := &bench{options: o, dir: dir, began: time.Now()}
	defer b.close()
	if err := b.start(ctx); err != nil {
		return err
	}
	res := result{Machine: machine.Describe(dir), Rounds: o.rounds, DurationMS: o.duration.Milliseconds(), WrittenBy: writtenBy(dir)}
	res.Kernel = len(kernelTimes()) > 0
	for _, s := range b.systems {
		res.Systems = append(res.Systems, label{s.key, s.name})
	}
	for _, r := range rows {
		m, err := b.measure(ctx, r)
		if err != nil {
			return err
		}
		res.Rows = append(res.Rows, m)
	}
	return res.write(os.Stdout, o.out)
}
