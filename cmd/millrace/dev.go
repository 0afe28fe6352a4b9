package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/node"
)

// maxDevNodes is the number of nodes that dev starts at most. Their ports lie in runs of ten:
// with --port 7379, clients connect to 7379 and up, HTTP is at 7389 and up, the nodes use
// 7399 and up among themselves, gossip 7409 and up, and clients with TLS 7419 and up.
const maxDevNodes = 9

// devRuns is the number of runs of ports.
const devRuns = 5

// defaultDevPort is the client port of the first node.
const defaultDevPort = 7379

// devOptions are the flags of dev.
type devOptions struct {
	nodes, shards int
	port          int // of the first node's clients; 0 lets the system choose all ports
	dir           string
	memory        string
	tls           bool
}

func devCommand() *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster of several server processes until Ctrl-C",
		Long: `Run a local cluster of several server processes until Ctrl-C.

A node that ends by itself, or that you kill, is started again after three seconds, unless
its disk is full or broken. The others go on meanwhile.

Ctrl-C stops the nodes in order; a second Ctrl-C kills them.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.nodes < 1 || o.nodes > maxDevNodes {
				return usageError("-n: %d is not between 1 and %d", o.nodes, maxDevNodes)
			}
			if o.port != 0 && (o.port < 1024 || o.port > 65535-devRuns*10) {
				return usageError("--port: %d is neither 0 nor between 1024 and %d", o.port, 65535-devRuns*10)
			}
			if o.tls && o.port == 0 {
				return usageError("--tls needs a --port")
			}
			return o.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	cmd.Flags().IntVarP(&o.nodes, "nodes", "n", 3, "`number` of nodes, 1 to 9")
	cmd.Flags().IntVar(&o.shards, "shards", node.DefaultShards, "`number` of shards")
	cmd.Flags().IntVar(&o.port, "port", defaultDevPort, "client `port` of the first node; HTTP is 10 above it, the nodes' own ports 20 and 30; 0 lets the system choose")
	cmd.Flags().StringVar(&o.dir, "dir", "", "`directory` to keep the data in (default: a temporary directory that is removed at the end)")
	cmd.Flags().StringVar(&o.memory, "memory", "512MiB", "memory budget of each node, a `size` such as 512MiB")
	cmd.Flags().BoolVar(&o.tls, "tls", false, "also serve clients with TLS, 40 above their port, with certificates that are made for this cluster")
	return cmd
}

// run prepares the directory and runs the cluster. A temporary directory is removed at the
// end, unless a node has ended by itself: then its log may say why.
func (o *devOptions) run(ctx context.Context, out io.Writer) error {
	temporary := o.dir == ""
	if temporary {
		tmp, err := os.MkdirTemp("", "millrace-dev-")
		if err != nil {
			return err
		}
		o.dir = tmp
	} else if err := os.MkdirAll(o.dir, 0o700); err != nil {
		return err
	}
	unlock, err := lockDev(o.dir)
	if err != nil {
		return err
	}
	defer unlock()
	d := &devCluster{o: o, out: out}
	err = d.run(ctx)
	switch {
	case !temporary:
	case d.crashes.Load() == 0:
		return errors.Join(err, os.RemoveAll(o.dir))
	default:
		fmt.Fprintf(out, "data and logs stay in %s, because a node has ended by itself\n", o.dir)
	}
	return err
}

// lockDev refuses a directory that another dev uses.
func lockDev(dir string) (unlock func(), err error) {
	f, err := os.OpenFile(filepath.Join(dir, "dev.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s is in use by another millrace dev; choose another --dir", dir)
		}
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return func() { f.Close() }, nil
}

// address returns the listen address of a node, counted from 0, in the run-th run of ports.
func (o *devOptions) address(i, run int) string {
	if o.port == 0 {
		return "127.0.0.1:0"
	}
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(o.port+10*run+i))
}

// checkPorts returns an error if a port is in use.
func (o *devOptions) checkPorts() error {
	runs := devRuns
	if !o.tls {
		runs-- // the last one is for TLS
	}
	for i := range o.nodes {
		for run := range runs {
			ln, err := net.Listen("tcp", o.address(i, run))
			if errors.Is(err, syscall.EADDRINUSE) {
				return fmt.Errorf("%s is in use, by another cluster perhaps; choose other ports with --port", o.address(i, run))
			}
			if err != nil {
				return err
			}
			ln.Close()
		}
	}
	return nil
}

// run starts the nodes and prints their addresses. It returns when ctx ends, or when a node
// cannot be kept running, after all nodes have ended.
func (d *devCluster) run(ctx context.Context) error {
	if err := d.o.checkPorts(); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if d.o.tls {
		if err := d.o.makeCertificates(); err != nil {
			return err
		}
	}
	defer d.killOnSecondSignal(ctx)()
	g, ctx := errgroup.WithContext(ctx)
	seed := ""
	var first, last node.Addresses
	for i := range d.o.nodes {
		n := &devNode{d: d, number: i + 1, self: self, dir: filepath.Join(d.o.dir, fmt.Sprintf("node%d", i+1))}
		n.args = []string{"server", "--data", n.dir, "--client-addr", d.o.address(i, 0), "--http-addr", d.o.address(i, 1),
			"--peer-addr", d.o.address(i, 2), "--gossip-addr", d.o.address(i, 3), "--bootstrap-expect", strconv.Itoa(d.o.nodes),
			"--shards", strconv.Itoa(d.o.shards), "--memory", d.o.memory}
		n.args = append(n.args, d.o.tlsArgs(i)...)
		if seed != "" {
			n.args = append(n.args, "--join", seed)
		}
		if err := n.start(); err != nil {
			g.Go(func() error { return err }) // ends ctx, so that the earlier nodes stop
			return ignoreCanceled(g.Wait())
		}
		d.add(n)
		addrs, err := n.addresses(ctx)
		if err != nil {
			n.stop()
			g.Go(func() error { return err })
			return ignoreCanceled(g.Wait())
		}
		g.Go(func() error { return n.keep(ctx) })
		if seed == "" {
			seed, first = addrs.Gossip, addrs
		}
		last = addrs
		d.say("node %d: %s   console http://%s/ui/   log %s", n.number, redisCLI(addrs.Client, false), addrs.HTTP, n.logPath())
	}
	g.Go(func() error { return d.ready(ctx, first, last) })
	return ignoreCanceled(g.Wait())
}

// ready waits until the cluster is healthy and its map has its voters, as the last node sees it. Then it tells how to use it.
func (d *devCluster) ready(ctx context.Context, first, last node.Addresses) error {
	from, err := newHTTPClient(last.HTTP, &clientTLS{})
	if err != nil {
		return err
	}
	st, err := waitHealthy(ctx, from, admin.Status{}, errors.New("starting"))
	for ctx.Err() == nil && err == nil && lacksVoters(st) {
		st, err = waitHealthy(ctx, from, st, errors.New("the cluster map lacks voters"))
	}
	if ctx.Err() != nil || err != nil {
		return ignoreCanceled(err)
	}
	connect := redisCLI(first.Client, false)
	if d.o.tls {
		connect += "\n            " + redisCLI(first.ClientTLS, false) + " --tls --cacert " + d.o.certificates().CA
	}
	d.say("ready: %d nodes, %d shards\n  connect   %s\n  look      %s status --addr %s\n  stop      Ctrl-C",
		len(st.Nodes), len(st.Shards)-1, connect, os.Args[0], first.Client)
	return nil
}

// lacksVoters reports whether the cluster map has fewer than three voters, although there are nodes for them. The map
// begins with one voter. Until it has three, that node can neither be drained nor fail.
func lacksVoters(st admin.Status) bool {
	voters, active := 0, 0
	for _, n := range st.Nodes {
		if n.MetaVoter {
			voters++
		}
		if n.State == "active" {
			active++
		}
	}
	return voters < 3 && active >= 3
}

func ignoreCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// killOnSecondSignal kills all nodes when a signal comes after ctx has ended, which is the
// first signal's work. Without it the second signal would end this process alone, and the
// nodes, which are in process groups of their own, would go on. The caller calls end once all
// nodes have ended.
func (d *devCluster) killOnSecondSignal(ctx context.Context) (end func()) {
	signals := make(chan os.Signal, 1)
	done := make(chan struct{})
	go func() { // ends with end
		select {
		case <-ctx.Done():
		case <-done:
			return
		}
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		d.say("stopping the nodes; Ctrl-C kills them")
		select {
		case <-signals:
			d.kill()
		case <-done:
		}
	}()
	return func() { signal.Stop(signals); close(done) }
}

// say prints a line for the user.
func (d *devCluster) say(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintf(d.out, format+"\n", args...)
}

// Times of a node of the local cluster.
const (
	devStopGrace = 20 * time.Second // to stop, before it is killed
	devPause     = 3 * time.Second  // between its end and its next start
	devSettled   = 10 * time.Second // a node that has run for so long has started well
	devStarts    = 3                // starts in a row that may fail

	// devLogBytes is the size above which a log is put aside when its node starts. One such
	// log is kept.
	devLogBytes = 16 << 20
)
