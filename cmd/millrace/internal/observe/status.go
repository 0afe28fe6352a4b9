package observe

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/tick"
	"millrace/node"
)

// statusPoll is the pause between two requests of status --wait.
const statusPoll = 200 * time.Millisecond

// StatusCommand returns millrace status.
func StatusCommand() *cobra.Command {
	var (
		o           cli.Operator
		wait, ready bool
		ignored     []string
	)
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show nodes, shards, leaders and lag; exit code 10 if the cluster is not healthy",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkProblemCodes(ignored); err != nil {
				return err
			}
			from, err := statusSourceOf(&o, cmd.Flags())
			if err != nil {
				return err
			}
			return o.Repeat(cmd, func(ctx context.Context) error {
				if ready {
					if err := from.ready(ctx); err != nil {
						return &cli.CodeError{Code: cli.ExitUnhealthy, Err: err}
					}
					return nil
				}
				st, err := from.status(ctx)
				if wait {
					st, err = waitHealthy(ctx, from, st, err, ignored...)
				}
				if err != nil {
					return &cli.CodeError{Code: cli.ExitUnhealthy, Err: err}
				}
				if err := o.Print(cmd.OutOrStdout(), st, func(w io.Writer) error { printStatus(w, st); return nil }); err != nil {
					return err
				}
				if !healthyExcept(&st, ignored) {
					return &cli.CodeError{Code: cli.ExitUnhealthy}
				}
				return nil
			})
		},
	}
	o.WatchFlag(cmd)
	o.Flags(cmd.Flags())
	cmd.Flags().Lookup("addr").Usage = "client `address` of any node, its HTTP address, or the URL of its HTTP pages"
	cmd.Flags().String("token-file", "", "`file` with the token in the node's --http-token-file, for HTTP")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the cluster is healthy")
	cmd.Flags().BoolVar(&ready, "ready", false, "only check that the node serves clients; prints nothing if it does")
	cmd.Flags().StringSliceVar(&ignored, "ignore", nil, "`codes` of problems that count neither for --wait nor for the exit code, such as tier-unreachable")
	return cmd
}

func checkProblemCodes(codes []string) error {
	for _, code := range codes {
		if !slices.ContainsFunc(admin.Kinds, func(k admin.Kind) bool { return k.Code == code }) {
			return cli.UsageError("--ignore: %q is not the code of a problem, such as tier-unreachable", code)
		}
	}
	return nil
}

// without returns the problems whose codes are not ignored.
func without(problems admin.Problems, ignored []string) admin.Problems {
	return slices.DeleteFunc(slices.Clone(problems), func(p admin.Problem) bool { return slices.Contains(ignored, p.Code) })
}

// healthyExcept reports whether the cluster is healthy, or only problems with ignored codes keep it from that.
func healthyExcept(st *admin.Status, ignored []string) bool {
	rest := without(st.Problems, ignored)
	return st.Healthy || len(rest) < len(st.Problems) && rest.Healthy()
}

// statusSource is a node that tells how the cluster is. Each call ends after cli.StatusTimeout.
type statusSource interface {
	status(ctx context.Context) (admin.Status, error)
	// ready returns nil if the node serves clients.
	ready(ctx context.Context) error
}

// statusSourceOf returns the node at --addr: its HTTP pages if that is a URL, and otherwise the kind of port that answers.
func statusSourceOf(o *cli.Operator, fs *pflag.FlagSet) (statusSource, error) {
	if err := o.Load(fs); err != nil {
		return nil, err
	}
	if !strings.HasPrefix(o.Addr, "http://") && !strings.HasPrefix(o.Addr, "https://") {
		if err := o.CheckAddr(); err != nil {
			return nil, err
		}
		if fs.Changed("addr") {
			return eitherPort{o, fs, o.Addr}, nil
		}
		return eitherPort{o, fs, node.DefaultConfig().HTTPAddr}, nil
	}
	pages, err := newHTTPClient(o.Addr, &o.Secure)
	if err != nil {
		return nil, err
	}
	return pages, pages.login(fs, o)
}

// clientDoor asks with MILLRACE commands.
type clientDoor struct{ *cli.Operator }

