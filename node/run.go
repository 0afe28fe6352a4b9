package node

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/internal/base/version"
	"millrace/node/internal/hangup"
	"millrace/node/internal/leaderships"
	"millrace/node/internal/policies"
	"millrace/raftlog/disk"
)

// Time limits for the steps of stopping. A step that takes longer is abandoned, and the
// next one begins.
const (
	drainTimeout = 10 * time.Second // sending clients away, and answering the commands that they have sent
	leaveTimeout = 2 * time.Second  // telling the other nodes, on their connections and through gossip
)

// tasks returns the background tasks of a node. Run gives each a goroutine, and waits for all of them. A task is
// a method of the part whose state it works on. It returns nil when its context ends, and an error stops the node.
func (n *Node) tasks() []func(context.Context) error {
	s := n.services
	tasks := []func(context.Context) error{
		n.peers.Serve,             // Raft messages, forwarded commands
		n.router.Serve,            // one or two goroutines for each client
		n.hosting.run,             // opens and removes replicas to match the map
		n.meta.run,                // joins or creates a cluster; runs the controller while this node leads
		n.meta.watchMembers,       // wakes the controller
		n.gate.Watch,              // examines the new addresses that gossip hears of
		n.members.CheckAdvertised, // warns of an address that leads elsewhere
		n.space.Watch,             // refuses commands that need room while there is little
		n.disks.watchStalls,       // ends the process if the log's disk hangs
		n.logs.Run,                // ends the doubt about the log; saves the marks of peers
		n.fitness.Run,             // finds out whether this node should lead
		n.fitness.WatchPings,      // measures the queues of the links
		n.fitness.ProbeDisk,       // measures a disk that seems slow
		s.cutOff.Run,              // this node is not ready while it alone cannot reach a leader
		n.leaderships.Watch,       // hands leaderships over while this node should have none
		n.leaderships.FindLeaders, // this node is not ready before it knows them
		s.health.AwaitCatchUp,     // after that, other nodes do not matter for its readiness
		s.name.Run,                // this node leads nothing before its name leads to it
		s.sentinels.directory.Run, // tells clients of Sentinel when their node is gone
		s.sentinels.watchLeave,    // moves the names of a drained node
		s.credentials.watchFiles,  // takes new certificates and secrets into use
		s.password.Run,            // gives a new requirepass to the cluster; saves the history of passwords
		s.digests.Watch,           // finds replicas with other data
		s.vacuum.Run,              // forces deleted data off the disks, when asked or at an interval
		s.census.Run,              // counts streams and groups
		s.monitor.Recorder.Run,    // adds a point to the history each second
		s.backups.Watch,           // closes the views that backups have left
		s.couriers.Run,            // finishes transactions and changes that no router drives
		s.mirrors.Run,             // copies streams from other clusters
		s.zones.Run,               // gives schedules the newer rules of their time zones
		s.succession.Run,          // replaces the nodes whose address this one has taken
		s.tier.CompareSettings,    // also without a bucket, because that may be the mistake
		func(ctx context.Context) error { return n.gatherer.Serve(ctx, n.replicas.Parts) },
	}
	if n.cfg.StreamPoliciesGiven {
		tasks = append(tasks, policies.NewStartSetting(n.cfg.StreamPolicies, n.cfg.DataDir, n.log, n.shards, s.policies).Run)
	}
	if n.tier != nil {
		tasks = append(tasks, n.tier.Keeper.Run, n.tier.Claimant.Run, n.services.tier.WatchLosses)
	}
	if n.http != nil {
		tasks = append(tasks, func(ctx context.Context) error { return n.http.Serve(ctx, n.listeners.http) })
	}
	return tasks
}

// Run serves until ctx ends, a client sends SHUTDOWN, or a part fails. Then it closes
// everything. Unless a part failed, it first hands over leaderships and answers the
// commands that were already sent, and returns nil.
func (n *Node) Run(ctx context.Context) error {
	n.log.Info("millrace is up", "version", Version, "commit", version.Get().Revision(), "client_addr", n.members.Addrs.Client, "client_tls_addr", n.members.Addrs.ClientTLS, "peer_addr", n.members.Addrs.Peer,
		"gossip_addr", n.members.Addrs.Gossip, "http_addr", n.members.Addrs.HTTP, "data", n.cfg.DataDir)
	// The parts have a context of their own, because drain needs them after ctx has ended.
	partsCtx, stop := context.WithCancel(context.Background())
	defer stop()
	g, partsCtx := errgroup.WithContext(partsCtx)
	for _, task := range n.tasks() {
		g.Go(func() error { return task(partsCtx) })
	}
	var cause error
	select {
	case <-ctx.Done():
		n.drain()
	case <-n.stopping:
		n.drain()
	case cause = <-n.failed:
	case <-partsCtx.Done():
	}
	stop()
	n.disks.state.StopRetrying() // parts and replicas may wait for a flush
	err := g.Wait()
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	return errors.Join(cause, err, n.close())
}

// drain leaves the cluster in order while all parts still run. Leaderships move first, so
// that no client has to wait for an election.
func (n *Node) drain() {
	n.log.Info("stopping: leaderships move to other nodes, then connections close")
	n.members.Draining.Store(true)
	n.members.Announce()
	ctx, cancel := context.WithTimeout(context.Background(), leaderships.TransferTimeout)
	n.leaderships.HandOver(ctx)
	cancel()
	n.sentinels.handOver()
	otherRouters{n.members, n.gatherer}.shareSlotAskers(n.router)
	ctx, cancel = context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if err := n.router.Drain(ctx); err != nil {
		n.log.Warn("connections were closed before every command was answered", "error", err)
	}
	n.leaderships.HandOver(ctx) // a leadership may have come while the first ones went
	ctx, cancel = context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	if err := n.peers.Leave(ctx); err != nil {
		n.log.Warn("a node still waits for answers from this one", "error", err)
	}
}

// shutdown returns the function with which a client's SHUTDOWN stops the node, or nil if
// the configuration does not allow SHUTDOWN.
func (n *Node) shutdown() func() {
	if !n.cfg.EnableShutdown {
		return nil
	}
	return sync.OnceFunc(func() { close(n.stopping) })
}

// ErrAborted is returned by Run after Abort.
var ErrAborted = errors.New("the node was aborted")

// Abort makes Run close everything without handing over leaderships or waiting for commands. The other
// nodes must elect new leaders, as after a crash. The disks are closed in order.
func (n *Node) Abort() { n.fail(ErrAborted) }

// fail makes Run close everything and return err. Only the first error counts.
func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// fatal ends the process at once, without closing anything. A node that went on after a
// disk failure could spread bytes that it read wrong, or acknowledge a write that is not
// on disk.
func (n *Node) fatal(class disk.Class, err error) {
	hint := "docs/how-to/recovery.md says what to do for this exit code"
	if class == disk.Full {
		hint = n.space.Hint()
	}
	exit := func() {
		hangup.All()
		os.Exit(class.ExitCode())
	}
	time.AfterFunc(lastLineTimeout, exit)
	n.log.Error("the process ends: "+class.String(), "error", err, "exit_code", class.ExitCode(), "hint", hint)
	exit()
}

// lastLineTimeout bounds the wait for the last line of the log, which may be a file on the disk that hangs.
const lastLineTimeout = time.Second
