// Package dev runs the local cluster of millrace dev: several server processes of this binary on loopback. It starts a
// node again when it ends, and stops all of them before it returns. It reads no flags.
package dev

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
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/node"
)

// MaxNodes is the greatest number of nodes. Their ports lie in runs of ten: with the port 7379, clients connect to 7379
// and up, HTTP is at 7389 and up, the nodes use 7399 and up among themselves, gossip 7409 and up, and clients with TLS 7419 and up.
const MaxNodes = 9

// Ports is the number of ports from Config.Port on that a cluster may use.
const Ports = portRuns * 10

const portRuns = 5

// Config describes a local cluster.
type Config struct {
	Nodes  int // 1 to MaxNodes
	Shards int
	Port   int    // of the first node's clients; 0 lets the system choose all ports
	Dir    string // for data and logs; empty means a temporary directory
	Memory string // the value of each node's --memory
	Tier   string // the value of each node's --tier; empty: none
	TLS    bool   // also serve clients with TLS; needs a Port

	// Connect returns the command line with which the user connects to a client address.
	Connect func(addr string) string
	// WaitHealthy returns the status at an HTTP address once the cluster is healthy, or when ctx ends. reason says why it is called.
	WaitHealthy func(ctx context.Context, addr string, reason error) (admin.Status, error)
}

// cluster is the local cluster of millrace dev.
type cluster struct {
	o       *Config
	out     io.Writer
	crashes atomic.Int32 // ends of nodes that nobody asked for
	lost    atomic.Int32 // nodes that are not started again

	mu    sync.Mutex // held while a line is printed, too
	nodes []*process // guarded by mu
}

// add makes a node known to kill.
func (d *cluster) add(n *process) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.nodes = append(d.nodes, n)
}

// kill kills all nodes.
func (d *cluster) kill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.nodes {
		_ = n.cmd.Process.Kill() // fails only if the process has ended already
	}
}

// Run runs the cluster until ctx ends, and tells the user about it on out. A temporary directory is removed at the
// end, unless a node has ended by itself: then its log may say why.
func Run(ctx context.Context, o Config, out io.Writer) error {
	temporary := o.Dir == ""
	if temporary {
		tmp, err := os.MkdirTemp("", "millrace-dev-")
		if err != nil {
			return err
		}
		o.Dir = tmp
	} else if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return err
	}
	unlock, err := lockDir(o.Dir)
	if err != nil {
		return err
	}
	defer unlock()
	d := &cluster{o: &o, out: out}
	err = d.run(ctx)
	switch {
	case !temporary:
	case d.crashes.Load() == 0:
		return errors.Join(err, os.RemoveAll(o.Dir))
	default:
		fmt.Fprintf(out, "data and logs stay in %s, because a node has ended by itself\n", o.Dir)
	}
	return err
}

// lockDir refuses a directory that another dev uses.
func lockDir(dir string) (unlock func(), err error) {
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
func (o *Config) address(i, run int) string {
	if o.Port == 0 {
		return "127.0.0.1:0"
	}
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(o.Port+10*run+i))
}

// checkPorts returns an error if a port is in use.
func (o *Config) checkPorts() error {
	runs := portRuns
	if !o.TLS {
		runs-- // the last one is for TLS
	}
	for i := range o.Nodes {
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
func (d *cluster) run(ctx context.Context) error {
	if err := d.o.checkPorts(); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if d.o.TLS {
		if err := d.o.makeCertificates(); err != nil {
			return err
		}
	}
	defer d.killOnSecondSignal(ctx)()
	g, ctx := errgroup.WithContext(ctx)
	seed := ""
	var first, last node.Addresses
	for i := range d.o.Nodes {
		n := &process{d: d, number: i + 1, self: self, dir: filepath.Join(d.o.Dir, fmt.Sprintf("node%d", i+1))}
		n.args = []string{"server", "--data", n.dir, "--client-addr", d.o.address(i, 0), "--http-addr", d.o.address(i, 1),
			"--peer-addr", d.o.address(i, 2), "--gossip-addr", d.o.address(i, 3), "--bootstrap-expect", strconv.Itoa(d.o.Nodes),
			"--shards", strconv.Itoa(d.o.Shards), "--memory", d.o.Memory}
		n.args = append(n.args, d.o.tlsArgs(i)...)
		if d.o.Tier != "" {
			n.args = append(n.args, "--tier", d.o.Tier)
		}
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
		d.say("node %d: %s   console http://%s/ui/   log %s", n.number, d.o.Connect(addrs.Client), addrs.HTTP, n.logPath())
	}
	g.Go(func() error { return d.ready(ctx, first, last) })
	return ignoreCanceled(g.Wait())
}

// ready waits until the cluster is healthy and its map has its voters, as the last node sees it. Then it tells how to use it.
func (d *cluster) ready(ctx context.Context, first, last node.Addresses) error {
	st, err := d.o.WaitHealthy(ctx, last.HTTP, errors.New("starting"))
	for ctx.Err() == nil && err == nil && lacksVoters(st) {
		st, err = d.o.WaitHealthy(ctx, last.HTTP, errors.New("the cluster map lacks voters"))
	}
	if ctx.Err() != nil || err != nil {
		return ignoreCanceled(err)
	}
	connect := d.o.Connect(first.Client)
	if d.o.TLS {
		connect += "\n            " + d.o.Connect(first.ClientTLS) + " --tls --cacert " + d.o.certificates().CA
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
func (d *cluster) killOnSecondSignal(ctx context.Context) (end func()) {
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
func (d *cluster) say(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintf(d.out, format+"\n", args...)
}
