package repair

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/bench"
)

// BenchCommand returns millrace bench.
func BenchCommand() *cobra.Command {
	var (
		o        cli.Operator
		cfg      bench.Config
		mode     string
		password string
		size     = int64(100)
	)
	const short = "Put load on a Millrace or Redis server and print rates and latencies"
	cmd := o.Endless(o.Command("bench", short, cli.NoArgs, func(ctx context.Context, cmd *cobra.Command, _ []string) error {
		cfg.Mode, cfg.Size, o.Password = bench.Mode(mode), int(min(size, math.MaxInt)), cmp.Or(password, o.Password)
		return runBench(ctx, &o, cmd.OutOrStdout(), cfg)
	}))
	f := cmd.Flags()
	addr := f.Lookup("addr")
	addr.Usage, addr.Value = "client `addresses`, with commas or in several flags; the connections are spread over them", &joined{Value: addr.Value}
	f.StringVar(&password, "password", "", "`password` of --user, in place of --password-file; other users of this machine can read it")
	f.StringVar(&mode, "mode", string(bench.ModeXAdd), "kind of load: xadd, read, group or latency")
	f.BoolVar(&cfg.ClusterAware, "cluster-aware", false, "send the commands on a stream to the node that leads its shard")
	f.IntVar(&cfg.Clients, "clients", 50, "`number` of connections")
	f.IntVar(&cfg.Depth, "depth", 16, "`number` of commands in flight on each connection")
	f.IntVar(&cfg.Streams, "streams", 16, "`number` of streams")
	f.Var(&cli.SizeValue{Bytes: &size, Unit: 1}, "size", "`size` of a value, in bytes or with a unit")
	f.Int64Var(&cfg.Count, "count", 0, "end after this `number` of commands")
	f.DurationVar(&cfg.Duration, "duration", 0, "end after this `time` (10s if --count is not given either)")
	f.IntVar(&cfg.ReadCount, "read-count", 0, "COUNT of a read, the `number` of entries of one stream (default 10; 100 in mode group)")
	f.IntVar(&cfg.MaxLen, "maxlen", 0, "trim each stream with MAXLEN ~ to this `length`; 0 does not trim")
	f.IntVar(&cfg.WaitReplicas, "wait-replicas", 0, "end each batch with a WAIT for this `number` of replicas; for a Redis with replicas")
	f.BoolVar(&cfg.Remove, "remove", true, "delete the streams at the end")
	f.StringVar(&cfg.FsyncDir, "fsync-dir", "", "also measure a bare fsync in this `directory`")
	return cmd
}

// joined is a flag of text that may be given several times. It joins the values with commas.
type joined struct {
	pflag.Value
	given []string
}

func (j *joined) Set(value string) error {
	j.given = append(j.given, value)
	return j.Value.Set(strings.Join(j.given, ","))
}

// runBench runs cfg against the servers of o, and prints the report.
func runBench(ctx context.Context, o *cli.Operator, w io.Writer, cfg bench.Config) (err error) {
	cfg.Addrs, cfg.Password = strings.Split(o.Addr, ","), o.Password
	if o.Selects {
		cfg.Database = fmt.Sprint(o.Database)
	}
	if o.User != "default" {
		cfg.User = o.User
	}
	if cfg.TLS, err = o.Secure.Config(); err != nil {
		return err
	}
	p := cli.NewProgress()
	r, err := bench.Run(ctx, cfg, func(s bench.Progress) {
		p.Line("%s %.0f s: %d done, %.0f/s, %d errors", s.Phase, s.Elapsed.Seconds(), s.Done, s.Rate, s.Errors)
	})
	p.End()
	if err != nil {
		return o.Explain(cfg.Addrs[0], err)
	}
	err = o.Print(w, r, func(w io.Writer) error {
		_, err := fmt.Fprint(w, r)
		return err
	})
	if err == nil && r.Commands == 0 {
		err = fmt.Errorf("no command succeeded: %d errors, %d lost; %s", r.Errors, r.Lost, cli.OrDash(r.FirstError))
	}
	return err
}