func (c clientDoor) status(ctx context.Context) (st admin.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, cli.StatusTimeout)
	defer cancel()
	return st, c.Do(ctx, &st, "STATUS")
}

func (c clientDoor) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cli.StatusTimeout)
	defer cancel()
	var ready bool
	return c.Do(ctx, &ready, "READY")
}

// waitHealthy polls the status until the cluster is healthy or ctx ends, and returns the last
// answer. st and err are the answer that the caller already has. Problems with ignored codes do not count.
func waitHealthy(ctx context.Context, from statusSource, st admin.Status, err error, ignored ...string) (admin.Status, error) {
	p, start := cli.NewProgress(), time.Now()
	defer p.End()
	next := 2 * time.Second
	for err != nil || !healthyExcept(&st, ignored) {
		if waited := time.Since(start); waited > next {
			why := fmt.Sprint(err)
			if rest := without(st.Problems, ignored); err == nil && len(rest) > 0 {
				why = rest[0].Text
			}
			p.Line("waiting for the cluster to be healthy, %.0f s: %s", waited.Seconds(), why)
			next += time.Second
		}
		if !tick.Sleep(ctx, statusPoll) {
			return st, err
		}
		// An attempt that the deadline has cut short would hide the cause. A dial sees the deadline before ctx.Err does.
		s, e := from.status(ctx)
		if end, ok := ctx.Deadline(); ctx.Err() == nil && (!ok || time.Now().Before(end)) {
			st, err = s, e
		}
	}
	return st, nil
}

func printStatus(w io.Writer, st admin.Status) {
	health := "healthy"
	if !st.Healthy {
		health = "NOT healthy"
	}
	fmt.Fprintf(w, "cluster %s, %s\n", cli.OrDash(st.ClusterID), health)
	for _, p := range st.Problems {
		fmt.Fprintf(w, "  %s %s: %v\n", p.Severity, p.Code, p)
	}
	if st.LeaderLocality != "" {
		fmt.Fprintf(w, "the leader-locality is %s\n", st.LeaderLocality)
	}
	if st.Archive != nil {
		fmt.Fprintf(w, "the archive is %v behind\n", st.Archive.Lag())
	}
	for _, s := range st.Shards {
		if s.OpenIntents > 0 {
			fmt.Fprintf(w, "shard %d has %d open intents, the oldest for %v\n", s.ID, s.OpenIntents, time.Duration(s.OldestIntentMS)*time.Millisecond)
		}
	}
	if len(st.Nodes) == 0 {
		return // the node is in no cluster yet
	}
	fmt.Fprintln(w)
	_ = cli.PrintNodes(w, st.Nodes) // an error of w shows in the next write to it
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "\nSHARD\tSLOTS\tLEADER\tTERM\tCOMMIT\tREPLICAS (lag)")
	for _, s := range st.Shards {
		slots := "meta"
		if s.ID != 0 {
			slots = fmt.Sprintf("%d-%d", s.FirstSlot, s.LastSlot)
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%d\t%d\t%s\n", s.ID, slots, cli.OrDash(fmt.Sprintf("%.8s", s.Leader)), s.Term, s.Commit, replicaList(s.Replicas))
	}
	_ = t.Flush() // an error of w shows in the next write to it
}

func replicaList(rs []admin.ReplicaStatus) string {
	var out strings.Builder
	for i, r := range rs {
		if i > 0 {
			out.WriteString(" ")
		}
		lag := "?"
		switch {
		case r.Halted:
			lag = "halted"
		case r.DiffersAt > 0:
			lag = "differs"
		case r.Reached:
			lag = fmt.Sprint(r.Lag)
		}
		fmt.Fprintf(&out, "%.8s(%s)", r.Node, lag)
		if !r.Voter {
			out.WriteString("*")
		}
	}
	return out.String()
}

// WaitHealthyAt polls the status at an HTTP address until the cluster is healthy. It reports reason until the first answer.
func WaitHealthyAt(ctx context.Context, addr string, reason error) (admin.Status, error) {
	from, err := newHTTPClient(addr, &cli.ClientTLS{})
	if err != nil {
		return admin.Status{}, err
	}
	return waitHealthy(ctx, from, admin.Status{}, reason)
}
