package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/internal/base/address"
	"millrace/internal/base/tick"
	"millrace/node"
)

// statusTimeout limits one request for the status. With --wait, status asks again every
// statusPoll.
const (
	statusTimeout = 5 * time.Second
	statusPoll    = 200 * time.Millisecond
)

func statusCommand() *cobra.Command {
	var (
		o           operator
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
			from, err := o.statusSource(cmd.Flags())
			if err != nil {
				return err
			}
			return o.repeat(cmd, func(ctx context.Context) error {
				if ready {
					if err := from.ready(ctx); err != nil {
						return &codeError{exitUnhealthy, err}
					}
					return nil
				}
				st, err := from.status(ctx)
				if wait {
					st, err = waitHealthy(ctx, from, st, err, ignored...)
				}
				if err != nil {
					return &codeError{exitUnhealthy, err}
				}
				if err := o.print(cmd.OutOrStdout(), st, func(w io.Writer) error { printStatus(w, st); return nil }); err != nil {
					return err
				}
				if !healthyExcept(&st, ignored) {
					return &codeError{code: exitUnhealthy}
				}
				return nil
			})
		},
	}
	o.watchFlag(cmd)
	o.flags(cmd.Flags())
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
			return usageError("--ignore: %q is not the code of a problem, such as tier-unreachable", code)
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

// statusSource is a node that tells how the cluster is. Each call ends after statusTimeout.
type statusSource interface {
	status(ctx context.Context) (admin.Status, error)
	// ready returns nil if the node serves clients.
	ready(ctx context.Context) error
}

// statusSource returns the node at --addr: its HTTP pages if that is a URL, and otherwise the kind of port that answers.
func (o *operator) statusSource(fs *pflag.FlagSet) (statusSource, error) {
	if err := o.load(fs); err != nil {
		return nil, err
	}
	if !strings.HasPrefix(o.addr, "http://") && !strings.HasPrefix(o.addr, "https://") {
		if err := o.checkAddr(); err != nil {
			return nil, err
		}
		if fs.Changed("addr") {
			return eitherPort{o, fs, o.addr}, nil
		}
		return eitherPort{o, fs, node.DefaultConfig().HTTPAddr}, nil
	}
	pages, err := newHTTPClient(o.addr, &o.secure)
	if err != nil {
		return nil, err
	}
	return pages, pages.login(fs, o)
}

// clientDoor asks with MILLRACE commands.
type clientDoor struct{ *operator }

func (c clientDoor) status(ctx context.Context) (st admin.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return st, c.do(ctx, &st, "STATUS")
}

func (c clientDoor) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var ready bool
	return c.do(ctx, &ready, "READY")
}

// httpClient asks one node for its HTTP pages.
type httpClient struct {
	client *http.Client
	base   string // http://HOST:PORT or https://HOST:PORT
	// authorization is the header with this name; empty: none.
	authorization string
}

// newHTTPClient returns a client for an address: HOST:PORT, or the URL of a page, such as the
// one that millrace dev prints. https:// stands for --tls.
func newHTTPClient(addr string, secure *clientTLS) (*httpClient, error) {
	host, isHTTPS := strings.CutPrefix(addr, "https://")
	secure.on = secure.on || isHTTPS
	host, _ = strings.CutPrefix(host, "http://")
	host, _, _ = strings.Cut(host, "/")
	host, err := address.WithPort(host, portOf(node.DefaultConfig().HTTPAddr))
	if err != nil {
		return nil, usageError("--addr: %v", err)
	}
	conf, err := secure.config()
	if err != nil {
		return nil, err
	}
	if conf == nil {
		return &httpClient{client: http.DefaultClient, base: "http://" + host}, nil
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig = conf
	return &httpClient{client: &http.Client{Transport: t}, base: "https://" + host}, nil
}

func (c *httpClient) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, err := c.get(ctx, "/readyz")
	return err
}

func (c *httpClient) status(ctx context.Context) (admin.Status, error) {
	var st admin.Status
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	b, err := c.get(ctx, "/status")
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(b, &st); err != nil {
		return st, fmt.Errorf("%s: %w", c.base, err)
	}
	return st, nil
}

// maxStatusBytes limits the size of a status page.
const maxStatusBytes = 16 << 20

func (c *httpClient) get(ctx context.Context, page string) ([]byte, error) {
	url := c.base + page
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	if c.authorization != "" {
		req.Header.Set("Authorization", c.authorization)
	}
	r, err := c.client.Do(req)
	if err != nil {
		if certificateAlert(err) != "" {
			return nil, fmt.Errorf("%w; the node demands a client certificate that it trusts: see --cert and --key", err)
		}
		return nil, tlsHint(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(io.LimitReader(r.Body, maxStatusBytes))
	if err != nil {
		return nil, err
	}
	if r.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s", url, r.Status, firstLine(b))
	}
	return b, nil
}

func firstLine(b []byte) string {
	for i, c := range b {
		if c == '\n' {
			return string(b[:i])
		}
	}
	return string(b)
}

// waitHealthy polls the status until the cluster is healthy or ctx ends, and returns the last
// answer. st and err are the answer that the caller already has. Problems with ignored codes do not count.
func waitHealthy(ctx context.Context, from statusSource, st admin.Status, err error, ignored ...string) (admin.Status, error) {
	p, start := newProgress(), time.Now()
	defer p.end()
	next := 2 * time.Second
	for err != nil || !healthyExcept(&st, ignored) {
		if waited := time.Since(start); waited > next {
			why := fmt.Sprint(err)
			if rest := without(st.Problems, ignored); err == nil && len(rest) > 0 {
				why = rest[0].Text
			}
			p.line("waiting for the cluster to be healthy, %.0f s: %s", waited.Seconds(), why)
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
	fmt.Fprintf(w, "cluster %s, %s\n", orDash(st.ClusterID), health)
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
	_ = printNodes(w, st.Nodes) // an error of w shows in the next write to it
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "\nSHARD\tSLOTS\tLEADER\tTERM\tCOMMIT\tREPLICAS (lag)")
	for _, s := range st.Shards {
		slots := "meta"
		if s.ID != 0 {
			slots = fmt.Sprintf("%d-%d", s.FirstSlot, s.LastSlot)
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%d\t%d\t%s\n", s.ID, slots, orDash(fmt.Sprintf("%.8s", s.Leader)), s.Term, s.Commit, replicaList(s.Replicas))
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

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// printNodes prints a table of nodes.
func printNodes(w io.Writer, nodes []admin.NodeStatus) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tCLIENTS\tPEERS\tSTATE\tALIVE\tLEADS\tREPLICAS\tSIZE\tDISK\tVERSION\tLOCALITY")
	for _, n := range nodes {
		state := n.State
		if n.Drained {
			state = "drained"
		}
		disk := "-"
		if n.DiskBytes > 0 {
			disk = fmt.Sprintf("%.0f%% of %s", 100*float64(n.DiskUsedBytes)/float64(n.DiskBytes), admin.Size(n.DiskBytes))
		}
		fmt.Fprintf(t, "%.8s\t%s\t%s\t%s\t%v\t%d\t%d\t%s\t%s\t%s\t%s\n", n.ID, cmp.Or(n.ClientAddr, n.ClientTLSAddr), n.PeerAddr, state, n.Alive, n.Leads, n.Replicas, admin.Size(n.Bytes), disk, n.Release, orDash(n.Locality))
	}
	return t.Flush()
}
